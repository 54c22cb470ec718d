package catalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// genUpdates draws updates about two peers with two incarnations each. It covers everything that a peer can sign: one
// version with two contents, departures before and after changes, and heartbeats for unknown versions.
func genUpdates(t *rapid.T) []wire.Update {
	one := rapid.Custom(func(t *rapid.T) wire.Update {
		p := peer(rapid.ByteRange(1, 2).Draw(t, "peer"))
		start := t0 + 100_000*rapid.Int64Range(0, 1).Draw(t, "incarnation")
		update := start + 1000*rapid.Int64Range(0, 2).Draw(t, "change")
		at := update + 1000*rapid.Int64Range(0, 5).Draw(t, "later") // steps are larger than MinHeartbeatGap
		tag := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "content")
		switch rapid.IntRange(0, 5).Draw(t, "kind") {
		case 0:
			return departureUpdate(p, start, at)
		case 1:
			return heartbeatUpdate(p, start, update, at)
		case 2:
			u := entryUpdate(p, start, update, tag)
			u.Heartbeat = heartbeatUpdate(p, start, update, at).Heartbeat
			return u
		default:
			return entryUpdate(p, start, update, tag)
		}
	})
	return rapid.SliceOfN(one, 0, 25).Draw(t, "updates")
}

// deliver applies the updates repeatedly until nothing changes, which models the requests for missing entries.
func deliver(c *Core, updates []wire.Update) {
	for changed := true; changed; {
		changed = false
		for _, u := range updates {
			if c.Apply(u, t0+200_000).Verdict.Changed() {
				changed = true
			}
		}
	}
}

// dumpState formats everything that a core would gossip.
func dumpState(c *Core) string {
	var out []string
	c.Each(t0+200_000, func(u wire.Update) {
		s := fmt.Sprintf("%v start %d", u.Peer().Short(), u.Start())
		if u.Departure != nil {
			s += " departed" // the departure time is irrelevant
		} else {
			s += fmt.Sprintf(" update %d content %x", u.Entry.Update, id.Of(string(u.Entry.Body)).Short())
			if r := c.Get(u.Peer()); r != nil {
				s += fmt.Sprintf(" alive %d", r.LastAlive())
			}
		}
		out = append(out, s)
	})
	slices.Sort(out)
	return strings.Join(out, "\n")
}

func TestMergeCommutes(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		updates := genUpdates(t)
		a, b := newCore(), newCore()
		deliver(a, updates)
		deliver(b, rapid.Permutation(updates).Draw(t, "other order"))
		if x, y := dumpState(a), dumpState(b); x != y {
			t.Fatalf("the state depends on the order:\n%s\n\n%s", x, y)
		}
	})
}

func TestMergeIsIdempotent(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		updates := genUpdates(t)
		c := newCore()
		deliver(c, updates)
		before := dumpState(c)
		for _, u := range updates {
			if out := c.Apply(u, t0+200_000); out.Verdict.Changed() {
				t.Fatalf("redelivered update: verdict %v, want no change", out.Verdict)
			}
		}
		if after := dumpState(c); after != before {
			t.Fatalf("state changed:\n%s\n\n%s", before, after)
		}
	})
}

// A forwarded update has the same effect on the receiver as the original had on the forwarder, so forwarding only
// changes loses nothing.
func TestForwardingConverges(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		updates := genUpdates(t)
		first, second := newCore(), newCore()
		for _, u := range updates {
			if out := first.Apply(u, t0+200_000); out.Verdict.Changed() {
				second.Apply(out.Forward, t0+200_000)
			}
		}
		if x, y := dumpState(first), dumpState(second); x != y {
			t.Fatalf("the forwarder has\n%s\nbut its neighbor has\n%s", x, y)
		}
	})
}

// A peer's state never regresses.
func TestPeerStateNeverRegresses(t *testing.T) {
	t.Parallel()
	height := func(c *Core, p id.PeerID) [3]int64 {
		u, ok := c.Lookup(p, t0)
		switch {
		case !ok:
			return [3]int64{}
		case u.Departure != nil:
			return [3]int64{u.Start(), 1, 0}
		default:
			return [3]int64{u.Start(), 0, u.Entry.Entry.Update}
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		c := newCore()
		for _, u := range genUpdates(t) {
			before, rec := height(c, u.Peer()), c.Get(u.Peer())
			c.Apply(u, t0+200_000)
			if now := c.Get(u.Peer()); rec != nil && now != nil && rec.Entry.Start == now.Entry.Start && now.LastAlive() < rec.LastAlive() {
				t.Fatalf("the latest heartbeat went from %d back to %d", rec.LastAlive(), now.LastAlive())
			}
			if after := height(c, u.Peer()); slices.Compare(after[:], before[:]) < 0 {
				t.Fatalf("state regressed from %v to %v", before, after)
			}
		}
	})
}
