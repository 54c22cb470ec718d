package discovery

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// offlineEntry returns the signed entry of a peer that does not run on the simulated network.
func (sn *simNetwork) offlineEntry(t *testing.T, n int, tags ...string) *wire.Signed {
	t.Helper()
	key := numberedKey(n)
	e := newEntry(sn.network, PeerAddr{ID: id.PeerIDOf(key), Addrs: []string{"/memory/0"}}, time.Now().UnixMilli())
	e, err := e.WithTags(tags...)
	if err != nil {
		t.Fatal(err)
	}
	s, err := e.sign(key)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func ids(peers func(func(PeerInfo) bool)) (out []PeerID) {
	for p := range peers {
		out = append(out, p.ID())
	}
	return out
}

func TestCatalog(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		a := w.start(nodeOptions{tags: []string{"own"}})
		c := a.Catalog()
		if c.Len() != 0 || len(ids(c.Peers())) != 0 || c.Local().ID() != a.self || c.NetworkID() != w.network {
			t.Errorf("at first %d peers, local %v", c.Len(), c.Local())
		}
		var all []PeerID
		for n := range 5 {
			s := w.offlineEntry(t, n, "x")
			all = append(all, s.Peer)
			if got := a.feed(s); got != catalog.Added {
				t.Fatalf("entry %d: %v", n, got)
			}
		}
		slices.SortFunc(all, id.PeerID.Compare)
		if c.Len() != 0 {
			t.Error("a snapshot changed")
		}
		c = a.Catalog()
		for name, got := range map[string]struct{ have, want []PeerID }{
			"Peers":   {ids(c.Peers()), all},
			"All":     {ids(c.All()), append([]PeerID{a.self}, all...)},
			"Tagged":  {ids(c.Tagged("x")), all},
			"own tag": {ids(c.Tagged("own")), nil},
			"Lost":    {ids(c.Lost()), nil},
			"InGroup": {ids(c.InGroup(id.Of("g"))), nil},
		} {
			if !slices.Equal(got.have, got.want) {
				t.Errorf("%s: %v, want %v", name, got.have, got.want)
			}
		}
		if c.Len() != 5 {
			t.Errorf("%d peers, want 5", c.Len())
		}
		for _, p := range all {
			if got, ok := c.Get(p); !ok || got.ID() != p {
				t.Errorf("Get(%v) = %v, %v", p, got, ok)
			}
		}
		if got, ok := c.Get(a.self); !ok || !got.HasTag("own") {
			t.Errorf("Get of this node: %v, %v", got, ok)
		}
		if _, ok := c.Get(PeerID{1}); ok {
			t.Error("Get found an unknown peer")
		}
		for p := range c.Peers() { // the iterator must honor break
			_ = p
			break
		}
		if p, _ := c.Get(all[0]); p.SeenAt().IsZero() {
			t.Error("a peer has no SeenAt time")
		}
		var zero Catalog
		if _, ok := zero.Get(a.self); ok || zero.Len() != 0 || len(ids(zero.All())) != 0 || len(ids(zero.InGroup(id.ID{}))) != 0 {
			t.Error("the zero catalog is not empty")
		}
	})
}

// discovery: rtt/rtt_below_optimistic, rtt/rtt_below_checks_threshold, rtt/peer_info_derefs…
//
// defects: 84
func TestPeerInfo(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		const ms = time.Millisecond
		a := w.node()
		s := w.offlineEntry(t, 1, "x")
		a.feed(s)
		p, _ := a.Catalog().Get(s.Peer)
		if rtt, known := p.RTT(); known || rtt != 0 || !p.RTTBelow(ms) {
			t.Errorf("without samples: %v, %v, below 1 ms: %v", rtt, known, p.RTTBelow(ms))
		}
		a.ObserveRTT(s.Peer, 150*ms)
		a.ObserveRTT(s.Peer, -ms)       // negative samples are ignored
		a.ObserveRTT(PeerID{9}, 150*ms) // unknown peers are ignored
		eventually(t, time.Second, "the round-trip time is published", func() bool {
			p, _ = a.Catalog().Get(s.Peer)
			_, known := p.RTT()
			return known
		})
		if rtt, _ := p.RTT(); rtt != 150*ms || !p.RTTBelow(200*ms) || p.RTTBelow(100*ms) || p.RTTBelow(150*ms) {
			t.Errorf("after a sample of 150 ms: %v, below 200 %v, below 100 %v", rtt, p.RTTBelow(200*ms), p.RTTBelow(100*ms))
		}
		if !p.HasTag("x") || p.ID() != s.Peer || p.NetworkID() != w.network {
			t.Errorf("PeerInfo does not expose the entry: %v", p)
		}
		if _, lost := p.LostSince(); lost {
			t.Error("a reachable peer is reported as lost")
		}
	})
}

// Round-trip times come from live connections and from probes.
//
// defects: 61
func TestRTTIsMeasured(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		far := w.start(nodeOptions{RTTProbes: -1, bootstrap: nodes[:1]})
		waitConverged(t, time.Second, append(nodes, far)...)
		eventually(t, 2*time.Minute, "all peers are measured", func() bool {
			for p := range nodes[1].Catalog().Peers() {
				if rtt, ok := p.RTT(); !ok || rtt < time.Millisecond || rtt > 10*time.Millisecond {
					return false
				}
			}
			return true
		})
	})
}

// A peer is hidden while its round-trip time exceeds MaxRTT. Unmeasured peers are listed.
//
// defects: 62
func TestMaxRTT(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		a := w.start(nodeOptions{MaxRTT: 100 * time.Millisecond})
		s, other := w.offlineEntry(t, 1, "x"), w.offlineEntry(t, 2, "x")
		a.feed(s)
		a.feed(other)
		changed, cancel := a.Watch()
		defer cancel()
		a.ObserveRTT(s.Peer, 300*time.Millisecond)
		<-changed
		c := a.Catalog()
		if _, ok := c.Get(s.Peer); ok || c.Len() != 1 || slices.Contains(ids(c.Peers()), s.Peer) || len(ids(c.Tagged("x"))) != 1 {
			t.Errorf("a peer above MaxRTT is listed: %v", ids(c.Peers()))
		}
		for range 40 {
			a.ObserveRTT(s.Peer, 20*time.Millisecond)
		}
		eventually(t, time.Second, "the peer is listed after its round-trip time drops", func() bool {
			_, ok := a.Catalog().Get(s.Peer)
			return ok
		})
	})
}
