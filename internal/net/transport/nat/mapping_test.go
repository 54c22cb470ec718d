package nat

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/transport/nat/portmap"
)

func testMapping(addr string) portmap.Mapping {
	return portmap.Mapping{Addr: netip.MustParseAddr(addr), Ports: []portmap.Port{{Number: 7}}}
}

func TestNeedsMapping(t *testing.T) {
	t.Parallel()
	ip := netip.MustParseAddr
	closed, open := observedAddr{ip: ip("203.0.113.7"), failed: 1}, observedAddr{ip: ip("203.0.113.7"), succeeded: 1}
	for _, c := range []struct {
		name, listen string
		advertised   bool
		addrs        []observedAddr
		want         bool
	}{
		{"no peer", "127.0.0.1 192.168.1.5 2001:db8::5", false, nil, true},
		{"peers on the LAN", "192.168.1.5", false, []observedAddr{{ip: ip("192.168.1.5"), local: true, succeeded: 2}}, true},
		{"peers over IPv6", "192.168.1.5 2001:db8::5", false, []observedAddr{{ip: ip("2001:db8::5"), local: true, succeeded: 1}}, true},
		{"dial-back failed", "192.168.1.5", true, []observedAddr{closed}, true},
		{"NAT in front of a public address", "198.51.100.5", false, []observedAddr{closed}, true},
		{"forwarded port", "192.168.1.5", false, []observedAddr{open}, false},
		{"advertised address", "192.168.1.5", true, nil, false},
		{"server with containers", "198.51.100.5 172.17.0.1", false, nil, false},
		{"loopback", "127.0.0.1", false, []observedAddr{closed}, false},
		{"no IPv4", "fd00::5 169.254.1.1", false, nil, false},
	} {
		var listen []netip.Addr
		for text := range strings.FieldsSeq(c.listen) {
			listen = append(listen, ip(text))
		}
		if got := needsMapping(listen, c.advertised, c.addrs); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

// A host publishes the router's public address until a peer on the internet has tested it.
func TestUnconfirmedAddrs(t *testing.T) {
	t.Parallel()
	ip := netip.MustParseAddr
	for _, c := range []struct {
		name, addr string
		observed   observation
		want       bool
	}{
		{"peer on the LAN", "203.0.113.7", observation{ip: ip("192.168.1.5"), local: true, tested: true}, true},
		{"dial-back in progress", "203.0.113.7", observation{ip: ip("203.0.113.7")}, true},
		{"dial-back failed", "203.0.113.7", observation{ip: ip("203.0.113.7"), tested: true}, false},
		{"carrier-grade NAT", "100.64.0.7", observation{}, false},
		{"multicast", "224.0.0.1", observation{}, false},
	} {
		m := portMapping{Mapping: testMapping(c.addr)}
		if got := m.unconfirmedAddrs(observations{{1}: &c.observed}); (len(got) > 0) != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

// A failed dial-back is attributed to the host only if it went to a port that the router forwards.
func TestMappingBlocked(t *testing.T) {
	t.Parallel()
	router := netip.MustParseAddr("203.0.113.7")
	for _, c := range []struct {
		name     string
		mapping  portmap.Mapping
		observed observation
		want     bool
	}{
		{"dial-back failed", testMapping("203.0.113.7"), observation{ip: router, tested: true}, true},
		{"dial-back in progress", testMapping("203.0.113.7"), observation{ip: router}, false},
		{"dial-back succeeded", testMapping("203.0.113.7"), observation{ip: router, tested: true, open: []Port{{Number: 7}}}, false},
		{"second NAT", testMapping("100.64.0.7"), observation{ip: router, tested: true}, false},
		{"lost mapping", portmap.Mapping{Addr: router}, observation{ip: router, tested: true}, false},
	} {
		m := portMapping{Mapping: c.mapping}
		if got := m.blocked(observations{{1}: &c.observed}); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
