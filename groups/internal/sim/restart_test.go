package sim

import (
	"fmt"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// Of two members one is killed again and again, and comes back without its memory: that proves its old life dead, so
// the other continues by itself, with everything that was acknowledged, however unfortunate the moment was. If both run
// on one host it does so within a second, and does not wait for that.
func TestOneOfTwoRestarts(t *testing.T) {
	for seed := *first; seed < *first+max(uint64(*seeds/3), sample(10)); seed++ {
		if err := playRestarts(t, seed); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// Of three to five members any but one are killed and come back without their memory. That may cost what was
// acknowledged, but the group always continues, reports that, and applies nothing twice. In every second run logs are
// cut, so that members need the state of others.
func TestManyRestart(t *testing.T) {
	for seed := *first; seed < *first+max(uint64(*seeds/3), sample(10)); seed++ {
		if err := playManyRestarts(t, seed); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func playManyRestarts(t *testing.T, seed uint64) error {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{Delay: time.Millisecond, Jitter: 5 * time.Millisecond})
	r := &rivalRun{w: w, n: 3 + w.Rng.IntN(3), logs: make(map[core.HistoryID]map[core.Index]string)}
	if *trace {
		w.Keep()
		defer func() {
			for _, line := range w.Trace() {
				t.Log(line)
			}
		}()
	}
	w.OneHost = seed%2 == 0
	if seed/2%2 == 1 {
		w.Tune = func(c *core.Config) {
			c.Snapshots, c.ChunkBytes, c.KeepEntries, c.MaxLogEntries, c.MaxLogBytes = true, 1<<10, 5, 10, 1<<20
		}
	}
	for i := range r.n {
		w.Start(i, core.Normal, 1)
	}
	if !w.Until(40*time.Second, w.Whole) {
		return fmt.Errorf("the group did not form: %v", r.describe())
	}
	for c := range 3 {
		r.client(c)
	}
	lossy := false
	note := func() {
		for _, n := range w.nodes {
			for _, x := range n.News {
				lossy = lossy || x.Kind == core.EventForked && x.Lossy
			}
		}
	}
	for range 4 {
		w.Run(time.Duration(w.Rng.IntN(3000)) * time.Millisecond)
		var down []int
		for _, i := range w.Rng.Perm(r.n)[:1+w.Rng.IntN(r.n-1)] {
			n := w.nodes[i]
			w.Crash(n, w.Rng.IntN(3) == 0)
			for _, o := range r.history {
				if !o.Done && o.Node == n {
					o.Abandon()
				}
			}
			down = append(down, i)
			w.Run(time.Duration(w.Rng.IntN(300)) * time.Millisecond)
		}
		if w.OneHost && !r.goesOn(10*time.Second) {
			return fmt.Errorf("those that are left do not go on: %v", r.describe())
		}
		for _, i := range down {
			w.Run(time.Duration(w.Rng.IntN(4000)) * time.Millisecond)
			w.Start(i, core.Normal, 100)
		}
		if !w.Until(120*time.Second, w.Whole) {
			return fmt.Errorf("the group does not go on: %v", r.describe())
		}
		note()
	}
	r.stopped = true
	if !w.Until(60*time.Second, func() bool { return r.broken != nil || r.one() }) {
		return fmt.Errorf("the group does not settle: %v", r.describe())
	}
	if r.broken != nil {
		return r.broken
	}
	if err := r.once(lossy); err != nil {
		return fmt.Errorf("%w; lossy %v", err, lossy)
	}
	if w.GivenUp > 0 {
		return fmt.Errorf("members gave up their state %d times", w.GivenUp)
	}
	return nil
}

// goesOn waits until all members that live take commands, without those that do not.
func (r *rivalRun) goesOn(within time.Duration) bool {
	r.w.Run(10 * time.Millisecond) // until they have heard of it
	return r.w.Until(within, func() bool {
		return !slices.ContainsFunc(r.w.nodes, func(n *Node) bool {
			return n.Alive && (n.Status == nil || !n.Status.Online || len(n.Status.Missing) > 0)
		})
	})
}

func playRestarts(t *testing.T, seed uint64) error {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{Delay: time.Millisecond, Jitter: 5 * time.Millisecond})
	r := &rivalRun{w: w, n: 2, logs: make(map[core.HistoryID]map[core.Index]string)}
	if *trace {
		w.Keep()
		defer func() {
			for _, line := range w.Trace() {
				t.Log(line)
			}
		}()
	}
	w.Applied = r.note
	w.Notice = func(n *Node) {
		if n.Status != nil {
			r.log(n)
		}
	}
	w.OneHost = seed%2 == 0
	for i := range r.n {
		w.Start(i, core.Normal, 1)
	}
	voting := func() bool { return w.Whole() && w.nodes[0].Status.Voters == 2 && w.nodes[1].Status.Voters == 2 }
	if !w.Until(40*time.Second, voting) {
		return fmt.Errorf("the group did not form: %v", r.describe())
	}
	for c := range 3 {
		r.client(c)
	}
	for range 6 {
		w.Run(time.Duration(w.Rng.IntN(3000)) * time.Millisecond)
		n := w.nodes[w.Rng.IntN(2)]
		silent := w.Rng.IntN(3) == 0
		w.Crash(n, silent)
		for _, o := range r.history {
			if !o.Done && o.Node == n {
				o.Abandon()
			}
		}
		if w.OneHost && !r.goesOn(time.Second) {
			return fmt.Errorf("the one that is left does not go on within a second: %v", r.describe())
		}
		w.Run(time.Duration(w.Rng.IntN(4000)) * time.Millisecond)
		w.Start(n.Index, core.Normal, 100)
		begin := w.Now()
		if !w.Until(60*time.Second, func() bool { return r.broken != nil || voting() }) {
			return fmt.Errorf("the group does not go on: %v", r.describe())
		}
		if took := w.Now() - begin; took > 20*time.Second {
			return fmt.Errorf("it took %v until both vote again", took)
		}
	}
	r.stopped = true
	if !w.Until(60*time.Second, func() bool { return r.broken != nil || r.one() }) {
		return fmt.Errorf("the group does not settle: %v", r.describe())
	}
	if r.broken != nil {
		return r.broken
	}
	for _, n := range w.nodes {
		for _, x := range n.News {
			if x.Kind == core.EventForked && x.Lossy {
				return fmt.Errorf("%v calls a fork lossy that is not", n)
			}
		}
	}
	return r.once(false)
}

// Of two voters on one host the one that does not lead is killed. The leader continues within a second, together with a
// member that never votes and follows it.
func TestLeaderGoesOnWithObserver(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	w := New(1, Network{Delay: time.Millisecond})
	w.OneHost = true
	r := &rivalRun{w: w, n: 3, logs: make(map[core.HistoryID]map[core.Index]string)}
	for i, pref := range []core.Preference{core.Normal, core.Normal, core.Observer} {
		w.Start(i, pref, 1)
	}
	if !w.Until(40*time.Second, func() bool { return w.Whole() && w.nodes[0].Status.Voters == 2 }) {
		t.Fatalf("the group did not form: %v", r.describe())
	}
	w.Run(5 * time.Second)
	for _, n := range w.nodes[:2] {
		if n.Status.Role != core.RoleLeader {
			w.Crash(n, false)
		}
	}
	if !r.goesOn(time.Second) {
		t.Errorf("those that are left do not go on within a second: %v", r.describe())
	}
}
