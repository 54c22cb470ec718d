package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// newest is the application version that all nodes run at the end of a rollout.
const newest = 3

// runRollout runs separate histories of durable members with different application versions, and upgrades the members
// while hosts, disks and the network fail.
func runRollout(t *testing.T, seed uint64) (*splitRun, error) {
	r := newSplitRun(t, seed, func(c *core.Config) {
		if seed%3 > 0 {
			compactEagerly(c)
		}
		if seed%4 == 0 {
			c.AvailabilityFirst = 3 * time.Second
		}
	})
	w := r.w
	w.LeaseError, w.Adaptive = core.MinLeaseError, seed%2 == 1
	version := func() string { return fmt.Sprint(1 + w.Rng.IntN(newest)) }
	r.partition()
	for i := range r.n {
		w.Disks[i] = w.newDisk()
		w.Program = version()
		w.Start(i, core.Normal, 1)
	}
	r.start()
	if w.Rng.IntN(2) == 0 {
		w.Net.Loss, w.Net.Duplicate = float64(w.Rng.IntN(10))/100, float64(w.Rng.IntN(5))/100
	}
	w.After(3*time.Second, r.injectFaults)
	restart := func(i int, program string) {
		w.Crash(w.nodes[i], false)
		r.past = append(r.past, w.nodes[i])
		w.Program = program
		w.Start(i, core.Normal, 1)
	}
	w.Run(time.Duration(4+w.Rng.IntN(8)) * time.Second)
	for range 1 + w.Rng.IntN(4) {
		w.Heal()
		w.Run(time.Duration(200+w.Rng.IntN(4000)) * time.Millisecond)
		r.partition()
		w.Run(time.Duration(500+w.Rng.IntN(10000)) * time.Millisecond)
		if i := w.Rng.IntN(r.n); w.Rng.IntN(2) == 0 {
			restart(i, max(w.nodes[i].program, version()))
		}
	}
	w.Heal()
	for i, n := range w.nodes {
		if n.program != fmt.Sprint(newest) {
			restart(i, fmt.Sprint(newest))
			w.Run(time.Duration(w.Rng.IntN(4000)) * time.Millisecond)
		}
	}
	r.resolveConflicts()
	w.Run(5 * time.Second)
	r.stopped = true
	w.Net.Loss, w.Net.Duplicate = 0, 0
	for _, n := range w.nodes {
		n.ApplyDelay = 0
		n.resume()
	}
	if !w.Until(180*time.Second, func() bool { return r.err != nil || r.converged() }) {
		return r, fmt.Errorf("the histories did not merge: %v", r.describe())
	}
	if r.err != nil {
		return r, r.err
	}
	if err := r.checkExactlyOnce(false); err != nil {
		return r, err
	}
	return r, r.linearizable()
}

// injectFaults repeatedly disturbs a random node, its disk, its connections or the leadership.
func (r *splitRun) injectFaults() {
	w := r.w
	if r.stopped {
		return
	}
	n, other := w.nodes[w.Rng.IntN(r.n)], w.nodes[w.Rng.IntN(r.n)]
	switch d := time.Duration(w.Rng.IntN(3000)) * time.Millisecond; w.Rng.IntN(8) {
	case 0:
		n.Pause(d)
	case 1:
		n.Suspend(d)
	case 2:
		n.Lag(d)
	case 3:
		n.ApplyDelay = d / 8
	case 4:
		w.HangDisk(n.Index, 2*d)
	case 5:
		if n != other {
			w.breakBond(n, other, w.Rng.IntN(2) == 0)
		}
	default:
		q := &core.Request{Kind: core.RequestTransfer, Peer: other.Peer, Host: func(core.Response) {}}
		n.do(func() { n.eng.HandleRequest(n.clock(), q) })
	}
	w.After(time.Duration(w.Rng.IntN(4000))*time.Millisecond, r.injectFaults)
}

// TestRollouts upgrades members while their histories fork and merge. In the end there is one history, and every
// acknowledged command is in it exactly once or was passed to the application.
func TestRollouts(t *testing.T) {
	done := 0
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		r, err := runRollout(t, seed)
		for _, o := range r.history {
			if o.OK {
				done++
			}
		}
		if *trace {
			t.Log("\n" + strings.Join(r.w.Trace(), "\n"))
		}
		if err != nil {
			t.Fatalf("seed %d: %v\nrun again: go test ./groups/internal/sim -run TestRollouts -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, seed)
		}
	}
	t.Logf("%d seeds: %d operations", *seeds, done)
}

// untypedRun has two durable histories whose logs contain untyped commands, as earlier releases wrote them.
type untypedRun struct{ *splitRun }

func newUntypedRun(t *testing.T, seed uint64) untypedRun {
	r := untypedRun{newSplitRun(t, seed, func(c *core.Config) {
		c.Snapshots, c.ChunkBytes, c.KeepEntries, c.MaxLogEntries, c.MaxLogBytes = true, 1<<10, 5, 1000, 1<<10
	})}
	r.n = 2
	r.w.partition(func(i int) int { return i }, r.n)
	for i := range r.n {
		r.w.Disks[i] = r.w.newDisk()
		r.w.Start(i, core.Normal, 1)
	}
	r.w.Run(10 * time.Second)
	r.call(0)
	r.call(1)
	r.call(1)
	return r
}

func (r untypedRun) call(i int) {
	r.seq++
	o := &Op{ID: r.seq, Register: "x", Call: fmt.Sprintf("%d:w x %d", r.seq, r.seq)}
	r.history = append(r.history, o)
	r.w.Submit(r.w.nodes[i], o, nil)
	r.w.Run(time.Second)
}

// restart restarts all nodes with an application version that declares its command type.
func (r untypedRun) restart() {
	for i, n := range r.w.nodes {
		r.w.Crash(n, false)
		r.past = append(r.past, n)
		r.w.Program = "1"
		r.w.Start(i, core.Normal, 1)
	}
}

// merge checks that the histories merge and keep all commands.
func (r untypedRun) merge(t *testing.T) {
	t.Helper()
	if !r.w.Until(60*time.Second, r.converged) {
		t.Fatalf("the histories did not merge: %v", r.describe())
	}
	if err := r.checkExactlyOnce(false); err != nil {
		t.Error(err)
	}
}

// Untyped commands are merged as untyped commands, even by a member that started from a later snapshot.
func TestMergeOfUntypedCommands(t *testing.T) {
	r := newUntypedRun(t, 1)
	r.restart()
	r.w.Run(10 * time.Second)
	for n := 0; len(r.w.Disks[0].snapshots) == 0; n++ {
		if n == 100 {
			t.Fatal("no snapshot")
		}
		r.call(0)
		r.call(1)
	}
	r.restart()
	r.w.Heal()
	r.merge(t)
}

// Untyped commands are also merged if the histories meet before their logs record a type.
func TestMergeRightAfterUpgrade(t *testing.T) {
	for seed := range sample(10) {
		r := newUntypedRun(t, seed)
		r.w.Heal()
		r.restart()
		r.merge(t)
	}
}
