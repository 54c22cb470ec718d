package sim

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// stoppedLog is the log on the disk of a stopped node. It syncs every write immediately.
type stoppedLog struct {
	logstore.Log
	disk *disk
}

func (l stoppedLog) Images() logstore.Images { return durableImages{l.Log.Images()} }

func (l stoppedLog) Submit(b logstore.Batch) (seq uint64, safe bool, err error) {
	l.disk.ops = append(l.disk.ops, func(m logstore.Log) { m.Submit(b) })
	l.disk.synced = len(l.disk.ops)
	_, _, err = l.Log.Submit(b)
	return 0, true, err
}

// forceRecovery recovers the group on a stopped node, like an operator who believes that all other members are lost. It
// reports whether a recovery was needed.
func (r *splitRun) forceRecovery(n *Node) (bool, error) {
	mem, err := logstore.Memory().Open(GroupID, nil)
	if err != nil {
		return false, err
	}
	for _, op := range n.disk.ops {
		op(mem)
	}
	o, err := core.OpenOffline(stoppedLog{mem, n.disk}, n.loadSnapshots(), r.w.Rng.Uint64(), nil)
	if err != nil {
		return false, fmt.Errorf("n%d: %w", n.Index, err)
	}
	if s := o.Status(); s.Plan == nil || !s.Plan.Needed {
		return false, nil
	}
	r.w.tracef("%v is recovered by order", n)
	r.recovered = true
	o.SetWall(n.clocks().Wall)
	if err := o.Fork(); err != nil {
		return false, fmt.Errorf("n%d: %w", n.Index, err)
	}
	return true, nil
}

// recoveryOptions configures runForcedRecovery.
type recoveryOptions struct {
	tune func(*core.Config)
	// rough adds partitions, volatile members that never crash, and possibly an observer.
	rough bool
	// noPolicy keeps the default, with which no merge applies a command again.
	noPolicy bool
}

// runForcedRecovery runs a durable group whose nodes crash and restart, alone or together, while an uninformed operator
// forces recoveries on some of the stopped nodes. recoveries is the number of forced recoveries.
func runForcedRecovery(t *testing.T, seed uint64, x recoveryOptions) (r *splitRun, recoveries int, err error) {
	r = newSplitRun(t, seed, x.tune)
	w := r.w
	w.NamesMergePolicy = !x.noPolicy
	for i := range r.n {
		pref := core.Normal
		if i < 2 || !x.rough || w.Rng.IntN(3) > 0 {
			w.Disks[i] = w.newDisk()
		}
		if i == 3 && x.rough && w.Rng.IntN(2) == 0 {
			pref = core.Observer
		}
		w.Start(i, pref, r.n)
	}
	r.start()
	w.Run(time.Duration(4+w.Rng.IntN(8)) * time.Second)
	for range 2 + w.Rng.IntN(5) {
		for range 1 + w.Rng.IntN(r.n) {
			if n := w.nodes[w.Rng.IntN(r.n)]; n.disk != nil {
				w.Crash(n, w.Rng.IntN(3) == 0)
			}
			w.Run(time.Duration(w.Rng.IntN(3000)) * time.Millisecond)
		}
		if x.rough && w.Rng.IntN(2) == 0 {
			r.partition()
		}
		w.Run(time.Duration(w.Rng.IntN(8000)) * time.Millisecond)
		for _, i := range w.Rng.Perm(r.n) {
			if n := w.nodes[i]; !n.Alive && w.Rng.IntN(2) == 0 {
				if w.Rng.IntN(2) == 0 {
					done, err := r.forceRecovery(n)
					if err != nil {
						return r, recoveries, err
					}
					if done {
						recoveries++
					}
				}
				r.past = append(r.past, n)
				w.Start(i, core.Normal, r.n)
				w.Run(time.Duration(w.Rng.IntN(6000)) * time.Millisecond)
			}
			if x.rough && w.Rng.IntN(4) == 0 {
				w.Heal()
			}
		}
	}
	w.Heal()
	for i, n := range w.nodes {
		if !n.Alive {
			r.past = append(r.past, n)
			w.Start(i, core.Normal, r.n)
		}
	}
	r.resolveConflicts()
	r.stopped = true
	for range 2 { // some entries are committed only by later entries
		if !w.Until(180*time.Second, func() bool { return r.err != nil || r.converged() }) {
			return r, recoveries, fmt.Errorf("the histories did not merge: %v", r.describe())
		}
		w.Run(3 * time.Second)
	}
	return r, recoveries, errors.Join(r.err, r.checkExactlyOnce(false), r.checkDiscarded(), r.linearizable())
}

// partition splits the nodes into up to three sides and closes the bonds between them.
func (r *splitRun) partition() {
	of := make([]int, r.n)
	for i := range of {
		of[i] = r.w.Rng.IntN(3)
	}
	r.w.partition(func(i int) int { return of[i] }, r.n)
}

// TestForcedRecovery forces recoveries on arbitrary members of durable groups, whether or not they are needed. In the
// end there is one history, and every acknowledged command is in it exactly once or was passed to the application.
func TestForcedRecovery(t *testing.T) {
	for name, x := range map[string]recoveryOptions{
		"whole logs": {}, "compacted logs": {tune: compactEagerly}, "rough": {rough: true}, "rough compacted": {tune: compactEagerly, rough: true},
		"no policy": {rough: true, noPolicy: true}, "no policy compacted": {tune: compactEagerly, rough: true, noPolicy: true},
	} {
		t.Run(name, func(t *testing.T) {
			orders, done, followed := 0, 0, 0
			for seed := *first; seed < *first+uint64(*seeds); seed++ {
				r, ordered, err := runForcedRecovery(t, seed, x)
				orders += ordered
				for _, o := range r.history {
					if o.OK {
						done++
					}
				}
				for _, n := range append(r.past, r.w.nodes...) {
					for _, ev := range n.Events {
						if ev.Kind == core.EventFollowed {
							followed++
						}
					}
				}
				if *trace {
					t.Log("\n" + strings.Join(r.w.Trace(), "\n"))
				}
				if err != nil {
					t.Fatalf("seed %d: %v\nrun again: go test ./groups/internal/sim -run 'TestForcedRecovery/%s' -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, name, seed)
				}
			}
			t.Logf("%d seeds: %d operations, %d forced recoveries, %d members followed one", *seeds, done, orders, followed)
			if manySeeds() && (orders < *seeds || followed == 0) {
				t.Error("too few recoveries were forced or followed")
			}
		})
	}
}

// With this seed, a member in memory forks a compacted history, and meets a recovery before the survivors on disk have joined the
// fork. The merge would drop their writes, so it needs an order.
func TestForkInMemoryKeepsSurvivorsOnDisk(t *testing.T) {
	if _, _, err := runForcedRecovery(t, 2240072692, recoveryOptions{tune: compactEagerly, rough: true}); err != nil {
		t.Fatal(err)
	}
}
