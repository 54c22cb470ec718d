package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

var (
	errUndone      = errors.New("a merge has undone a command of the history that must win")
	errStaleServed = errors.New("a replaced history has served a member that could reach the winner")
)

// outage is what the hosts that an operator gives up have done.
type outage int

const (
	failedIdle    outage = iota // they failed without further commands
	failedAhead                 // they acknowledged commands that the survivors lack, and then failed
	neverFailed                 // they kept their quorum and went on serving
	outageVariety = iota
)

// recoveryRun loses the quorum of a group once or twice, recovers the survivors, and brings the lost hosts back. Each command
// is conditional on the one before it, so it has no effect if a merge applies it again.
type recoveryRun struct {
	*splitRun
	expect           int
	durable, compact bool
	released         func(node int) bool // whether a node runs a release in which a recovery does not prevail

	sides   []int   // side of the partition, by node index
	serving []int   // the nodes of the latest recovered history
	lost    [][]int // the nodes that each outage has cut off
	idle    bool    // the clients pause

	winner        core.HistoryID // the history whose commands must stay
	wrong         bool           // the operator has recovered the wrong side, so the winner is the other side
	forkCompacted bool           // the log of that recovery was compacted past the point of divergence
	healedAt      time.Duration
	vetoEnd       time.Duration // merges are postponed until then, as in a collection that is created at run time
}

// runRecoveries runs one seed of TestOrchestratorWithRecoveries. With undo, all nodes have Bugs.UndoRecoveries.
func runRecoveries(t *testing.T, seed uint64, undo bool) (*recoveryRun, error) {
	r := &recoveryRun{splitRun: newSplitRun(t, seed, nil)}
	w := r.w
	r.n = 0
	r.expect, r.durable, r.compact = 3+2*(w.Rng.IntN(4)/3), w.Rng.IntN(2) == 0, w.Rng.IntN(2) == 0
	mixed, versions := w.Rng.IntN(6) == 0 && !undo, w.Rng.Uint64()
	r.released = func(node int) bool { return undo || (mixed && versions>>node&1 != 0) }
	w.NamesMergePolicy, r.recovered = mixed || undo || seed%2 == 1, true
	w.Tune = func(c *core.Config) {
		if r.compact {
			compactEagerly(c)
		}
		c.MayMerge = func() bool { return w.now >= r.vetoEnd }
		c.Bugs.UndoRecoveries = r.released(int(c.Self[0]) - 1)
	}
	if err := r.run(); err != nil {
		return r, err
	}
	err := errors.Join(r.err, r.checkExactlyOnce(!r.durable), r.checkReports(), r.checkDiscarded())
	if mixed { // the histories must merge, but either may win
		return r, err
	}
	return r, errors.Join(err, r.checkWinner())
}

func (r *recoveryRun) run() error {
	w := r.w
	w.OnApply, w.OnSnapshotLoad = r.onApply, r.onSnapshotLoad
	w.OnStatus = func(n *Node) {
		if st := n.Status; r.wrong && st != nil && len(st.Ancestry.Parents) > 0 && st.Ancestry.Parents[0].HistoryID == r.winner {
			first, _ := n.log.FirstIndex() // a log in memory does not fail
			r.forkCompacted = r.forkCompacted || first-1 > st.Ancestry.Parents[0].Raft
		}
	}
	w.After(0, func() { r.client(0) })
	w.After(0, func() { r.client(1) })
	for last := false; !last; {
		last = len(r.lost) == 1 || w.Rng.IntN(3) > 0
		if err := r.replenish(); err != nil {
			return err
		}
		kind := outage(w.Rng.IntN(outageVariety))
		if kind == neverFailed && !last {
			kind = failedAhead
		}
		r.loseQuorum(kind)
		if err := r.recoverSurvivors(kind); err != nil {
			return err
		}
	}
	if err := r.bringBack(); err != nil {
		return err
	}
	r.resolveConflicts()
	w.Run(10 * time.Second)
	r.stopped = true
	for range 2 { // some entries are committed only by later entries
		if !w.Until(3*time.Minute, func() bool { return r.err != nil || r.converged() }) {
			return fmt.Errorf("the histories did not merge: %v", r.describe())
		}
		w.Run(3 * time.Second)
	}
	return nil
}

// client writes through random nodes. A write succeeds if its node was current.
func (r *recoveryRun) client(c int) {
	if r.stopped {
		return
	}
	w := r.w
	w.After(r.between(100*time.Millisecond, 500*time.Millisecond), func() { r.client(c) })
	n := w.nodes[w.Rng.IntN(len(w.nodes))]
	if r.idle || !n.Alive {
		return
	}
	o := &Op{Client: c, Register: "x"}
	if w.Rng.IntN(4) == 0 {
		w.Read(n, o, nil)
	} else {
		r.seq++
		o.ID, o.Call = r.seq, fmt.Sprintf("%d:s x %s,%d", r.seq, n.State["x"], r.seq)
		w.Submit(n, o, nil)
	}
	r.history = append(r.history, o)
	w.AbandonOnCrash(o)
}

func (r *recoveryRun) between(low, high time.Duration) time.Duration {
	return low + time.Duration(r.w.Rng.Int64N(int64(high-low)))
}

// replenish adds empty hosts to the serving history until it has the expected number of voters.
func (r *recoveryRun) replenish() error {
	for len(r.serving) < r.expect {
		if r.durable {
			r.w.Disks[r.n] = r.w.newDisk()
		}
		r.serving, r.sides = append(r.serving, r.n), append(r.sides, 0)
		r.w.Start(r.n, core.Normal, r.expect)
		r.n++
	}
	r.separate()
	if !r.w.Until(time.Minute, func() bool { return r.allOnline(r.serving, r.expect) }) {
		return fmt.Errorf("the group did not get its voters: %v", r.describe())
	}
	r.w.Run(r.between(time.Second, 8*time.Second))
	return nil
}

// allOnline reports whether the nodes are online in one history with at least the given number of voters.
func (r *recoveryRun) allOnline(nodes []int, voters int) bool {
	return !slices.ContainsFunc(nodes, func(i int) bool {
		st := r.w.nodes[i].Status
		return st == nil || !st.Online || st.Voters < voters || st.HistoryID != r.w.nodes[nodes[0]].Status.HistoryID
	})
}

// separate cuts the links between the sides.
func (r *recoveryRun) separate() { r.w.partition(func(i int) int { return r.sides[i] }, r.n) }

// loseQuorum cuts a majority off from the other serving nodes.
func (r *recoveryRun) loseQuorum(kind outage) {
	w := r.w
	w.Rng.Shuffle(len(r.serving), func(i, j int) { r.serving[i], r.serving[j] = r.serving[j], r.serving[i] })
	survivors := 1 + w.Rng.IntN(r.expect/2)
	lost := slices.Clone(r.serving[survivors:])
	r.serving, r.lost = r.serving[:survivors], append(r.lost, lost)
	r.idle = kind == failedIdle
	if r.idle {
		w.Run(3 * time.Second)
	}
	for _, i := range lost {
		r.sides[i] = len(r.lost)
	}
	if kind == neverFailed && len(lost) > r.expect/2+1 { // one member misses the time of the recovery, and may lead later
		r.sides[lost[0]] = -1 - lost[0]
	}
	r.separate()
	if kind == failedAhead {
		w.Run(r.between(0, 8*time.Second))
	}
	if kind != neverFailed {
		powerOff := w.Rng.IntN(2) == 0 // or their network fails
		for _, i := range lost {
			r.sides[i] = -1 - i
			if powerOff {
				w.Crash(w.nodes[i], true)
			}
		}
		r.separate()
	}
	r.idle = false
	w.Run(r.between(8*time.Second, 30*time.Second))
}

// recoverSurvivors recovers the serving nodes, and lets them serve.
func (r *recoveryRun) recoverSurvivors(kind outage) error {
	w := r.w
	n := w.nodes[r.serving[0]]
	replaced := n.Status.HistoryID
	if r.durable && len(r.serving) == 1 && w.Rng.IntN(2) == 0 {
		w.Crash(n, false)
		if _, err := r.forceRecovery(n); err != nil {
			return err
		}
		r.restart(n.Index)
	} else {
		r.request(n, &core.Request{Kind: core.RequestPlan}, func(a core.Response) {
			r.request(n, &core.Request{Kind: core.RequestRecover, Plan: a.Plan}, func(core.Response) {})
		})
	}
	if !w.Until(time.Minute, func() bool { return r.allOnline(r.serving, 1) }) {
		return fmt.Errorf("the recovery failed: %v", r.describe())
	}
	r.winner, r.wrong = w.nodes[r.serving[0]].Status.HistoryID, kind == neverFailed
	if r.wrong {
		r.winner = replaced
	}
	w.Run(r.between(5*time.Second, 20*time.Second))
	if absent := r.lost[len(r.lost)-1][0]; r.wrong && r.sides[absent] < 0 {
		r.sides[absent] = len(r.lost)
		w.Heal()
		r.separate()
		w.Run(10 * time.Second)
		r.request(w.nodes[absent], &core.Request{Kind: core.RequestTransfer, Peer: w.nodes[absent].Peer}, func(core.Response) {})
		w.Run(5 * time.Second)
	}
	if r.durable && w.Rng.IntN(3) == 0 { // the hosts of the winner restart, but only a recovered history may lose its quorum
		hosts := r.serving
		if r.wrong {
			hosts = r.lost[len(r.lost)-1]
		}
		for _, i := range hosts {
			w.Crash(w.nodes[i], false)
			r.restart(i)
			w.Run(10 * time.Second)
		}
	}
	return nil
}

func (r *recoveryRun) request(n *Node, q *core.Request, then func(core.Response)) {
	q.Host = func(a core.Response) { r.w.After(0, func() { then(a) }) }
	n.do(func() { n.eng.HandleRequest(n.clock(), q) })
}

// restart starts a crashed node.
func (r *recoveryRun) restart(i int) {
	if n := r.w.nodes[i]; !n.Alive {
		r.past = append(r.past, n)
		r.w.Start(i, core.Normal, r.expect)
	}
}

// bringBack returns the lost hosts. They often reach each other some seconds before they reach the survivors, and the operator
// may recover one of them too.
func (r *recoveryRun) bringBack() error {
	w := r.w
	if n := w.nodes[r.lost[0][0]]; r.durable && !n.Alive && !r.wrong && w.Rng.IntN(4) == 0 {
		w.Run(5 * time.Second)
		if _, err := r.forceRecovery(n); err != nil {
			return err
		}
	}
	together := w.Rng.IntN(2) == 0 && !r.wrong
	for side, lost := range r.lost {
		for _, i := range lost {
			r.sides[i] = side + 1
			if together {
				r.sides[i] = 1
			}
			r.restart(i)
		}
	}
	if w.Rng.IntN(3) > 0 {
		w.Heal()
		r.separate()
		w.Run(r.between(time.Second, 20*time.Second))
	}
	w.Heal()
	r.healedAt = w.now
	if w.Rng.IntN(3) == 0 {
		r.vetoEnd = w.now + 8*time.Second
	}
	return nil
}

// checkWinner checks each acknowledged operation. The final log must give the winner's commands the indices and the results that
// their callers have received, and no other history may have served a call after its members reached the winner.
func (r *recoveryRun) checkWinner() error {
	final := r.w.nodes[0]
	if r.forkCompacted && final.Status.HistoryID != r.winner && !r.lostCommandsOf(r.winner) {
		return nil // only the recovered history was compacted, so only the other could repropose its commands
	}
	results, state := make(map[core.Index]string), StateMachine{}
	for _, e := range final.Log {
		results[e.Index] = e.Cmd + " " + state.Apply(e.Cmd)
	}
	const greeting = 2 * time.Second // for the bonds, an election and two rounds of hellos
	for _, o := range r.history {
		switch {
		case !o.OK:
		case o.HistoryID == r.winner && o.Call != "" && results[o.Index] != o.Call+" "+o.Result:
			return fmt.Errorf("%w: %v returned %q at index %d, where the final log has %q", errUndone, o, o.Result, o.Index, results[o.Index])
		case slices.Contains(r.inConflict, o.HistoryID): // both sides of a conflict keep serving
		case o.HistoryID != r.winner && !r.wrong && o.Start > r.healedAt+greeting:
			return fmt.Errorf("%w: %v at %v in %x", errStaleServed, o, o.Start, o.HistoryID[:4])
		}
	}
	return nil
}

// checkReports checks that a member reports dropped commands exactly if the winner lacks commands of its compacted history.
func (r *recoveryRun) checkReports() error {
	for _, n := range append(r.past, r.w.nodes...) {
		states := n.SurfacedStates
		for _, e := range n.Events {
			if e.Kind != core.EventDivergence || !e.State {
				continue
			}
			missing := slices.ContainsFunc(states[0], func(x Entry) bool { return r.logs[e.Into][x.Index] != x.Cmd })
			reported, exact := e.Commands > e.Handover.Shared, !e.Handover.Overlap
			states = states[1:]
			if missing != reported && (missing || exact) {
				return fmt.Errorf("%v reports %d dropped commands of %x, but missing is %v", n, e.Commands-e.Handover.Shared, e.From[:4], missing)
			}
		}
	}
	return nil
}

// lostCommandsOf reports whether a history was merged without its commands.
func (r *recoveryRun) lostCommandsOf(history wire.HistoryID) bool {
	return slices.ContainsFunc(append(r.past, r.w.nodes...), func(n *Node) bool {
		return slices.ContainsFunc(n.Events, func(e core.Event) bool { return e.Kind == core.EventMerged && e.From == history && e.Lossy })
	})
}

// TestOrchestratorWithRecoveries checks whose work survives when lost hosts return, in memory and on disk, with compacted logs
// and after two recoveries in a row. A recovered history keeps all that it has acknowledged, unless the other side has kept
// its quorum and gone on serving.
func TestOrchestratorWithRecoveries(t *testing.T) {
	failures, wrong, twice := 0, 0, 0
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		r, err := runRecoveries(t, seed, false)
		if *trace {
			t.Log("\n" + strings.Join(r.w.Trace(), "\n"))
		}
		if err != nil {
			t.Errorf("seed %d: %v\nrun again: go test ./groups/internal/sim -run TestOrchestratorWithRecoveries -sim.first=%d -sim.seeds=1 -sim.trace -v",
				seed, err, seed)
			failures++
			if failures == 5 {
				t.Fatal("too many failures")
			}
		}
		if r.wrong {
			wrong++
		}
		twice += len(r.lost) / 2
	}
	t.Logf("%d seeds: %d recoveries of the wrong side, %d second recoveries", *seeds, wrong, twice)
}

// TestUndoneRecoveriesAreCaught checks that the scenario rejects Bugs.UndoRecoveries.
func TestUndoneRecoveriesAreCaught(t *testing.T) {
	injectsBugs(t)
	for seed := uint64(1); seed <= 20; seed++ {
		if _, err := runRecoveries(t, seed, true); errors.Is(err, errUndone) {
			t.Logf("seed %d: %.200v", seed, err)
			return
		}
	}
	t.Fatal("not detected in 20 seeds")
}
