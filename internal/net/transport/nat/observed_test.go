package nat

import (
	"bytes"
	"net/netip"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Dial-backs determine reachability. If they disagree, the majority within an address family decides.
func TestReachability(t *testing.T) {
	t.Parallel()
	lan, public := netip.MustParseAddr("192.168.1.5"), netip.MustParseAddr("203.0.113.5")
	gateway, other, six := netip.MustParseAddr("172.17.0.1"), netip.MustParseAddr("198.51.100.9"), netip.MustParseAddr("2001:db8::5")
	tcp := []Port{{false, 4001}}
	for name, c := range map[string]struct {
		observed    []observation
		known, open bool
	}{
		"no observations":                       {nil, false, false},
		"local address, not tested":             {[]observation{{ip: lan, local: true}}, false, false},
		"behind a NAT, not tested":              {[]observation{{ip: public}}, true, false},
		"dial-back succeeded":                   {[]observation{{ip: public, tested: true, open: tcp}}, true, true},
		"behind a firewall":                     {[]observation{{ip: lan, local: true, tested: true}}, true, false},
		"reachable only from the LAN":           {[]observation{{ip: lan, local: true, tested: true, open: tcp}, {ip: public, tested: true}}, true, false},
		"one of three dial-backs failed":        {[]observation{{ip: public, tested: true}, {ip: public, tested: true, open: tcp}, {ip: public, tested: true, open: tcp}}, true, true},
		"a tie counts as unreachable":           {[]observation{{ip: public, tested: true}, {ip: public, tested: true, open: tcp}}, true, false},
		"container peer observes its gateway":   {[]observation{{ip: public, tested: true, open: tcp}, {ip: gateway, tested: true}}, true, true},
		"one of three observes another address": {[]observation{{ip: public, tested: true, open: tcp}, {ip: public, tested: true, open: tcp}, {ip: other, tested: true}}, true, true},
		"IPv6 is closed":                        {[]observation{{ip: public, tested: true, open: tcp}, {ip: public, tested: true, open: tcp}, {ip: six, local: true, tested: true}}, true, false},
	} {
		o := make(observations)
		for i := range c.observed {
			o.add(id.PeerID{byte(i + 1)}, &c.observed[i])
		}
		if known, open := reachability(o.addrs()); known != c.known || open != c.open {
			t.Errorf("%s: known %v, open %v; want %v, %v", name, known, open, c.known, c.open)
		}
	}
}

// A host keeps a bounded number of observations, refreshes them, and lets them expire.
func TestObservationsAreBounded(t *testing.T) {
	t.Parallel()
	o, now := make(observations), time.Now()
	for i := range 3 * maxObservations {
		p := id.PeerID{byte(i + 1)}
		if want := i < maxObservations; o.shouldQuery(p, now) != want {
			t.Errorf("shouldQuery(peer %d) = %v, want %v", i, !want, want)
		}
		o.add(p, &observation{at: now.Add(time.Duration(i))})
	}
	last := id.PeerID{3 * maxObservations}
	if len(o) != maxObservations || o[last] == nil || o.shouldQuery(last, now) || !o.shouldQuery(last, now.Add(2*observationRefresh)) {
		t.Errorf("table has %d observations, or has the wrong ones", len(o))
	}
	o.expire(now.Add(2 * observationTTL))
	if len(o) > 0 {
		t.Errorf("%d observations did not expire", len(o))
	}
}

// Every message that decodes is encoded to the same bytes.
func FuzzReachMessages(f *testing.F) {
	all := func() []wirefmt.Message {
		return []wirefmt.Message{new(dialBackRequest), new(observedEndpoint), new(dialBackResult), new(offer)}
	}
	f.Add(wirefmt.Append(nil, &dialBackRequest{[]Port{{true, 4001}, {false, 65535}}}))
	f.Add(wirefmt.Append(nil, &observedEndpoint{netip.MustParseAddrPort("203.0.113.5:4001"), true}))
	f.Add(wirefmt.Append(nil, &observedEndpoint{netip.MustParseAddrPort("[2001:db8::1]:1"), false}))
	f.Add(wirefmt.Append(nil, &offer{[]string{"/ip4/203.0.113.5/udp/4001/quic-v1"}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, m := range all() {
			if wirefmt.Decode(b, m) == nil && !bytes.Equal(wirefmt.Append(nil, m), b) {
				t.Errorf("%T %+v does not round-trip", m, m)
			}
		}
	})
}
