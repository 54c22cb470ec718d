package nat

import (
	"net/netip"
	"testing"

	"github.com/mosaik-go/mosaik/id"
)

var (
	openOverIPv4 = observation{ip: netip.MustParseAddr("203.0.113.5"), local: true, tested: true, open: []Port{{false, 4001}}}
	openOverIPv6 = observation{ip: netip.MustParseAddr("2001:db8::5"), local: true, tested: true, open: []Port{{false, 4001}}}
)

func TestNeedsRelays(t *testing.T) {
	t.Parallel()
	closed := observation{ip: openOverIPv4.ip, tested: true}
	lan := observation{ip: netip.MustParseAddr("192.168.1.5"), local: true, tested: true, open: openOverIPv4.open}
	for name, c := range map[string]struct {
		observed   []observation
		publicIPv4 []string
		want       bool
	}{
		"not tested":                         {nil, nil, false},
		"behind a NAT":                       {[]observation{closed}, nil, true},
		"open over IPv4":                     {[]observation{openOverIPv4}, nil, false},
		"open on the LAN":                    {[]observation{lan}, nil, false},
		"open over IPv6":                     {[]observation{openOverIPv6}, nil, true},
		"open over IPv6 and on the LAN":      {[]observation{openOverIPv6, lan}, nil, true},
		"open over IPv6, with a public IPv4": {[]observation{openOverIPv6}, []string{"/ip4/203.0.113.5/tcp/4001"}, false},
		"open over both":                     {[]observation{openOverIPv6, openOverIPv4}, nil, false},
	} {
		o := make(observations)
		for i := range c.observed {
			o.add(id.PeerID{byte(i + 1)}, &c.observed[i])
		}
		if got := needsRelays(o.addrs(), func() []string { return c.publicIPv4 }); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
