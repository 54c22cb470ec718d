package p2p

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/transport"
)

var (
	openOverIPv4 = sight{ip: netip.MustParseAddr("203.0.113.5"), own: true, tried: true, open: []port{{false, 4001}}}
	openOverIPv6 = sight{ip: netip.MustParseAddr("2001:db8::5"), own: true, tried: true, open: []port{{false, 4001}}}
)

// seenAs replaces what peers have reported about a host. The reports fill the table, so that real peers are not asked.
func seenAs(h *host, s sight) {
	o := h.outside
	o.mu.Lock()
	defer o.mu.Unlock()
	clear(o.sights)
	s.at = time.Now()
	for i := range sightsMax {
		o.sights.add(id.PeerID{byte(i + 1)}, &s)
	}
	o.wake()
}

func TestNeedsRelays(t *testing.T) {
	t.Parallel()
	closed := sight{ip: openOverIPv4.ip, tried: true}
	lan := sight{ip: netip.MustParseAddr("192.168.1.5"), own: true, tried: true, open: openOverIPv4.open}
	for name, c := range map[string]struct {
		sights  []sight
		ownIPv4 []string
		want    bool
	}{
		"not tested":                         {nil, nil, false},
		"behind a NAT":                       {[]sight{closed}, nil, true},
		"open over IPv4":                     {[]sight{openOverIPv4}, nil, false},
		"open on the LAN":                    {[]sight{lan}, nil, false},
		"open over IPv6":                     {[]sight{openOverIPv6}, nil, true},
		"open over IPv6 and on the LAN":      {[]sight{openOverIPv6, lan}, nil, true},
		"open over IPv6, with a public IPv4": {[]sight{openOverIPv6}, []string{"/ip4/203.0.113.5/tcp/4001"}, false},
		"open over both":                     {[]sight{openOverIPv6, openOverIPv4}, nil, false},
	} {
		o := make(outlook)
		for i := range c.sights {
			o.add(id.PeerID{byte(i + 1)}, &c.sights[i])
		}
		if got := needsRelays(o.fronts(), func() []string { return c.ownIPv4 }); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// A host that is reachable only over IPv6 reserves relays. If these have no IPv4 address, it adds one that has.
func TestDualStackReservesRelays(t *testing.T) {
	t.Parallel()
	network := id.Random()
	box := openHost(t, network, "127.0.0.1:0", everywhere)
	seenAs(box, openOverIPv6)
	addRelay := func(loopback string) {
		r := openHost(t, network, "127.0.0.1:0", everywhere)
		seenAs(r, sight{ip: netip.MustParseAddr(loopback), own: true, tried: true, open: openOverIPv6.open})
		connect(t, box, r)
	}
	addRelay("::1")
	addRelay("::1")
	behind(t, box, 2)

	addRelay("127.0.0.1")
	at := behind(t, box, 3)
	if !slices.ContainsFunc(at.Addrs, func(a string) bool { return strings.HasPrefix(a, "/ip4/") }) {
		t.Errorf("no relayed address is reachable over IPv4: %v", at.Addrs)
	}

	seenAs(box, openOverIPv4)
	behind(t, box, 0)
}

// A relay whose peers all use IPv6 also offers its public IPv4 address. The host has no peers, so the address is not dialed.
func TestRelayOffersIPv4(t *testing.T) {
	t.Parallel()
	r := openHost(t, id.Random(), "127.0.0.1:0", everywhere, func(c *transport.Config) { c.Advertise = []string{"203.0.113.9:4001"} })
	seenAs(r, openOverIPv6)
	if addrs, ok := r.outside.Outside(); !ok || addrs[0] != "/ip4/203.0.113.9/tcp/4001" {
		t.Errorf("the relay offers %v", addrs)
	}
}
