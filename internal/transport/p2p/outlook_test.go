package p2p

import (
	"bytes"
	"net/netip"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Peers that tried say whether a host can be reached; where they differ, most of those that see it at the same kind of address.
func TestJudge(t *testing.T) {
	t.Parallel()
	lan, outer := netip.MustParseAddr("192.168.1.5"), netip.MustParseAddr("203.0.113.5")
	gateway, other, six := netip.MustParseAddr("172.17.0.1"), netip.MustParseAddr("198.51.100.9"), netip.MustParseAddr("2001:db8::5")
	tcp := []port{{false, 4001}}
	for name, c := range map[string]struct {
		sights      []sight
		known, open bool
	}{
		"no peer has tried":                            {nil, false, false},
		"seen at its own address, not tried":           {[]sight{{ip: lan, own: true}}, false, false},
		"seen behind a router, not tried":              {[]sight{{ip: outer}}, true, false},
		"dialled":                                      {[]sight{{ip: outer, tried: true, open: tcp}}, true, true},
		"behind a firewall":                            {[]sight{{ip: lan, own: true, tried: true}}, true, false},
		"the LAN can, others cannot":                   {[]sight{{ip: lan, own: true, tried: true, open: tcp}, {ip: outer, tried: true}}, true, false},
		"one of three cannot":                          {[]sight{{ip: outer, tried: true}, {ip: outer, tried: true, open: tcp}, {ip: outer, tried: true, open: tcp}}, true, true},
		"one of two cannot: relays do no harm":         {[]sight{{ip: outer, tried: true}, {ip: outer, tried: true, open: tcp}}, true, false},
		"a peer in a container sees the gateway there": {[]sight{{ip: outer, tried: true, open: tcp}, {ip: gateway, tried: true}}, true, true},
		"one of three sees another address":            {[]sight{{ip: outer, tried: true, open: tcp}, {ip: outer, tried: true, open: tcp}, {ip: other, tried: true}}, true, true},
		"IPv6 is closed":                               {[]sight{{ip: outer, tried: true, open: tcp}, {ip: outer, tried: true, open: tcp}, {ip: six, own: true, tried: true}}, true, false},
	} {
		o := make(outlook)
		for i := range c.sights {
			o.add(id.PeerID{byte(i + 1)}, &c.sights[i])
		}
		if known, open := judge(o.fronts()); known != c.known || open != c.open {
			t.Errorf("%s: known %v, open %v; want %v, %v", name, known, open, c.known, c.open)
		}
	}
}

// A host remembers what a few peers say, and asks them again.
func TestSightsAreBounded(t *testing.T) {
	t.Parallel()
	o, now := make(outlook), time.Now()
	for i := range 3 * sightsMax {
		p := id.PeerID{byte(i + 1)}
		if want := i < sightsMax; o.wants(p, now) != want {
			t.Errorf("peer %d is asked: %v", i, !want)
		}
		o.add(p, &sight{at: now.Add(time.Duration(i))})
	}
	last := id.PeerID{3 * sightsMax}
	if len(o) != sightsMax || o[last] == nil || o.wants(last, now) || !o.wants(last, now.Add(2*sightFresh)) {
		t.Errorf("%d peers are remembered", len(o))
	}
	if o.expire(now.Add(2 * sightValid)); len(o) > 0 {
		t.Errorf("%d peers are not forgotten", len(o))
	}
}

// What can be read of the questions and answers is written in the same way.
func FuzzReachMessages(f *testing.F) {
	all := func() []wirefmt.Message { return []wirefmt.Message{new(question), new(seen), new(dialled), new(offer)} }
	f.Add(wirefmt.Append(nil, &question{[]port{{true, 4001}, {false, 65535}}}))
	f.Add(wirefmt.Append(nil, &seen{netip.MustParseAddrPort("203.0.113.5:4001"), true}))
	f.Add(wirefmt.Append(nil, &seen{netip.MustParseAddrPort("[2001:db8::1]:1"), false}))
	f.Add(wirefmt.Append(nil, &offer{[]string{"/ip4/203.0.113.5/udp/4001/quic-v1"}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, m := range all() {
			if wirefmt.Decode(b, m) == nil && !bytes.Equal(wirefmt.Append(nil, m), b) {
				t.Errorf("%T %+v is not written as it was read", m, m)
			}
		}
	})
}
