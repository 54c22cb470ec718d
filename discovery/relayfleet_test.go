package discovery

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// relayedHost models a host whose connections are all relayed. It records their use, so that a test can close the idle ones.
type relayedHost struct {
	transport.Host

	mu     sync.Mutex
	usedAt map[PeerID]time.Time
	tags   map[PeerID][]string
}

func (h *relayedHost) Addr() PeerAddr { return (&probingHost{Host: h.Host}).Addr() }

func (h *relayedHost) Connections() []transport.Connection {
	return (&probingHost{Host: h.Host}).Connections()
}

func (h *relayedHost) Open(ctx context.Context, p PeerID, protocol string) (transport.Stream, error) {
	h.mu.Lock()
	h.usedAt[p] = time.Now()
	h.mu.Unlock()
	return h.Host.Open(ctx, p, protocol)
}

func (h *relayedHost) Protect(p PeerID, tag string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tags[p] = append(h.tags[p], tag)
}

func (h *relayedHost) Unprotect(p PeerID, tag string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tags[p] = slices.DeleteFunc(h.tags[p], func(other string) bool { return other == tag })
	h.usedAt[p] = time.Now()
}

// usedSince reports whether the host has needed its connection to a peer after the given time.
func (h *relayedHost) usedSince(p PeerID, since time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.tags[p]) > 0 || h.usedAt[p].After(since)
}

// closeIdleCircuits closes connections at the latest time at which a real host does. It returns the number of connections
// before that, in total and at the busiest host.
func closeIdleCircuits(hosts map[PeerID]*relayedHost) (total, busiest int) {
	for _, h := range hosts {
		n := len(slices.DeleteFunc(h.Peers(), func(p PeerID) bool { return hosts[p] == nil }))
		total, busiest = total+n, max(busiest, n)
	}
	since := time.Now().Add(-45 * time.Second)
	for self, h := range hosts {
		for _, c := range h.Connections() {
			if peer := hosts[c.Peer]; peer != nil && c.Since.Before(since) && !h.usedSince(c.Peer, since) && !peer.usedSince(self, since) {
				h.Disconnect(c.Peer, link.CodeUnneeded)
			}
		}
	}
	return total / 2, busiest
}

// The connections of 200 idle nodes fit into one relay, and nodes without a connection to a crashed peer detect the crash.
func TestRelayedFleet(t *testing.T) {
	tier.Need(t, tier.Long, "it takes minutes of CPU time")
	runSim(t, func(t *testing.T, w *simNetwork) {
		const size, seconds, crashAt = 200, 330, 180
		hosts := make(map[PeerID]*relayedHost)
		hub := w.node() // The relay's own connections are direct.
		o := nodeOptions{bootstrap: []*testNode{hub}, wrap: func(h transport.Host) transport.Host {
			hosts[h.ID()] = &relayedHost{Host: h, usedAt: make(map[PeerID]time.Time), tags: make(map[PeerID][]string)}
			return hosts[h.ID()]
		}}
		var nodes []*testNode
		for range size {
			nodes = append(nodes, w.start(o))
		}
		victim, others := nodes[0], nodes[1:]
		var total, busiest, peak, unaware int
		for second := 1; second <= seconds; second++ {
			time.Sleep(time.Second)
			total, busiest = closeIdleCircuits(hosts)
			peak = max(peak, total)
			if total+size > relay.DefaultLimits.Circuits || busiest >= relay.DefaultLimits.CircuitsPerPeer {
				t.Fatalf("no room for a call from each node: %d connections, and %d at one node", total, busiest)
			}
			if second == crashAt {
				waitConverged(t, 0, nodes...)
				victim.kill()
			}
			if second%30 == 0 {
				unaware = len(slices.DeleteFunc(slices.Clone(others), func(n *testNode) bool { return !n.sees(victim) }))
				t.Logf("%d s: %d connections (peak %d), %d at one node; %d nodes list the victim", second, total, peak, busiest, unaware)
			}
		}
		if total > 8*size || unaware > size/10 {
			t.Errorf("%d connections remain, and %d nodes have not detected the crash", total, unaware)
		}
	})
}
