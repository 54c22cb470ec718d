package nat

import (
	"net/netip"
	"testing"

	"github.com/mosaik-go/mosaik/id"
)

func TestPunchObstacles(t *testing.T) {
	t.Parallel()
	public, private := netip.MustParseAddr("203.0.113.5"), netip.MustParseAddrPort("192.168.1.5:4001")
	udp := func(port uint16) observation { return observation{ip: public, udp: netip.AddrPortFrom(public, port)} }
	tcp, lan := observation{ip: public}, observation{ip: private.Addr(), udp: private, local: true}
	for name, c := range map[string]struct {
		observed           []observation
		symmetric, onlyTCP bool
	}{
		"no observations":      {nil, false, false},
		"preserved port":       {[]observation{udp(4001), tcp}, false, false},
		"one changed port":     {[]observation{udp(5000), tcp, lan}, true, false},
		"a port for each peer": {[]observation{udp(5000), udp(6000)}, true, false},
		"one port for all":     {[]observation{udp(5000), udp(5000)}, false, false},
		"UDP only on the LAN":  {[]observation{tcp, lan}, false, true},
	} {
		obs := make(observations)
		for i, o := range c.observed {
			obs[id.PeerID{byte(i)}] = &o
		}
		if symmetric, onlyTCP := obs.punchObstacles([]Port{{true, 4001}}); symmetric != c.symmetric || onlyTCP != c.onlyTCP {
			t.Errorf("%s: symmetric NAT is %v, and only TCP is %v", name, symmetric, onlyTCP)
		}
	}
}
