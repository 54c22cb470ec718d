package p2p

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/transport/nat/portmap"
)

func testMapping(addr string) portmap.Mapping {
	return portmap.Mapping{Addr: netip.MustParseAddr(addr), Ports: []portmap.Port{{Number: 7}}}
}

func TestNeedsMapping(t *testing.T) {
	t.Parallel()
	ip := netip.MustParseAddr
	closed, open := front{ip: ip("203.0.113.7"), closed: 1}, front{ip: ip("203.0.113.7"), open: 1}
	for _, c := range []struct {
		name, own  string
		advertises bool
		fronts     []front
		want       bool
	}{
		{"no peer", "127.0.0.1 192.168.1.5 2001:db8::5", false, nil, true},
		{"peers on the LAN", "192.168.1.5", false, []front{{ip: ip("192.168.1.5"), own: true, open: 2}}, true},
		{"peers over IPv6", "192.168.1.5 2001:db8::5", false, []front{{ip: ip("2001:db8::5"), own: true, open: 1}}, true},
		{"dial-back failed", "192.168.1.5", true, []front{closed}, true},
		{"NAT in front of a public address", "198.51.100.5", false, []front{closed}, true},
		{"forwarded port", "192.168.1.5", false, []front{open}, false},
		{"advertised address", "192.168.1.5", true, nil, false},
		{"server with containers", "198.51.100.5 172.17.0.1", false, nil, false},
		{"loopback", "127.0.0.1", false, []front{closed}, false},
		{"no IPv4", "fd00::5 169.254.1.1", false, nil, false},
	} {
		var own []netip.Addr
		for text := range strings.FieldsSeq(c.own) {
			own = append(own, ip(text))
		}
		if got := needsMapping(own, c.advertises, c.fronts); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

// A host publishes the router's public address until a peer on the internet has tried it.
func TestUnconfirmedAddress(t *testing.T) {
	t.Parallel()
	ip := netip.MustParseAddr
	for _, c := range []struct {
		name, addr string
		sight      sight
		want       bool
	}{
		{"peer on the LAN", "203.0.113.7", sight{ip: ip("192.168.1.5"), own: true, tried: true}, true},
		{"dial-back in progress", "203.0.113.7", sight{ip: ip("203.0.113.7")}, true},
		{"dial-back failed", "203.0.113.7", sight{ip: ip("203.0.113.7"), tried: true}, false},
		{"carrier-grade NAT", "100.64.0.7", sight{}, false},
		{"multicast", "224.0.0.1", sight{}, false},
	} {
		m := portMapping{Mapping: testMapping(c.addr)}
		if got := m.unconfirmed(outlook{{1}: &c.sight}); (len(got) > 0) != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

// After its addresses have changed, a host drops its mapping, and requests the next one only when that is removed.
func TestMappingOfFormerRouter(t *testing.T) {
	t.Parallel()
	h := openHost(t, id.Random(), "127.0.0.1:0", everywhere)
	o := h.outside
	published := func() bool {
		return slices.Contains(h.Addr().Addrs, "/ip4/203.0.113.7/tcp/7") || slices.Contains(o.ports(), port{number: 7})
	}
	var running atomic.Int32
	removed := make(chan struct{})
	keep := func(ctx context.Context, _ []portmap.Port, report func(portmap.Mapping, error)) {
		if running.Add(1) > 1 {
			t.Error("a mapping is requested while the previous one is being removed")
		}
		defer running.Add(-1)
		report(testMapping("203.0.113.7"), nil)
		<-ctx.Done()
		select {
		case <-removed:
		case <-h.ctx.Done():
		}
	}
	start := func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.startMappingLocked(keep)
	}
	start()
	eventually(t, "the mapping is published", func() bool { return slices.Contains(h.Addr().Addrs, "/ip4/203.0.113.7/tcp/7") })
	o.forget()
	start()
	connect(t, h, openHost(t, h.cfg.Network, "127.0.0.1:0"))
	if published() {
		t.Errorf("the host still has the mapping: %v", h.Addr().Addrs)
	}
	close(removed)
	eventually(t, "the next mapping is published", published)
}

// A dial-back is repeated if the mapping was created or restored while it was in flight, or after it.
func TestDialBackAfterMapping(t *testing.T) {
	t.Parallel()
	network := id.Random()
	h, peer := openHost(t, network, "127.0.0.1:0", everywhere), openHost(t, network, "127.0.0.1:0")
	var asked atomic.Int32 // for the mapped port
	peer.Handle(reachProtocol, func(s transport.Stream) {
		defer s.Close()
		var q question
		if link.Receive(s, reachFrameMax, &q) != nil {
			return
		}
		if slices.Contains(q.ports, port{number: 7}) {
			asked.Add(1)
		} else {
			h.outside.remap(h.ctx, testMapping("10.0.0.7"), nil)
		}
		link.Send(s, &seen{at: netip.MustParseAddrPort("127.0.0.1:1")}, &dialled{q.ports})
	})
	connect(t, h, peer)
	eventually(t, "a dial-back to the new port", func() bool { return asked.Load() == 1 })
	h.outside.remap(h.ctx, testMapping("10.0.0.7"), nil)
	eventually(t, "a dial-back to the restored port", func() bool { return asked.Load() == 2 })
}
