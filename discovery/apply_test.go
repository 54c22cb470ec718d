package discovery

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

func TestFeed(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(2, nodeOptions{Config: Config{MaxPeers: 4}})
		a, b := nodes[0], nodes[1]
		events := b.recordEvents(t)
		s := w.offlineEntry(t, 1)
		if got := a.Feed(s); got != FeedAdded || !got.Changed() {
			t.Errorf("Feed(new entry) = %v, want added", got)
		}
		if _, ok := a.Catalog().Get(s.ID()); !ok {
			t.Error("entry is not in the catalog when Feed returns")
		}
		if got := a.Feed(s); got != FeedKnown || got.Changed() {
			t.Errorf("Feed(same entry) = %v, want known", got)
		}
		newer, err := s.Entry().WithTags("x")
		if err != nil {
			t.Fatal(err)
		}
		signed, err := newer.Sign(numberedKey(1))
		if err != nil {
			t.Fatal(err)
		}
		if got := a.Feed(signed); got != FeedUpdated {
			t.Errorf("Feed(newer entry) = %v, want updated", got)
		}
		if got := a.Feed(s); got != FeedKnown {
			t.Errorf("Feed(older entry) = %v, want known", got)
		}
		if got := a.Feed(SignedPeerEntry{}); got != FeedInvalid {
			t.Errorf("Feed(zero value) = %v, want invalid", got)
		}
		if got := a.Feed(a.MeSigned()); got != FeedSelf {
			t.Errorf("Feed(local entry) = %v, want self", got)
		}
		a.Feed(w.offlineEntry(t, 2))
		a.Feed(w.offlineEntry(t, 3))
		if got := a.Feed(w.offlineEntry(t, 4)); got != FeedFull {
			t.Errorf("Feed(fifth peer) = %v, want full", got)
		}
		eventually(t, time.Second, "the entry reaches the neighbor", func() bool {
			p, ok := b.Catalog().Get(s.ID())
			return ok && p.HasTag("x")
		})
		if n := events.count(func(e Event) bool { return e.Peer == s.ID() }); n == 0 {
			t.Error("the neighbor emitted no event for the entry")
		}
		for r := FeedAdded; r <= FeedInvalid; r++ {
			if r.String() == "" || r.String() == "unknown" {
				t.Errorf("result %d has no name", r)
			}
		}
		if FeedResult(0).String() != "unknown" {
			t.Error("the zero result has a name")
		}
	})
}

// defects: 62
func TestUnsignedEntries(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(2, nodeOptions{})
		a, b := nodes[0], nodes[1]
		c := w.node() // unknown to the others
		events := a.recordEvents(t)
		if !a.InsertAddr(c.host.Addr()) {
			t.Fatal("InsertAddr returned false")
		}
		if a.Insert(b.Me()) || a.Insert(a.Me()) || a.Insert(NewEntry(id.Of("another"), PeerAddr{ID: PeerID{1}})) || a.Insert(PeerEntry{}) {
			t.Error("Insert accepted an invalid entry")
		}
		events.waitFor(t, time.Second, Discovered, c)
		time.Sleep(10 * time.Second)
		if b.sees(c) || b.Catalog().Len() != 1 {
			t.Error("an unsigned entry was gossiped")
		}
		// A signed entry replaces the unsigned entry.
		if err := a.SyncWith(context.Background(), PeerAddr{ID: c.self}); err != nil {
			t.Fatal(err)
		}
		if len(ids(a.Catalog().Unsigned())) != 0 || !a.sees(c) {
			t.Error("the signed entry did not replace the unsigned entry")
		}
		events.waitFor(t, time.Second, Updated, c)
		if n := events.count(func(e Event) bool { return e.Kind == Discovered && e.Peer == c.self }); n != 1 {
			t.Errorf("got %d Discovered events, want 1", n)
		}
		if a.Remove(c.self) {
			t.Error("Remove removed a signed entry")
		}

		x, y := PeerAddr{ID: PeerID{1}}, PeerAddr{ID: PeerID{2}}
		a.InsertAddr(x)
		a.InsertAddr(y)
		if !a.Remove(x.ID) || a.Remove(x.ID) || !a.ClearUnsigned() || a.ClearUnsigned() {
			t.Error("Remove and ClearUnsigned do not report whether entries existed")
		}
		time.Sleep(time.Second)
		if n := events.count(func(e Event) bool { return e.Kind == Departed && e.Reason == Removed }); n != 2 {
			t.Errorf("got %d removal events, want 2: %v", n, events)
		}
		// An unsigned entry that is never confirmed expires.
		a.InsertAddr(x)
		time.Sleep(6 * time.Minute)
		if len(ids(a.Catalog().Unsigned())) != 0 {
			t.Error("an unsigned entry outlives PurgeAfter")
		}
	})
}
