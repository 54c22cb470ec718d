package p2p

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// nameServer is a DNS server on loopback whose records a test can change.
type nameServer struct {
	conn net.PacketConn

	mu       sync.Mutex
	hosts    map[string][]string  // IP addresses by name
	services map[string][]net.SRV // SRV records by name
}

func newNameServer(t *testing.T) *nameServer {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &nameServer{conn: conn, hosts: make(map[string][]string), services: make(map[string][]net.SRV)}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		buf := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			if answer := s.respond(buf[:n]); answer != nil {
				conn.WriteTo(answer, from)
			}
		}
	}()
	t.Cleanup(func() { conn.Close(); <-ended })
	return s
}

// resolver returns a resolver that queries only this server.
func (s *nameServer) resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", s.conn.LocalAddr().String())
	}}
}

func (s *nameServer) host(name string, ips ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hosts[name+"."] = ips
}

func (s *nameServer) service(name string, records ...net.SRV) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.services[name+"."] = records
}

func (s *nameServer) respond(query []byte) []byte {
	var m dnsmessage.Message
	if m.Unpack(query) != nil || len(m.Questions) != 1 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	q := m.Questions[0]
	name := q.Name.String()
	head := dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class}
	m.Response, m.Additionals = true, nil
	for _, text := range s.hosts[name] {
		switch ip := netip.MustParseAddr(text); {
		case q.Type == dnsmessage.TypeA && ip.Is4():
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: head, Body: &dnsmessage.AResource{A: ip.As4()}})
		case q.Type == dnsmessage.TypeAAAA && ip.Is6():
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: head, Body: &dnsmessage.AAAAResource{AAAA: ip.As16()}})
		}
	}
	for _, r := range s.services[name] {
		if q.Type == dnsmessage.TypeSRV {
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: head, Body: &dnsmessage.SRVResource{
				Priority: r.Priority, Weight: r.Weight, Port: r.Port, Target: dnsmessage.MustNewName(r.Target + "."),
			}})
		}
	}
	if s.hosts[name] == nil && s.services[name] == nil {
		m.RCode = dnsmessage.RCodeNameError
	}
	out, err := m.Pack()
	if err != nil {
		panic(err)
	}
	return out
}

// Each lookup returns the current hosts and ports of a service. A target without an address does not hide the other
// targets.
func TestResolveService(t *testing.T) {
	t.Parallel()
	dns := newNameServer(t)
	const service = "_mosaik._tcp.example.com"
	lookup := func() string {
		sites, err := resolve(t.Context(), service, dns.resolver())
		if err != nil {
			return "error: " + err.Error()
		}
		var texts []string
		for _, s := range sites {
			texts = append(texts, strings.Join(s, " "))
		}
		return strings.Join(texts, ", ")
	}
	for _, step := range []struct {
		change func()
		want   string
	}{
		{func() {}, "error: look up the service " + service + ": "},
		{func() {
			dns.service(service, net.SRV{Target: "one.example.com", Port: 7, Priority: 1}, net.SRV{Target: "two.example.com", Port: 8, Priority: 2})
		},
			"error: look up the service " + service + ": look up one.example.com: "},
		// The resolver orders two addresses only if the host has a route to one of them.
		{func() { dns.host("two.example.com", "127.0.0.1", "fd00::2") },
			"/ip4/127.0.0.1/tcp/8 /ip4/127.0.0.1/udp/8/quic-v1, /ip6/fd00::2/tcp/8 /ip6/fd00::2/udp/8/quic-v1"},
		{func() { dns.host("one.example.com", "10.0.0.1"); dns.host("two.example.com", "10.0.0.3") },
			"/ip4/10.0.0.1/tcp/7 /ip4/10.0.0.1/udp/7/quic-v1, /ip4/10.0.0.3/tcp/8 /ip4/10.0.0.3/udp/8/quic-v1"},
		{func() { dns.service(service, net.SRV{Target: "", Port: 0}) }, "error: look up the service " + service + ": it has no hosts"},
	} {
		step.change()
		if got := lookup(); got != step.want && !(strings.HasPrefix(step.want, "error") && strings.HasPrefix(got, step.want)) {
			t.Errorf("got %s\nwant %s", got, step.want)
		}
	}
}
