package sim

import (
	"fmt"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// splitRun is a run in which members bootstrap separate histories and keep working through changing partitions. No
// member loses its state, so every acknowledged command must survive.
type splitRun struct {
	w       *World
	n       int
	history []*Op
	past    []*Node // previous incarnations
	logs    map[core.HistoryID]map[core.Index]string
	err     error
	stopped bool
	seq     int

	inConflict []core.HistoryID // the histories whose merge an operator has ordered
	recovered  bool             // an operator has recovered a history
}

func (r *splitRun) client(c int) {
	w := r.w
	if r.stopped {
		return
	}
	n := w.nodes[w.Rng.IntN(len(w.nodes))]
	next := func() {
		w.After(time.Duration(50+w.Rng.IntN(400))*time.Millisecond, func() { r.client(c) })
	}
	o := &Op{Client: c, Register: "x"}
	if w.Rng.IntN(3) == 0 {
		w.Read(n, o, next)
	} else {
		r.seq++
		o.ID, o.Call = r.seq, fmt.Sprintf("%d:w x %d", r.seq, r.seq)
		w.Submit(n, o, next)
	}
	r.history = append(r.history, o)
	w.AbandonOnCrash(o)
	if !o.Done && w.Rng.IntN(4) == 0 { // a caller with a timeout
		w.After(time.Duration(w.Rng.IntN(5000))*time.Millisecond, func() { w.Cancel(o) })
	}
}

// log returns the recorded log of a node's history. The log of a fork starts with the node's entries.
func (r *splitRun) log(n *Node) map[core.Index]string {
	log := r.logs[n.Status.HistoryID]
	if log == nil {
		log = make(map[core.Index]string)
		r.logs[n.Status.HistoryID] = log
		for _, old := range n.Log {
			log[old.Index] = old.Cmd
		}
	}
	return log
}

// onApply records an applied entry and checks that the replicas agree.
func (r *splitRun) onApply(n *Node, e Entry) {
	if n.Status == nil {
		return // the node was reset before it reported a status
	}
	log := r.log(n)
	if have, ok := log[e.Index]; ok && have != e.Cmd && r.err == nil {
		r.err = fmt.Errorf("n%d applied %q at index %d of %x, others %q", n.Index, e.Cmd, e.Index, n.Status.HistoryID[:4], have)
	}
	if e.Index != core.Index(len(n.Log)) && r.err == nil {
		r.err = fmt.Errorf("n%d applied index %d after %d commands", n.Index, e.Index, len(n.Log)-1)
	}
	log[e.Index] = e.Cmd
}

// onSnapshotLoad records the entries that a node received in a snapshot.
func (r *splitRun) onSnapshotLoad(n *Node) {
	if n.Status == nil {
		return
	}
	log := r.log(n)
	for _, e := range n.Log {
		if have, ok := log[e.Index]; ok && have != e.Cmd && r.err == nil {
			r.err = fmt.Errorf("n%d loads %q at index %d of %x, others have %q", n.Index, e.Cmd, e.Index, n.Status.HistoryID[:4], have)
		}
		log[e.Index] = e.Cmd
	}
}

// converged reports whether all nodes are online in one history with logs of equal length, and all operations have
// completed.
func (r *splitRun) converged() bool {
	for _, n := range r.w.nodes {
		if n.Fatal != nil {
			r.err = fmt.Errorf("n%d failed: %w", n.Index, n.Fatal)
		}
		if n.Status == nil || !n.Status.Online || n.Status.HistoryID != r.w.nodes[0].Status.HistoryID || len(n.Status.Members) != r.n ||
			len(n.Log) != len(r.w.nodes[0].Log) {
			return false
		}
	}
	for _, o := range r.history {
		if !o.Done {
			return false
		}
	}
	return true
}

// checkExactlyOnce checks that the final history contains no call twice, no rejected call, and, unless lossy is set,
// every acknowledged call that was not passed to the application.
func (r *splitRun) checkExactlyOnce(lossy bool) error {
	count := make(map[string]int)
	for _, e := range r.w.nodes[0].Log {
		count[e.Cmd]++
		if count[e.Cmd] > 1 {
			return fmt.Errorf("%q was applied twice", e.Cmd)
		}
	}
	surfaced := r.surfacedCalls()
	for _, o := range r.history {
		if o.Call == "" {
			continue
		}
		switch n := count[o.Call]; {
		case o.OK && n == 0 && !lossy && !surfaced[o.Call]:
			return fmt.Errorf("%q was acknowledged in %x and is lost", o.Call, o.HistoryID[:4])
		case !o.OK && !o.Unknown && n > 0:
			return fmt.Errorf("%q was rejected but applied", o.Call)
		}
	}
	return nil
}

// surfacedCalls returns the calls that merged histories passed to the application.
func (r *splitRun) surfacedCalls() map[string]bool {
	calls := make(map[string]bool)
	for _, n := range append(r.past, r.w.nodes...) {
		for _, x := range n.Events {
			for _, it := range x.Items {
				_, call := wire.CutHead(it.Payload)
				if it.Types == "" {
					call = it.Payload
				}
				calls[string(call)] = true
			}
		}
		for _, log := range n.SurfacedStates {
			for _, e := range log {
				calls[e.Cmd] = true
			}
		}
	}
	return calls
}

// linearizable checks each history separately, with its log as the witness. The order of calls in the log must respect
// real time, and each read must see a state that is consistent with that order.
func (r *splitRun) linearizable() error {
	by := make(map[core.HistoryID][]*Op)
	for _, o := range r.history {
		if o.OK {
			by[o.HistoryID] = append(by[o.HistoryID], o)
		}
	}
	for g, ops := range by {
		log := r.logs[g]
		for _, o := range ops {
			read := o.Call == ""
			low, high := core.Index(0), core.Index(len(log))
			for _, x := range ops {
				if x.Call == "" {
					continue
				}
				if x.End < o.Start {
					low = max(low, x.Index)
				}
				if x.Start > o.End {
					high = min(high, x.Index-1)
				}
			}
			if !read {
				if o.Index <= low || o.Index > high || log[o.Index] != o.Call {
					return fmt.Errorf("%q at index %d of %x should be between %d and %d", o.Call, o.Index, g[:4], low, high)
				}
				continue
			}
			ok := o.Result == "" && low == 0
			for i := max(low, 1); i <= high; i++ {
				ok = ok || strings.HasSuffix(log[i], ":w x "+o.Result)
			}
			if !ok {
				return fmt.Errorf("a read in %x from %v to %v saw %q, which no state between %d and %d has", g[:4], o.Start, o.End, o.Result, low, high)
			}
		}
	}
	return nil
}

// newSplitRun returns a run with two to five nodes, which are not started yet. They name a merge policy.
func newSplitRun(t *testing.T, seed uint64, tune func(*core.Config)) *splitRun {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{Delay: time.Millisecond, Jitter: 10 * time.Millisecond})
	w.Tune, w.NamesMergePolicy = tune, true
	if *trace {
		w.EnableTrace()
	}
	return &splitRun{w: w, n: 2 + w.Rng.IntN(4), logs: make(map[core.HistoryID]map[core.Index]string)}
}

// start installs the checks and starts the clients.
func (r *splitRun) start() {
	r.w.OnApply, r.w.OnSnapshotLoad = r.onApply, r.onSnapshotLoad
	r.w.OnStatus = func(n *Node) {
		if n.Status != nil {
			r.log(n)
		}
	}
	for c := range 1 + r.w.Rng.IntN(3) {
		r.client(c)
	}
}

func runSplitBrain(t *testing.T, seed uint64, tune func(*core.Config)) (*splitRun, error) {
	r := newSplitRun(t, seed, tune)
	w := r.w
	w.drawSlowLinks(r.n)
	parts := 1 + w.Rng.IntN(r.n)
	part := func() func(int) int {
		of := make([]int, r.n)
		for i := range of {
			of[i] = w.Rng.IntN(parts)
		}
		return func(i int) int { return of[i] }
	}
	w.partition(part(), r.n)
	for i := range r.n {
		pref := core.Normal
		if i > 0 && w.Rng.IntN(6) == 0 {
			pref = core.Reluctant
		}
		w.Start(i, pref, 1)
	}
	r.start()
	if w.Rng.IntN(2) == 0 {
		w.Net.Loss, w.Net.Duplicate = float64(w.Rng.IntN(10))/100, float64(w.Rng.IntN(5))/100
	}
	w.Run(time.Duration(4+w.Rng.IntN(8)) * time.Second)
	for range 1 + w.Rng.IntN(4) {
		w.Heal()
		w.Run(time.Duration(200+w.Rng.IntN(4000)) * time.Millisecond)
		w.partition(part(), r.n)
		w.Run(time.Duration(500+w.Rng.IntN(15000)) * time.Millisecond)
	}
	w.Heal()
	w.Net.Loss, w.Net.Duplicate = 0, 0
	if w.Rng.IntN(2) == 0 {
		w.Run(5 * time.Second)
	}
	r.stopped = true
	if !w.Until(120*time.Second, func() bool { return r.err != nil || r.converged() }) {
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

func (r *splitRun) describe() []string {
	s := Scenario{World: r.w, History: r.history}
	out := s.describe()
	for _, n := range r.w.nodes {
		if n.Status != nil {
			out = append(out, fmt.Sprintf("n%d in %x applied %d note %q", n.Index, n.Status.HistoryID[:4], len(n.Log), n.Status.Notes.String()))
		}
	}
	return out
}

// TestAvailability is like TestSplitBrain, but the groups prefer availability. Both sides of a partition accept
// commands, and all commands are in the final history.
func TestAvailability(t *testing.T) {
	forks, done := 0, 0
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		r, err := runSplitBrain(t, seed, func(c *core.Config) { c.AvailabilityFirst = 3 * time.Second })
		for _, x := range r.w.nodes {
			for _, ev := range x.Events {
				if ev.Kind == core.EventForked {
					forks++
				}
			}
		}
		for _, o := range r.history {
			if o.OK {
				done++
			}
		}
		if *trace {
			t.Log("\n" + strings.Join(r.w.Trace(), "\n"))
		}
		if err != nil {
			t.Fatalf("seed %d: %v\nrun again: go test ./groups/internal/sim -run TestAvailability -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, seed)
		}
	}
	t.Logf("%d seeds: %d operations, %d forks", *seeds, done, forks)
	if stableTotals() && forks < *seeds/4 {
		t.Errorf("only %d forks", forks)
	}
}

// TestSplitBrain bootstraps separate histories and partitions them repeatedly under client load. In the end there is
// one history with every acknowledged command exactly once, and each history is linearizable on its own.
func TestSplitBrain(t *testing.T) {
	from, n := *first, *seeds
	merges, done := 0, 0
	for seed := from; seed < from+uint64(n); seed++ {
		r, err := runSplitBrain(t, seed, nil)
		for _, x := range r.w.nodes {
			for _, ev := range x.Events {
				if ev.Kind == core.EventMerged {
					merges++
				}
			}
		}
		for _, o := range r.history {
			if o.OK {
				done++
			}
		}
		if *trace {
			t.Log("\n" + strings.Join(r.w.Trace(), "\n"))
		}
		if err != nil {
			t.Fatalf("seed %d: %v\nrun again: go test ./groups/internal/sim -run TestSplitBrain -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, seed)
		}
	}
	t.Logf("%d seeds: %d operations, members changed history %d times", n, done, merges)
	if manySeeds() && merges < n/2 {
		t.Errorf("only %d merges", merges)
	}
}
