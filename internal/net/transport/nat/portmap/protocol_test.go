package portmap

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// protocols holds, for each protocol, a function that starts a mock router and returns its finder.
var protocols = map[string]func(*testing.T, *router) finder{
	"NAT-PMP": func(t *testing.T, r *router) finder { return r.serveNATPMP(t) },
	"UPnP":    func(t *testing.T, r *router) finder { return r.serveUPnP(t) },
}

func mustRefresh(t *testing.T, k *mapper) (restored bool) {
	t.Helper()
	restored, err := k.refresh(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return restored
}

// A mapping is created, restored after a restart of the router, and removed.
func TestLifecycle(t *testing.T) {
	t.Parallel()
	for name, serve := range protocols {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRouter()
			k := newMapper(bothPorts, findNone, serve(t, r))
			want := Mapping{r.addr, bothPorts}
			for _, step := range []string{"start", "check", "restart", "check", "new address"} {
				switch step {
				case "restart":
					r.restart()
				case "new address":
					want.Addr = netip.MustParseAddr("203.0.113.8")
					r.with(func() { r.addr = want.Addr })
				}
				if restored := mustRefresh(t, k); restored != (step == "start" || step == "restart") {
					t.Errorf("%s: restored is %v", step, restored)
				}
				if got := k.mapping(); !got.Equal(want) || r.count() != 2 {
					t.Errorf("%s: the mapping is %v, want %v; the router has %d", step, got, want, r.count())
				}
			}
			k.release(t.Context())
			if r.count() != 0 {
				t.Errorf("the router still has %d mappings", r.count())
			}
		})
	}
}

// The renewal is due after half of the lifetime that the router has granted.
func TestGrantedLifetime(t *testing.T) {
	t.Parallel()
	for name, serve := range protocols {
		r := newRouter()
		r.maxSeconds = 60
		k := newMapper(bothPorts, serve(t, r))
		before := time.Now()
		mustRefresh(t, k)
		if k.renewAt.Before(before.Add(30*time.Second)) || time.Until(k.renewAt) > 30*time.Second {
			t.Errorf("%s: the renewal is due after %v", name, k.renewAt.Sub(before))
		}
	}
}

func TestZeroLifetimeIsNoMapping(t *testing.T) {
	t.Parallel()
	r := newRouter()
	r.maxSeconds = 0
	k := newMapper(bothPorts, r.serveNATPMP(t))
	if _, err := k.refresh(t.Context()); err == nil || len(k.mapping().Ports) > 0 {
		t.Errorf("a lifetime of 0 counts as the mapping %v", k.mapping())
	}
}

// After a router restart, another host may request the port first.
func TestPortTakenAfterRestart(t *testing.T) {
	t.Parallel()
	for name, serve := range protocols {
		r := newRouter()
		k := newMapper(bothPorts[:1], serve(t, r))
		mustRefresh(t, k)
		r.restart()
		r.with(func() { r.table[bothPorts[0]] = entry{"192.168.1.9", 4001, 0} })
		mustRefresh(t, k)
		if got := k.mapping().Ports; len(got) != 1 || got[0] == bothPorts[0] || r.count() != 2 {
			t.Errorf("%s: the ports are %v, and the router has %d", name, got, r.count())
		}
	}
}

// Hosts that all listen on port 4001 each get one external port for both TCP and UDP, and the same one after a crash.
func TestManyHosts(t *testing.T) {
	t.Parallel()
	for code, hosts := range map[int]int{conflictInMapping: maxAddAttempts + 2, conflictWithOther: 2, actionFailed: 2} {
		r := newRouter()
		r.conflict = code
		control, _ := url.Parse(serveHTTP(t, r))
		for i := range hosts + 1 {
			u := &upnp{service: wanIP, control: control, self: fmt.Sprint("192.168.1.", 10+min(i, hosts-1))}
			k := newMapper(bothPorts, findOnly(u))
			mustRefresh(t, k)
			if got := k.mapping().Ports; len(got) != 2 || got[0].Number != got[1].Number {
				t.Errorf("code %d: host %d has the ports %v", code, i, got)
			}
		}
		if r.count() != 2*hosts {
			t.Errorf("code %d: the router has %d mappings for %d hosts", code, r.count(), hosts)
		}
	}
}

// Routers that grant only permanent mappings, or do not list their mappings, do not cause a renewal at each check.
func TestLimitedRouters(t *testing.T) {
	t.Parallel()
	for _, permanent := range []bool{false, true} {
		r := newRouter()
		r.permanent, r.unlisted = permanent, !permanent
		k := newMapper(bothPorts, r.serveUPnP(t))
		mustRefresh(t, k)
		if mustRefresh(t, k) || r.count() != 2 || time.Until(k.renewAt) < maxRenewal/2 {
			t.Errorf("permanent %v: %d mappings, renewal in %v", permanent, r.count(), time.Until(k.renewAt))
		}
	}
}

// A router has two WAN services, and each accepts mappings even while its link is down.
func TestSecondService(t *testing.T) {
	t.Parallel()
	dsl, cable := newRouter(), newRouter()
	online := dsl.addr
	dsl.addr = netip.IPv4Unspecified()
	k := newMapper(bothPorts, serveSSDP(t, serveDescription(t, describeServices("", wanPPP, serveHTTP(t, dsl), wanIP, serveHTTP(t, cable)))))
	mustRefresh(t, k)
	if dsl.count() != 0 || cable.count() != 2 {
		t.Errorf("the disconnected service has %d mappings, the connected one %d", dsl.count(), cable.count())
	}
	dsl.with(func() { dsl.addr = online })
	cable.with(func() { cable.addr = netip.IPv4Unspecified() })
	mustRefresh(t, k)
	if dsl.count() != 2 || k.mapping().Addr != online {
		t.Errorf("after the link change, the connected service has %d mappings at %v", dsl.count(), k.mapping().Addr)
	}
}

// Devices that are not routers, repeat their response or reject all requests do not hide the working router.
func TestOtherDevices(t *testing.T) {
	t.Parallel()
	r := newRouter()
	locations := slices.Repeat([]string{serveDescription(t, "<root><device/></root>")}, 20)
	locations = append(locations,
		serveDescription(t, describeServices("", wanIP, serveHTTP(t, http.NotFoundHandler()))),
		serveDescription(t, describeServices("", wanIP, serveHTTP(t, r))))
	mustRefresh(t, newMapper(bothPorts, serveSSDP(t, locations...)))
	if r.count() != 2 {
		t.Errorf("the router has %d mappings", r.count())
	}
}

// A response is still read if an earlier device has used up the search time.
func TestSlowDevice(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for a search to time out")
	t.Parallel()
	r := newRouter()
	slow := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) { <-q.Context().Done() }))
	defer slow.Close()
	mustRefresh(t, newMapper(bothPorts, serveSSDP(t, slow.URL, serveDescription(t, describeServices("", wanIP, serveHTTP(t, r))))))
}

func TestControlURL(t *testing.T) {
	t.Parallel()
	at, _ := url.Parse("http://192.168.1.1:4444/igd/root.xml")
	for _, c := range []struct{ name, base, control, want string }{
		{"relative", "", " ctl\n", "http://192.168.1.1:4444/igd/ctl"},
		{"another port", "", "http://192.168.1.1:8832/ctl", "http://192.168.1.1:8832/ctl"},
		{"URLBase", "http://192.168.1.1:8832", "/ctl", "http://192.168.1.1:8832/ctl"},
		{"URLBase on another host", "http://192.168.0.1:8832", "/ctl", "http://192.168.1.1:4444/ctl"},
		{"another host", "", "http://192.168.1.2:4444/ctl", ""},
		{"another host without a scheme", "", "//192.168.1.2/ctl", ""},
		{"another scheme", "", "https://192.168.1.1/ctl", ""},
	} {
		got := ""
		for _, u := range parseServices([]byte(describeServices(c.base, wanIP, c.control)), at) {
			got += u.control.String()
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestLocationWithoutPort(t *testing.T) {
	t.Parallel()
	if self, err := localAddress(t.Context(), &url.URL{Scheme: "http", Host: "127.0.0.1"}); self != "127.0.0.1" {
		t.Errorf("got %q, %v", self, err)
	}
}

func TestEpochJumped(t *testing.T) {
	t.Parallel()
	for advanced, want := range map[int]bool{-500: true, 0: true, 11: true, 12: false, 16: false, 20: false, 4000: true} {
		if got := epochJumped(time.Duration(advanced)*time.Second, 16*time.Second); got != want {
			t.Errorf("the epoch advanced by %d s in 16 s: got %v", advanced, got)
		}
	}
}

// A device cannot direct this host's requests to a third party.
func TestLocationOnOtherHostIsRejected(t *testing.T) {
	t.Parallel()
	from := net.UDPAddrFromAddrPort(netip.MustParseAddrPort("192.168.1.1:1900"))
	for at, ok := range map[string]bool{
		"http://192.168.1.1:5000/a.xml": true, "http://192.168.1.2:5000/a.xml": false, "http://router/a.xml": false,
		"file:///etc/passwd": false, "https://192.168.1.1/": false, "": false,
	} {
		if got := parseLocation([]byte("HTTP/1.1 200 OK\r\nLOCATION: "+at+"\r\n\r\n"), from); (got == at) != ok && at != "" || got != "" && !ok {
			t.Errorf("%q: %q", at, got)
		}
	}
}

// Cancellation interrupts a request to a device that accepts connections but never responds.
func TestSilentDevice(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		if c, err := l.Accept(); err == nil {
			bufio.NewReader(c).ReadString('\n') // Wait for the request.
			cancel()
			io.Copy(io.Discard, c)
			c.Close()
		}
	}()
	if found := describe(ctx, "http://"+l.Addr().String()+"/root.xml"); len(found) > 0 || ctx.Err() == nil {
		t.Errorf("describe returned %v before it was canceled", found)
	}
}

func TestParseGateway(t *testing.T) {
	t.Parallel()
	routes := "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n" +
		"eth0\t0001A8C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n" +
		"eth0\t00000000\t0101A8C0\t0003\t0\t0\t0\t00000000\t0\t0\t0\n"
	got, err := parseGateway(routes)
	if binary.NativeEndian.Uint16([]byte{1, 0}) == 1 && (err != nil || got.String() != "192.168.1.1") {
		t.Errorf("got %v, %v", got, err)
	}
	for _, bad := range []string{"", "eth0 00000000", "eth0 00000000 zz 0 0 0 0 00000000"} {
		if got, err := parseGateway(bad); err == nil {
			t.Errorf("%q: %v", bad, got)
		}
	}
}

// A malformed SSDP response must not cause a panic.
func FuzzSearchResponse(f *testing.F) {
	f.Add([]byte("HTTP/1.1 200 OK\r\nLOCATION: http://192.168.1.1:5000/a.xml\r\n\r\n"))
	from := net.UDPAddrFromAddrPort(netip.MustParseAddrPort("192.168.1.1:1900"))
	f.Fuzz(func(t *testing.T, b []byte) { parseLocation(b, from) })
}
