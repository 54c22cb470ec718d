package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

const (
	podRemoval = 10 * time.Second // DurableRemoval of the pods
	maxPods    = 6
)

// orchestrator restarts, replaces and adds durable members without regard for partitions. Unlike the nodes that a
// Scenario adds, its pods all expect the same number of members, so that empty pods could bootstrap a history.
type orchestrator struct {
	*Scenario
	audit    *auditor
	expect   int
	reckless bool // disks are lost even if the quorum needs them
	pods     []*pod
	latest   *core.Status            // the status with the latest membership
	stored   map[core.MemberID]*disk // the disk of each member

	checkedLiveness bool
}

// pod is a place for a node. A pod that gets a new key continues under a new node index.
type pod struct {
	node *Node
	side int // its side of the partition
}

// runOrchestrator runs one seed of TestOrchestrator.
func runOrchestrator(t *testing.T, seed uint64, injected core.InjectedBugs) (*orchestrator, error) {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{Delay: time.Millisecond, Jitter: 10 * time.Millisecond})
	w.Bugs.Core = injected
	if *trace {
		w.EnableTrace()
	}
	o := &orchestrator{
		Scenario: &Scenario{Seed: seed, World: w, Disks: AllDisks, checker: newChecker(), registers: []string{"x"}},
		audit:    newAuditor(w), expect: 3 + 2*(w.Rng.IntN(4)/3), reckless: w.Rng.IntN(3) == 0,
		stored: make(map[core.MemberID]*disk),
	}
	w.OnStatus = o.onStatus
	o.tune()
	limits := w.Tune
	w.Tune = func(c *core.Config) {
		limits(c)
		c.DurableRemoval = podRemoval
	}
	err := o.run()
	return o, errors.Join(append(o.audit.found, o.checker.err, err)...)
}

func (o *orchestrator) run() error {
	w := o.World
	for range o.expect {
		o.add(0)
	}
	if !w.Until(40*time.Second, w.Converged) {
		return fmt.Errorf("the group did not form: %v", o.describe())
	}
	o.client(0)
	o.client(1)
	o.watch()
	for end := w.now + 2*time.Minute; w.now < end; {
		w.Run(o.upTo(podRemoval))
		o.act()
		for _, n := range o.running() {
			o.audit.checkSnapshots(n)
		}
	}
	o.stopped = true
	w.Heal()
	for _, p := range o.pods {
		o.restart(p.node)
	}
	recovered := w.Until(time.Minute, o.settled)
	o.checker.compareLogs(w.nodes)
	switch {
	case o.bootstraps() > 1: // a quorum of pods never saw the first history, and only an operator can merge the two
		return nil
	case !recovered && !o.quorumSurvived():
		return nil
	case !recovered:
		return fmt.Errorf("the group did not recover: %v", o.describe())
	case slices.ContainsFunc(o.pods[0].node.Status.Ancestry.Parents, func(p wire.Parent) bool { return p.Lossy }):
		return nil
	}
	o.checkedLiveness = true
	return checkOutcomes(o.History, o.running())
}

// upTo returns a random duration below limit.
func (o *orchestrator) upTo(limit time.Duration) time.Duration {
	return time.Duration(o.World.Rng.Int64N(int64(limit)))
}

// act performs one random action.
func (o *orchestrator) act() {
	w := o.World
	victims := w.Rng.Perm(len(o.pods))[:1+w.Rng.IntN(2)]
	switch w.Rng.IntN(8) {
	case 0, 1: // restart pods with their disks, often after the removal timeout
		for _, i := range victims {
			if n := o.pods[i].node; n.Alive {
				o.crash(n)
				w.After(o.upTo(3*podRemoval), func() { o.restart(n) })
			}
		}
	case 2, 3:
		for _, i := range victims {
			o.replace(o.pods[i])
		}
	case 4:
		for _, i := range victims[:min(len(victims), maxPods-len(o.pods))] {
			o.add(o.pods[i].side)
		}
	case 5: // cut off some pods
		w.Heal()
		for i, p := range o.pods {
			p.side = 0
			if slices.Contains(victims, i) {
				p.side = 1
			}
		}
		for _, p := range o.pods {
			o.cutOff(p)
		}
	default:
		w.Heal()
		for _, p := range o.pods {
			p.side = 0
		}
	}
}

func (o *orchestrator) add(side int) {
	p := &pod{side: side}
	o.pods = append(o.pods, p)
	o.startEmpty(p, len(o.World.nodes))
}

// replace gives a running pod an empty disk, and usually a new key.
func (o *orchestrator) replace(p *pod) {
	w, n := o.World, p.node
	if !n.Alive || !o.reckless && !o.mayCrash(n) {
		return
	}
	o.crash(n)
	n.wipe()
	index := len(w.nodes)
	if w.Rng.IntN(4) == 0 {
		index = n.Index
	}
	o.startEmpty(p, index)
}

// startEmpty starts a pod with an empty disk.
func (o *orchestrator) startEmpty(p *pod, index int) {
	o.assignDisk(index)
	p.node = o.World.Start(index, core.Normal, o.expect)
	o.cutOff(p)
}

func (o *orchestrator) crash(n *Node) {
	o.audit.onCrash(n)
	o.World.Crash(n, o.World.Rng.IntN(3) == 0)
}

// restart restarts a crashed node with its disk, unless its pod has already been restarted.
func (o *orchestrator) restart(n *Node) {
	for _, p := range o.pods {
		if p.node == n && !n.Alive {
			p.node = o.World.Start(n.Index, core.Normal, o.expect)
		}
	}
}

// cutOff blocks the links between a pod and the other side of the partition.
func (o *orchestrator) cutOff(p *pod) {
	for _, q := range o.pods {
		if q.side != p.side {
			o.World.Block(p.node.Index, q.node.Index)
			o.World.Block(q.node.Index, p.node.Index)
		}
	}
}

func (o *orchestrator) onStatus(n *Node) {
	o.checker.checkStatus(n)
	o.audit.onStatus(n)
	st := n.Status
	if st == nil || st.HistoryID.IsZero() {
		return
	}
	o.stored[st.Member] = n.disk
	if l := o.latest; l == nil || len(st.Ancestry.Parents) > len(l.Ancestry.Parents) || st.HistoryID == l.HistoryID && st.RaftIndex > l.RaftIndex {
		o.latest = st
	}
}

func (o *orchestrator) running() (out []*Node) {
	for _, p := range o.pods {
		if p.node.Alive {
			out = append(out, p.node)
		}
	}
	return out
}

// settled reports whether the pods are the only members of one history, and have completed and applied all operations.
func (o *orchestrator) settled() bool {
	first := o.pods[0].node
	for _, p := range o.pods {
		st := p.node.Status
		if st == nil || !st.Online || st.HistoryID != first.Status.HistoryID || len(st.Members) != len(o.pods) || len(p.node.Log) != len(first.Log) {
			return false
		}
	}
	// A feed completes when it is appended, so it needs time to commit.
	return !slices.ContainsFunc(o.History, func(op *Op) bool { return !op.Done || op.Acked && o.World.Now()-op.End < 5*time.Second })
}

// bootstraps returns the number of histories that were bootstrapped.
func (o *orchestrator) bootstraps() (n int) {
	for history, root := range o.audit.roots {
		if history == root {
			n++
		}
	}
	return n
}

// quorumSurvived reports whether the pods still have the disks of a quorum of the latest voters.
func (o *orchestrator) quorumSurvived() bool {
	survivors := 0
	for _, m := range o.latest.Members {
		if m.Voter && slices.ContainsFunc(o.pods, func(p *pod) bool { return p.node.disk == o.stored[m.ID] }) {
			survivors++
		}
	}
	return survivors > o.latest.Voters/2
}

// TestOrchestrator restarts, replaces and adds durable members, during partitions and past the removal timeout. No member
// that has seen a history may vote in a bootstrap, and no member may erase its data before it is readmitted. Once the
// faults stop, the group must recover with all acknowledged commands if the disks of a quorum have survived.
func TestOrchestrator(t *testing.T) {
	failures, recovered, readmissions := 0, 0, 0
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		o, err := runOrchestrator(t, seed, core.InjectedBugs{})
		if *trace {
			t.Log("\n" + strings.Join(o.World.Trace(), "\n"))
		}
		if err != nil {
			t.Errorf("seed %d: %v\nrun again: go test ./groups/internal/sim -run 'TestOrchestrator$' -sim.first=%d -sim.seeds=1 -sim.trace -v",
				seed, err, seed)
			failures++
			if failures == 5 {
				t.Fatal("too many failures")
			}
		}
		if o.checkedLiveness {
			recovered++
		}
		readmissions += o.audit.readmissions
	}
	t.Logf("%d seeds: %d groups recovered, %d members were readmitted", *seeds, recovered, readmissions)
	if manySeeds() && (recovered < *seeds/3 || readmissions < *seeds/4) {
		t.Error("too few groups recovered, or too few members were readmitted")
	}
}

// TestOrchestratorBugsAreCaught checks that each check of the auditor detects its bug.
func TestOrchestratorBugsAreCaught(t *testing.T) {
	injectsBugs(t)
	for _, b := range []struct {
		name string
		bugs core.InjectedBugs
		want error
	}{
		{"an unjoined member forgets a history", core.InjectedBugs{ForgetHistories: true}, errSecondHistory},
		{"a removed member erases its log", core.InjectedBugs{EraseWhenRemoved: true}, errErased},
	} {
		t.Run(b.name, func(t *testing.T) {
			for seed := uint64(1); seed <= 100; seed++ {
				if _, err := runOrchestrator(t, seed, b.bugs); errors.Is(err, b.want) {
					t.Logf("seed %d: %.200v", seed, err)
					return
				}
			}
			t.Fatal("not detected in 100 seeds")
		})
	}
}
