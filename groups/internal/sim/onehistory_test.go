package sim

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/status"
)

// runApart is like runSplitBrain without a merge policy. Nobody orders a merge until the partitions have ended.
func runApart(t *testing.T, seed uint64) (*splitRun, error) {
	r := newSplitRun(t, seed, nil)
	w := r.w
	w.NamesMergePolicy = false
	if w.Rng.IntN(2) == 0 {
		w.Tune = compactEagerly
	}
	durable := w.Rng.IntN(2) == 0
	r.partition()
	for i := range r.n {
		if durable {
			w.Disks[i] = w.newDisk()
		}
		w.Start(i, core.Normal, 1)
	}
	w.Run(time.Duration(w.Rng.IntN(8000)) * time.Millisecond) // some histories meet before or during their first write
	r.start()
	for range 1 + w.Rng.IntN(4) {
		w.Run(time.Duration(w.Rng.IntN(4000)) * time.Millisecond)
		w.Heal()
		w.Run(time.Duration(w.Rng.IntN(4000)) * time.Millisecond)
		r.partition()
	}
	w.Heal()
	w.Run(40 * time.Second)
	serving := make(map[core.HistoryID]bool)
	for _, n := range w.nodes {
		if n.Status.Online {
			serving[n.Status.HistoryID] = true
		}
	}
	if len(serving) != 1 {
		return r, fmt.Errorf("%d histories serve calls: %v", len(serving), r.describe())
	}
	for _, o := range r.history {
		kept := func(n *Node) bool {
			return slices.ContainsFunc(n.Log, func(e Entry) bool { return e.Cmd == o.Call && e.Index == o.Index })
		}
		if o.OK && o.Call != "" && !slices.ContainsFunc(w.nodes, kept) {
			return r, fmt.Errorf("%q was acknowledged in %x, and has moved or is lost without an order", o.Call, o.HistoryID[:4])
		}
	}
	r.resolveConflicts()
	r.stopped = true
	if !w.Until(120*time.Second, func() bool { return r.err != nil || r.converged() }) {
		return r, fmt.Errorf("the histories did not merge: %v", r.describe())
	}
	for _, e := range w.nodes[0].Log {
		replayed := func(o *Op) bool { return o.OK && o.Call == e.Cmd && o.HistoryID != w.nodes[0].Status.HistoryID }
		if slices.ContainsFunc(r.history, replayed) {
			return r, fmt.Errorf("%q was replayed in the history that the operator has kept", e.Cmd)
		}
	}
	return r, errors.Join(r.err, r.checkExactlyOnce(false), r.checkDiscarded(), r.linearizable())
}

// Without a merge policy, histories keep their commands until an operator orders a merge, and only one of them serves calls. The
// merge then replays nothing, and hands the other commands to the application.
func TestHistoriesStayApart(t *testing.T) {
	conflicts := 0
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		r, err := runApart(t, seed)
		if *trace {
			t.Log(r.w.Trace())
		}
		if err != nil {
			t.Fatalf("seed %d: %v\nrun again: go test ./groups/internal/sim -run TestHistoriesStayApart -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, seed)
		}
		conflicts += min(len(r.inConflict), 1)
	}
	if manySeeds() && conflicts < *seeds/4 {
		t.Errorf("only %d conflicts in %d seeds", conflicts, *seeds)
	}
}

// newExpecting returns a running group with as many members as it expects, on several hosts.
func newExpecting(t *testing.T, nodes int, durable bool) *fixture {
	f := emptyFixture(t, 1)
	f.SpansHosts = true
	for i := range nodes {
		if durable {
			f.Disks[i] = f.newDisk()
		}
		f.Start(i, core.Normal, nodes)
	}
	f.within(30*time.Second, "a group", func() bool { return f.Converged() && f.nodes[0].Status.Voters == nodes })
	f.add(f.nodes[0], time.Second)
	return f
}

// staysOffline checks that a member stays offline with a code for half a minute.
func (f *fixture) staysOffline(n *Node, code status.Code) {
	f.t.Helper()
	f.within(30*time.Second, string(code), func() bool { return n.Status != nil && n.Status.Code == code })
	if f.Until(30*time.Second, func() bool { return n.Status.Online }) || n.Status.Code != code {
		f.t.Fatalf("%v is online or has another code than %s: %q", n, code, n.Status.Reason)
	}
}

func (f *fixture) request(n *Node, q *core.Request) (result core.Response) {
	f.t.Helper()
	q.Host = func(a core.Response) { result = a }
	n.do(func() { n.eng.HandleRequest(n.clock(), q) })
	f.within(30*time.Second, "a response", func() bool { return result.Request != nil })
	if result.Failure != "" {
		f.t.Fatal(result.Failure)
	}
	return result
}

// The last of three expected members in memory serves no calls, because the other two could restart as a second history.
func TestOutnumberedHistoryServesNoCalls(t *testing.T) {
	alone := func(t *testing.T) (*fixture, *Node) {
		f := newExpecting(t, 3, false)
		f.leave(f.nodes[1])
		f.add(f.nodes[0], 10*time.Second)
		f.leave(f.nodes[2])
		f.staysOffline(f.nodes[0], status.CodeTooFewMembers)
		return f, f.nodes[0]
	}
	t.Run("a member returns", func(t *testing.T) {
		f, n := alone(t)
		f.Start(1, core.Normal, 3)
		f.add(n, 10*time.Second)
	})
	t.Run("the number is lowered", func(t *testing.T) {
		f, n := alone(t)
		f.request(n, &core.Request{Kind: core.RequestPolicy, Update: core.PolicyUpdate{Parts: core.PartExpect, Policy: core.Policy{Expect: 1}}})
		f.add(n, time.Second)
	})
	t.Run("a member with a lower number takes over", func(t *testing.T) {
		f, n := alone(t)
		f.Tune = func(c *core.Config) { c.OwnNumber = int32(c.Expect) }
		added := f.Start(1, core.Normal, 1)
		f.add(added, 10*time.Second)
		f.leave(n)
		f.add(added, 10*time.Second)
	})
	t.Run("the number was raised after the bootstrap", func(t *testing.T) {
		f := newExpecting(t, 1, false)
		f.Tune = func(c *core.Config) { c.OwnNumber = int32(c.Expect) }
		added := f.Start(1, core.Normal, 3)
		f.add(added, 10*time.Second)
		f.leave(f.nodes[0])
		f.staysOffline(added, status.CodeTooFewMembers)
		f.request(added, &core.Request{Kind: core.RequestPolicy, Update: core.PolicyUpdate{Parts: core.PartExpect, Policy: core.Policy{Expect: 1}}})
		f.add(added, time.Second)
	})
	t.Run("a recovery covers only the members that were lost", func(t *testing.T) {
		f := newExpecting(t, 3, false)
		n := f.nodes[0]
		f.Crash(f.nodes[1], true)
		f.Crash(f.nodes[2], true)
		f.staysOffline(n, status.CodeQuorumLost)
		f.request(n, &core.Request{Kind: core.RequestRecover, Plan: f.request(n, &core.Request{Kind: core.RequestPlan}).Plan})
		f.add(n, 10*time.Second)
		added := f.Start(1, core.Normal, 3)
		f.add(added, 10*time.Second)
		f.leave(added)
		f.staysOffline(n, status.CodeTooFewMembers)
	})
}

// Two of three voters return without their volumes. The third, which lags, waits for them.
func TestEmptyDisksStartNoRecovery(t *testing.T) {
	f := newExpecting(t, 3, true)
	f.Crash(f.nodes[2], false)
	f.add(f.nodes[0], 10*time.Second)
	volumes := []*disk{f.Disks[0], f.Disks[1]}
	for i := range volumes {
		f.Crash(f.nodes[i], false)
		f.Disks[i] = f.newDisk()
		f.Start(i, core.Normal, 3)
	}
	f.staysOffline(f.Start(2, core.Normal, 3), status.CodeQuorumLost)
	for i, d := range volumes {
		f.Crash(f.nodes[i], false)
		f.Disks[i] = d
		f.Start(i, core.Normal, 3)
	}
	f.within(30*time.Second, "the group", f.Converged)
	if sum := f.read(f.nodes[2]); sum != "2" {
		t.Errorf("the sum is %s", sum)
	}
}

// rollBack lets only nodes 0 and 1 store the third and fourth command, and then starts node 2, and node 1 from an image that has the first.
func (f *fixture) rollBack() {
	f.OldCopies = true
	f.Run(time.Second)
	image := *f.Disks[1]
	image.ops, image.synced = slices.Clone(image.ops), len(image.ops)
	f.add(f.nodes[0], time.Second) // the members have just reported the first command, so they must wake up for this one
	f.Run(time.Minute)
	f.Crash(f.nodes[2], false)
	f.add(f.nodes[0], 10*time.Second)
	f.add(f.nodes[0], time.Second) // its sync also covers the commit of the one before
	f.Crash(f.nodes[0], false)
	f.Crash(f.nodes[1], false)
	f.Disks[1] = &image
	f.Start(1, core.Normal, 3)
	f.Start(2, core.Normal, 3)
}

func hasEvent(n *Node, kind core.EventKind) bool {
	return slices.ContainsFunc(n.Events, func(e core.Event) bool { return e.Kind == kind })
}

// An old image and a voter that lags elect no leader, because that voter has seen a later state of the image's store.
func TestOldCopyLosesItsVote(t *testing.T) {
	f := newExpecting(t, 3, true)
	f.rollBack()
	f.staysOffline(f.nodes[2], status.CodeQuorumLost)
	f.Start(0, core.Normal, 3)
	f.within(time.Minute, "the group", f.Converged)
	if sum := f.read(f.nodes[1]); sum != "4" || !hasEvent(f.nodes[1], core.EventOldCopy) {
		t.Errorf("the sum is %s, and the events are %+v", sum, f.nodes[1].Events)
	}
}

// A removed member saves a copy exactly if the history lacks its committed entries, also if the logs have been compacted.
func TestRemovedMemberSavesLastCopy(t *testing.T) {
	for _, c := range []struct{ lost, compacted bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			f := newExpecting(t, 3, true)
			if c.compacted {
				f.Tune = compactEagerly
			}
			if c.lost {
				f.Bugs.Core.TrustOldCopies = true
				for i, n := range f.nodes {
					f.Crash(n, false)
					f.Disks[i].seen = nil
					f.Start(i, core.Normal, 3)
				}
				f.within(30*time.Second, "the group", f.Converged)
				f.rollBack()
			} else {
				f.Run(time.Second)
				for _, n := range f.nodes {
					f.Crash(n, false)
				}
				f.Start(1, core.Normal, 3)
				f.Start(2, core.Normal, 3)
			}
			f.Disks[3] = f.newDisk()
			f.Start(3, core.Normal, 3)
			f.add(f.nodes[2], 30*time.Second)
			for range 20 {
				f.add(f.nodes[2], time.Second)
			}
			f.Run(6 * time.Minute)
			removed := f.Start(0, core.Normal, 3)
			f.within(time.Minute, "the group", f.Converged)
			reportsLoss := func(e core.Event) bool { return e.Kind == core.EventSaveCopy && e.Dropped.Writes > 0 }
			if hasEvent(removed, core.EventSaveCopy) != c.lost || slices.ContainsFunc(removed.Events, reportsLoss) != c.lost {
				t.Errorf("the events of the removed member are %+v", removed.Events)
			}
		})
	}
}

// The wrong side of a partition is recovered, and both sides go on writing. Neither loses its commands without an order.
func TestWritesSinceRecoveryNeedOrder(t *testing.T) {
	f := newExpecting(t, 3, true)
	alone := f.nodes[0]
	f.partition(func(i int) int { return min(i, 1) }, 3)
	f.staysOffline(alone, status.CodeQuorumLost)
	f.request(alone, &core.Request{Kind: core.RequestRecover, Plan: f.request(alone, &core.Request{Kind: core.RequestPlan}).Plan})
	f.add(alone, 10*time.Second)
	f.add(f.nodes[1], 10*time.Second)
	f.Heal()
	f.Run(time.Minute)
	for _, n := range f.nodes {
		if len(n.Status.Conflicts) != 1 || len(n.Log) != 2 || hasEvent(n, core.EventMerged) {
			t.Errorf("%v has %d commands and the conflicts %v", n, len(n.Log), n.Status.Conflicts)
		}
	}
}

// Two old images form a quorum and accept a command. When a peer recognizes them, they save it.
func TestOldCopiesSaveTheirOwnWrites(t *testing.T) {
	f := newExpecting(t, 3, true)
	f.OldCopies = true
	f.Run(time.Second)
	images := []disk{*f.Disks[0], *f.Disks[1]}
	for range 20 {
		f.add(f.nodes[0], time.Second)
	}
	f.Run(time.Minute)
	for _, n := range f.nodes {
		f.Crash(n, false)
	}
	for i := range images {
		images[i].ops, images[i].synced = slices.Clone(images[i].ops), len(images[i].ops)
		f.Disks[i] = &images[i]
		f.Start(i, core.Normal, 3)
	}
	f.add(f.nodes[0], 30*time.Second)
	f.Run(time.Second)
	f.Start(2, core.Normal, 3)
	f.within(time.Minute, "the copies", func() bool {
		return hasEvent(f.nodes[0], core.EventSaveCopy) && hasEvent(f.nodes[1], core.EventSaveCopy)
	})
}

// New hosts have started the group again, and meet the last host with the data before their first write. They wait for its recovery.
func TestEmptyHistoryWaitsForQuorum(t *testing.T) {
	f := newExpecting(t, 3, true)
	f.Run(time.Second)
	f.partition(func(i int) int { return min(i, 1) }, 5)
	for i := 1; i < 3; i++ {
		f.Crash(f.nodes[i], false)
		f.Disks[i+2] = f.newDisk()
		f.Start(i+2, core.Normal, 3)
	}
	old, added := f.nodes[0], f.nodes[3]
	f.within(time.Minute, "a second history", func() bool { return added.Status != nil && added.Status.Online })
	f.Heal()
	f.staysOffline(added, status.CodeHistoryConflict)
	f.request(old, &core.Request{Kind: core.RequestRecover, Plan: f.request(old, &core.Request{Kind: core.RequestPlan}).Plan})
	f.within(time.Minute, "the data", func() bool { return added.Status.Online && len(added.Log) == 1 })
}
