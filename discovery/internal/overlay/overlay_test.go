package overlay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/id"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var t0 = time.Unix(1_000_000, 0)

func peer(n int) id.PeerID { return id.PeerID{byte(n >> 8), byte(n)} }

func peers(from, to int) (out []id.PeerID) {
	for n := from; n < to; n++ {
		out = append(out, peer(n))
	}
	return out
}

func newOverlay(self id.PeerID, seed uint64) *Core {
	return New(Config{Self: self, Outbound: 3, MaxInbound: 12, SwapInterval: time.Minute}, rand.New(rand.NewPCG(seed, 1)), t0)
}

func candidatesOf(list []id.PeerID) func() []id.PeerID { return func() []id.PeerID { return list } }

func TestStepDialsMissingLinks(t *testing.T) {
	t.Parallel()
	c := newOverlay(peer(0), 1)
	all := peers(0, 20)
	plan := c.Step(t0, candidatesOf(all))
	if len(plan.Dial) != 3 || slices.Contains(plan.Dial, peer(0)) || len(slices.Compact(slices.SortedFunc(slices.Values(plan.Dial), id.PeerID.Compare))) != 3 {
		t.Fatalf("dials %v, want three others", plan.Dial)
	}
	if again := c.Step(t0, candidatesOf(all)); len(again.Dial) != 0 {
		t.Errorf("dials %v while three dials are in flight", again.Dial)
	}
	c.Up(plan.Dial[0], true, t0)
	c.Failed(plan.Dial[1], t0)
	c.Unneeded(plan.Dial[2], t0)
	next := c.Step(t0, candidatesOf(all))
	if len(next.Dial) != 2 {
		t.Errorf("dials %v, want two more", next.Dial)
	}
	for _, p := range next.Dial {
		if slices.Contains(plan.Dial, p) {
			t.Errorf("dials %v again at once", p)
		}
	}
	c.Up(peer(15), false, t0) // inbound links do not count
	if got := c.Step(t0, func() []id.PeerID { t.Error("candidates was called unnecessarily"); return nil }); len(got.Dial) != 0 {
		t.Errorf("dials %v", got.Dial)
	}
}

func TestStepWaitsForRetries(t *testing.T) {
	t.Parallel()
	c := newOverlay(peer(0), 1)
	only := candidatesOf(peers(1, 2))
	now := t0
	var delays []time.Duration
	for range 12 {
		plan := c.Step(now, only)
		if len(plan.Dial) != 1 {
			t.Fatalf("at %v it dials %v", now.Sub(t0), plan.Dial)
		}
		c.Failed(peer(1), now)
		next := c.Step(now, only)
		if len(next.Dial) != 0 {
			t.Fatalf("dials again at once")
		}
		delays = append(delays, c.retries[peer(1)].At.Sub(now))
		now = c.retries[peer(1)].At
	}
	if first := delays[0]; first < minBackoff*3/4 || first > minBackoff*5/4 {
		t.Errorf("the first backoff is %v, want about %v", first, minBackoff)
	}
	if last := delays[11]; last < maxBackoff*3/4 || last > maxBackoff*5/4 {
		t.Errorf("the last backoff is %v, want about %v", last, maxBackoff)
	}
	c.Step(now, candidatesOf(nil)) // the peer has left the catalog
	if len(c.retries) != 0 {
		t.Error("remembers failures of peers that are gone")
	}
}

func TestSwap(t *testing.T) {
	t.Parallel()
	c := newOverlay(peer(0), 1)
	all := peers(1, 50)
	for i, p := range c.Step(t0, candidatesOf(all)).Dial {
		c.Up(p, true, t0.Add(time.Duration(i)*time.Second))
	}
	oldest := c.oldestOutbound()
	if plan := c.Step(t0.Add(59*time.Second), candidatesOf(all)); len(plan.Dial)+len(plan.Drop) != 0 {
		t.Fatalf("swaps too early: %+v", plan)
	}
	now := t0.Add(time.Minute)
	plan := c.Step(now, candidatesOf(all))
	if len(plan.Dial) != 1 || len(plan.Drop) != 0 {
		t.Fatalf("plan = %+v, want one dial before any drop", plan)
	}
	c.Up(plan.Dial[0], true, now)
	plan = c.Step(now, candidatesOf(all))
	if !slices.Equal(plan.Drop, []id.PeerID{oldest}) {
		t.Fatalf("drops %v, want the oldest, %v", plan.Drop, oldest)
	}
	c.StartClose(oldest)
	if again := c.Step(now, candidatesOf(all)); len(again.Drop)+len(again.Dial) != 0 {
		t.Errorf("plan while the oldest link closes = %+v, want no action", again)
	}
	c.Down(oldest, false, now)
	if c.Len() != 3 {
		t.Errorf("%d links, want 3", c.Len())
	}
}

func TestIncoming(t *testing.T) {
	t.Parallel()
	c := newOverlay(peer(100), 1)
	for n := range 12 {
		if decision, drop := c.Incoming(peer(n), false); decision != Accept || drop != (id.PeerID{}) {
			t.Fatalf("link %d: %v, drop %v", n, decision, drop)
		}
		c.Up(peer(n), false, t0)
	}
	if decision, _ := c.Incoming(peer(50), false); decision != Full {
		t.Errorf("a thirteenth link: %v, want Full", decision)
	}
	// A peer without neighbors is never rejected.
	for n := 50; n < 60; n++ {
		decision, drop := c.Incoming(peer(n), true)
		if decision != Accept {
			t.Fatalf("an isolated peer: %v", decision)
		}
		if l, ok := c.Get(drop); !ok || l.Dialed || l.Closing {
			t.Fatalf("in exchange %v is dropped, which is %+v, %v", drop, l, ok)
		}
		c.StartClose(drop) // as the driver does; the link goes down later
		c.Up(peer(n), false, t0)
		if _, accepted := c.count(); accepted != 12 {
			t.Fatalf("%d accepted links, want 12", accepted)
		}
	}
}

// If two nodes dial each other concurrently, both keep the same link, regardless of the order of events.
func TestCrossingDialsAgree(t *testing.T) {
	t.Parallel()
	a, b := peer(1), peer(2)
	rapid.Check(t, func(t *rapid.T) {
		// Each side sees its outbound link and the inbound link in either order.
		keeps := map[id.PeerID]string{}
		for _, self := range []id.PeerID{a, b} {
			other := a
			if self == a {
				other = b
			}
			c := newOverlay(self, 1)
			up := func(dialed bool) {
				if !c.Replaces(other, dialed) {
					return
				}
				c.Up(other, dialed, t0)
				keeps[self] = fmt.Sprintf("dialed by %v", map[bool]id.PeerID{true: self, false: other}[dialed].Short())
			}
			first := rapid.Bool().Draw(t, "first")
			up(first)
			up(!first)
		}
		if keeps[a] != keeps[b] {
			t.Fatalf("a keeps the link %s, but b keeps the link %s", keeps[a], keeps[b])
		}
	})
}

func TestReplaces(t *testing.T) {
	t.Parallel()
	c := newOverlay(peer(5), 1)
	small, large := peer(1), peer(9)
	if !c.Replaces(small, true) || !c.Replaces(small, false) {
		t.Error("the first link to a peer is rejected")
	}
	c.Up(small, true, t0)
	if !c.Replaces(small, true) {
		t.Error("a newer outbound link does not replace the older link")
	}
	if decision, _ := c.Incoming(small, false); decision != Accept {
		t.Errorf("a link that the smaller identity dialed: %v", decision)
	}
	c.Up(large, true, t0)
	if decision, _ := c.Incoming(large, false); decision != Duplicate {
		t.Errorf("a link that the larger identity dialed: %v", decision)
	}
	c.StartClose(large)
	if decision, _ := c.Incoming(large, false); decision != Accept {
		t.Errorf("a link that replaces a closing link: %v", decision)
	}
}

func TestAlone(t *testing.T) {
	t.Parallel()
	c := newOverlay(peer(0), 1)
	if since, alone := c.Alone(); !alone || !since.Equal(t0) {
		t.Errorf("at first: alone %v since %v", alone, since)
	}
	if _, ok := c.Random(); ok {
		t.Error("Random succeeded without neighbors")
	}
	c.Up(peer(1), false, t0)
	if _, alone := c.Alone(); alone {
		t.Error("alone with a neighbor")
	}
	if p, ok := c.Random(); !ok || p != peer(1) {
		t.Errorf("the only neighbor is %v, %v", p, ok)
	}
	later := t0.Add(time.Hour)
	c.Down(peer(1), true, later)
	if since, alone := c.Alone(); !alone || !since.Equal(later) {
		t.Errorf("after the loss: alone %v since %v", alone, since)
	}
}

// Despite link failures, the overlay stays connected and no node exceeds its link limits.
func TestNetworksAreConnected(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 7))
		n := 2 + rng.IntN(120)
		w := newSimOverlay(n, seed)
		for round := range 30 {
			w.round()
			if round%5 == 4 { // some links break
				for range n / 4 {
					w.breakLink(rng)
				}
			}
		}
		w.round()
		w.round()
		if part := w.component(0); part != n {
			t.Errorf("seed %d: of %d nodes only %d are connected to the first", seed, n, part)
		}
		for i, c := range w.nodes {
			dialed, accepted := c.count()
			if dialed > 4 || accepted > 12 {
				t.Errorf("seed %d: node %d has %d outbound and %d inbound links", seed, i, dialed, accepted)
			}
		}
	}
}

// simOverlay is a network of cores whose links are established instantly.
type simOverlay struct {
	nodes []*Core
	all   []id.PeerID
	now   time.Time
}

func newSimOverlay(n int, seed uint64) *simOverlay {
	w := &simOverlay{all: peers(0, n), now: t0}
	for i := range n {
		w.nodes = append(w.nodes, newOverlay(peer(i), seed<<16+uint64(i)))
	}
	return w
}

func (o *simOverlay) index(p id.PeerID) int { return slices.Index(o.all, p) }

func (o *simOverlay) round() {
	o.now = o.now.Add(2 * time.Second)
	for i, c := range o.nodes {
		plan := c.Step(o.now, candidatesOf(o.all))
		for _, p := range plan.Drop {
			o.down(i, o.index(p), false)
		}
		for _, p := range plan.Dial {
			o.dial(i, o.index(p))
		}
	}
}

func (o *simOverlay) dial(from, to int) {
	a, b := o.nodes[from], o.nodes[to]
	decision, drop := b.Incoming(peer(from), a.Len() == 0)
	switch decision {
	case Full:
		a.Failed(peer(to), o.now)
		return
	case Duplicate:
		a.Unneeded(peer(to), o.now)
		return
	}
	if drop != (id.PeerID{}) {
		o.down(to, o.index(drop), false)
	}
	b.Up(peer(from), false, o.now)
	if !a.Replaces(peer(to), true) {
		panic("the two sides disagree")
	}
	a.Up(peer(to), true, o.now)
}

func (o *simOverlay) down(a, b int, failed bool) {
	o.nodes[a].Down(peer(b), failed, o.now)
	o.nodes[b].Down(peer(a), failed, o.now)
}

func (o *simOverlay) breakLink(rng *rand.Rand) {
	i := rng.IntN(len(o.nodes))
	if p, ok := o.nodes[i].Random(); ok {
		o.down(i, o.index(p), true)
	}
}

// component returns the size of the connected component that contains the given node.
func (o *simOverlay) component(from int) int {
	seen := map[int]bool{from: true}
	for queue := []int{from}; len(queue) > 0; queue = queue[1:] {
		for p := range o.nodes[queue[0]].links {
			if i := o.index(p); !seen[i] {
				seen[i] = true
				queue = append(queue, i)
			}
		}
	}
	return len(seen)
}
