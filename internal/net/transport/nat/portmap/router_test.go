package portmap

import (
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// router is a mock router on loopback.
type router struct {
	mu         sync.Mutex
	addr       netip.Addr // external address; unspecified while the WAN link is down
	booted     time.Time
	table      map[Port]entry // keyed by external port
	maxSeconds uint32         // longest lifetime that the router grants
	conflict   int            // UPnP error code for a port that is taken
	permanent  bool           // UPnP rejects lifetimes other than 0
	unlisted   bool           // UPnP never finds an entry
}

type entry struct {
	client  string
	port    uint16
	seconds uint32
}

func newRouter() *router {
	return &router{
		addr: netip.MustParseAddr("203.0.113.7"), booted: time.Now().Add(-time.Hour), table: make(map[Port]entry),
		maxSeconds: 3600, conflict: conflictInMapping,
	}
}

func (r *router) with(do func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	do()
}

func (r *router) restart() { r.with(func() { r.booted = time.Now(); clear(r.table) }) }

func (r *router) count() (n int) {
	r.with(func() { n = len(r.table) })
	return n
}

// setLocked adds an entry, unless another host has the port.
func (r *router) setLocked(external Port, e entry) bool {
	if old, ok := r.table[external]; ok && old.client != e.client {
		return false
	}
	e.seconds = min(e.seconds, r.maxSeconds)
	r.table[external] = e
	return true
}

// serveUDP sends the responses to each request until the test ends.
func serveUDP(t *testing.T, respond func(request []byte) [][]byte) netip.AddrPort {
	c, err := net.ListenPacket("udp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { c.Close(); wg.Wait() })
	wg.Go(func() {
		for b := make([]byte, 512); ; {
			n, from, err := c.ReadFrom(b)
			if err != nil {
				return
			}
			for _, response := range respond(b[:n]) {
				c.WriteTo(response, from)
			}
		}
	})
	return netip.MustParseAddrPort(c.LocalAddr().String())
}

func (r *router) serveNATPMP(t *testing.T) finder {
	noise := []byte{0, 1}
	at := serveUDP(t, func(request []byte) [][]byte { return [][]byte{noise, r.respondNATPMP(request)} })
	return findNATPMP(func() (netip.AddrPort, error) { return at, nil })
}

func (r *router) respondNATPMP(request []byte) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	be := binary.BigEndian
	response := be.AppendUint32([]byte{0, request[1] | 0x80, 0, 0}, uint32(time.Since(r.booted).Seconds()))
	if request[1] == 0 {
		return append(response, r.addr.AsSlice()...)
	}
	external, e := Port{request[1] == 1, be.Uint16(request[6:])}, entry{"127.0.0.1", be.Uint16(request[4:]), be.Uint32(request[8:])}
	if e.seconds == 0 {
		maps.DeleteFunc(r.table, func(p Port, old entry) bool {
			return p.UDP == external.UDP && old.client == e.client && old.port == e.port
		})
	}
	for e.seconds > 0 && !r.setLocked(external, e) {
		external.Number++
	}
	return be.AppendUint32(be.AppendUint16(be.AppendUint16(response, e.port), external.Number), r.table[external].seconds)
}

const (
	wanIP  = "urn:schemas-upnp-org:service:WANIPConnection:1"
	wanPPP = "urn:schemas-upnp-org:service:WANPPPConnection:1"
)

// describeServices returns a device description in Latin-1. services alternates between service types and control URLs.
func describeServices(base string, services ...string) string {
	text := `<?xml version="1.0" encoding="ISO-8859-1"?><root xmlns="urn:schemas-upnp-org:device-1-0"><URLBase>` + base + "</URLBase>" +
		"<device><friendlyName>B\xfcro</friendlyName><deviceList><device><deviceList><device><serviceList>"
	services = append([]string{"urn:schemas-upnp-org:service:Other:1", "/other"}, services...)
	for i := 0; i < len(services); i += 2 {
		text += fmt.Sprintf("<service><serviceType>%s</serviceType><controlURL>%s</controlURL></service>", services[i], services[i+1])
	}
	return text + "</serviceList></device></deviceList></device></deviceList></device></root>"
}

func serveHTTP(t *testing.T, h http.Handler) (url string) {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

func serveDescription(t *testing.T, text string) (url string) {
	return serveHTTP(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, text) }))
}

// serveSSDP responds to searches once for each location.
func serveSSDP(t *testing.T, locations ...string) finder {
	return findUPnP(serveUDP(t, func([]byte) (responses [][]byte) {
		for _, at := range locations {
			responses = append(responses, []byte("HTTP/1.1 200 OK\r\nLOCATION: "+at+"\r\n\r\n"))
		}
		return responses
	}))
}

// serveUPnP serves the description and the control URL on different ports.
func (r *router) serveUPnP(t *testing.T) finder {
	return serveSSDP(t, serveDescription(t, describeServices("", wanIP, serveHTTP(t, r))))
}

var argument = regexp.MustCompile(`<New(\w+)>([^<]*)<`)

// ServeHTTP serves the control URL.
func (r *router) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	body, _ := io.ReadAll(q.Body)
	w.WriteHeader(http.StatusContinue) // Some routers send this unsolicited.
	args := make(map[string]string)
	for _, m := range argument.FindAllStringSubmatch(string(body), -1) {
		args[m[1]] = m[2]
	}
	_, action, _ := strings.Cut(strings.Trim(q.Header.Get("SOAPAction"), `"`), "#")
	out, code := r.act(action, args)
	out = fmt.Sprintf(`<u:%sResponse xmlns:u="y">%s</u:%[1]sResponse>`, action, out)
	if code != 0 {
		w.WriteHeader(http.StatusInternalServerError)
		out = fmt.Sprintf("<s:Fault><detail><UPnPError><errorCode>%d</errorCode></UPnPError></detail></s:Fault>", code)
	}
	fmt.Fprintf(w, `<s:Envelope xmlns:s="x"><s:Body>%s</s:Body></s:Envelope>`, out)
}

func (r *router) act(action string, args map[string]string) (out string, code int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	number := func(name string) int {
		n, _ := strconv.Atoi(args[name])
		return n
	}
	external := Port{args["Protocol"] == "UDP", uint16(number("ExternalPort"))}
	switch action {
	case "GetStatusInfo":
		if r.addr.IsUnspecified() {
			return "<NewConnectionStatus>Disconnected</NewConnectionStatus>", 0
		}
		return "<NewConnectionStatus>Connected</NewConnectionStatus>", 0
	case "GetExternalIPAddress":
		return fmt.Sprintf("<NewExternalIPAddress>%v</NewExternalIPAddress>", r.addr), 0
	case "GetSpecificPortMappingEntry":
		e, ok := r.table[external]
		if !ok || r.unlisted {
			return "", 714
		}
		return fmt.Sprintf("<NewInternalPort>%d</NewInternalPort><NewInternalClient>%s</NewInternalClient><NewLeaseDuration>%d</NewLeaseDuration>",
			e.port, e.client, e.seconds), 0
	case "AddPortMapping":
		e := entry{args["InternalClient"], uint16(number("InternalPort")), uint32(number("LeaseDuration"))}
		if r.permanent && e.seconds != 0 {
			return "", onlyPermanent
		}
		if !r.setLocked(external, e) {
			return "", r.conflict
		}
	case "DeletePortMapping":
		delete(r.table, external)
	}
	return "", 0
}
