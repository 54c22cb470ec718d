package discovery

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
)

func TestApplyUpdate(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(2, nodeOptions{MaxPeers: 4})
		a, b := nodes[0], nodes[1]
		events := b.recordEvents(t)
		s := w.offlineEntry(t, 1)
		if got := a.feed(s); got != catalog.Added {
			t.Errorf("feed(new entry) = %v, want added", got)
		}
		if _, ok := a.Catalog().Get(s.Peer); !ok {
			t.Error("entry is not in the catalog after the flush")
		}
		if got := a.feed(s); got != catalog.Known {
			t.Errorf("feed(same entry) = %v, want known", got)
		}
		newer, err := PeerEntry{s.Entry}.WithTags("x")
		if err != nil {
			t.Fatal(err)
		}
		signed, err := newer.sign(numberedKey(1))
		if err != nil {
			t.Fatal(err)
		}
		if got := a.feed(signed); got != catalog.Updated {
			t.Errorf("feed(newer entry) = %v, want updated", got)
		}
		if got := a.feed(s); got != catalog.Known {
			t.Errorf("feed(older entry) = %v, want known", got)
		}
		a.feed(w.offlineEntry(t, 2))
		a.feed(w.offlineEntry(t, 3))
		if got := a.feed(w.offlineEntry(t, 4)); got != catalog.Full {
			t.Errorf("feed(fifth peer) = %v, want full", got)
		}
		eventually(t, time.Second, "the entry reaches the neighbor", func() bool {
			p, ok := b.Catalog().Get(s.Peer)
			return ok && p.HasTag("x")
		})
		if n := events.count(func(e Event) bool { return e.Peer == s.Peer }); n == 0 {
			t.Error("the neighbor emitted no event for the entry")
		}
	})
}
