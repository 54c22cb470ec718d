package sim

import (
	"fmt"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// One of two volatile members is repeatedly killed and restarted. The restart proves that its previous incarnation is
// dead, so the other member continues with every acknowledged command, whenever the crash happened. If both run on one
// host, the survivor continues within a second, without waiting for the restart.
func TestOneOfTwoRestarts(t *testing.T) {
	for seed := *first; seed < *first+max(uint64(*seeds/3), sample(10)); seed++ {
		if err := runRestarts(t, seed); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// In a volatile group of three to five members, up to all but one are killed and restarted. Acknowledged commands may
// be lost, but the group always continues, reports the possible loss, and applies nothing twice. Half of the runs
// compact their logs, so that members need snapshots.
func TestManyRestart(t *testing.T) {
	for seed := *first; seed < *first+max(uint64(*seeds/3), sample(10)); seed++ {
		if err := runManyRestarts(t, seed); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func runManyRestarts(t *testing.T, seed uint64) error {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{Delay: time.Millisecond, Jitter: 5 * time.Millisecond})
	r := &splitRun{w: w, n: 3 + w.Rng.IntN(3), logs: make(map[core.HistoryID]map[core.Index]string)}
	if *trace {
		w.EnableTrace()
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
	if !w.Until(40*time.Second, w.Converged) {
		return fmt.Errorf("the group did not form: %v", r.describe())
	}
	for c := range 3 {
		r.client(c)
	}
	lossy := false
	recordLossy := func() {
		for _, n := range w.nodes {
			for _, x := range n.Events {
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
		if w.OneHost && !r.awaitSurvivorsOnline(10*time.Second) {
			return fmt.Errorf("the survivors are not online: %v", r.describe())
		}
		for _, i := range down {
			w.Run(time.Duration(w.Rng.IntN(4000)) * time.Millisecond)
			w.Start(i, core.Normal, 100)
		}
		if !w.Until(120*time.Second, w.Converged) {
			return fmt.Errorf("the group did not recover: %v", r.describe())
		}
		recordLossy()
	}
	r.stopped = true
	if !w.Until(60*time.Second, func() bool { return r.err != nil || r.converged() }) {
		return fmt.Errorf("the group did not converge: %v", r.describe())
	}
	if r.err != nil {
		return r.err
	}
	if err := r.checkExactlyOnce(lossy); err != nil {
		return fmt.Errorf("%w; lossy %v", err, lossy)
	}
	if w.Resets > 0 {
		return fmt.Errorf("members reset their state %d times", w.Resets)
	}
	return nil
}

// awaitSurvivorsOnline waits until all running members are online and miss no voter.
func (r *splitRun) awaitSurvivorsOnline(within time.Duration) bool {
	r.w.Run(10 * time.Millisecond) // let them notice the crash
	return r.w.Until(within, func() bool {
		return !slices.ContainsFunc(r.w.nodes, func(n *Node) bool {
			return n.Alive && (n.Status == nil || !n.Status.Online || len(n.Status.Missing) > 0)
		})
	})
}

func runRestarts(t *testing.T, seed uint64) error {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{Delay: time.Millisecond, Jitter: 5 * time.Millisecond})
	r := &splitRun{w: w, n: 2, logs: make(map[core.HistoryID]map[core.Index]string)}
	if *trace {
		w.EnableTrace()
		defer func() {
			for _, line := range w.Trace() {
				t.Log(line)
			}
		}()
	}
	w.OnApply = r.onApply
	w.OnStatus = func(n *Node) {
		if n.Status != nil {
			r.log(n)
		}
	}
	w.OneHost = seed%2 == 0
	for i := range r.n {
		w.Start(i, core.Normal, 1)
	}
	voting := func() bool { return w.Converged() && w.nodes[0].Status.Voters == 2 && w.nodes[1].Status.Voters == 2 }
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
		if w.OneHost && !r.awaitSurvivorsOnline(time.Second) {
			return fmt.Errorf("the survivor is not online within a second: %v", r.describe())
		}
		w.Run(time.Duration(w.Rng.IntN(4000)) * time.Millisecond)
		w.Start(n.Index, core.Normal, 100)
		start := w.Now()
		if !w.Until(60*time.Second, func() bool { return r.err != nil || voting() }) {
			return fmt.Errorf("the group did not recover: %v", r.describe())
		}
		if took := w.Now() - start; took > 20*time.Second {
			return fmt.Errorf("it took %v until both were voters again", took)
		}
	}
	r.stopped = true
	if !w.Until(60*time.Second, func() bool { return r.err != nil || r.converged() }) {
		return fmt.Errorf("the group did not converge: %v", r.describe())
	}
	if r.err != nil {
		return r.err
	}
	for _, n := range w.nodes {
		for _, x := range n.Events {
			if x.Kind == core.EventForked && x.Lossy {
				return fmt.Errorf("%v reported a lossless fork as lossy", n)
			}
		}
	}
	return r.checkExactlyOnce(false)
}

// Two voters and an observer run on one host, and the voting follower is killed. The leader and the observer continue
// within a second.
func TestLeaderContinuesWithObserver(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	w := New(1, Network{Delay: time.Millisecond})
	w.OneHost = true
	r := &splitRun{w: w, n: 3, logs: make(map[core.HistoryID]map[core.Index]string)}
	for i, pref := range []core.Preference{core.Normal, core.Normal, core.Observer} {
		w.Start(i, pref, 1)
	}
	if !w.Until(40*time.Second, func() bool { return w.Converged() && w.nodes[0].Status.Voters == 2 }) {
		t.Fatalf("the group did not form: %v", r.describe())
	}
	w.Run(5 * time.Second)
	for _, n := range w.nodes[:2] {
		if n.Status.Role != core.RoleLeader {
			w.Crash(n, false)
		}
	}
	if !r.awaitSurvivorsOnline(time.Second) {
		t.Errorf("the survivors are not online within a second: %v", r.describe())
	}
}
