package sim

import (
	"fmt"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// durableTrio returns three voters on disk with adaptive timeouts. Their syncs take the given time from the start.
func durableTrio(t *testing.T, seed uint64, sync time.Duration) *fixture {
	cryptotest.SetGlobalRandom(t, seed)
	f := emptyFixture(t, seed)
	f.Adaptive = true
	for i := range 3 {
		f.Disks[i] = f.newDisk()
		f.Disks[i].setSyncTime(sync)
		f.Start(i, core.Normal, 3)
	}
	f.within(10*time.Second+30*sync, "three voters", func() bool { return f.Converged() && f.leader().Status.Voters == 3 })
	return f
}

// write submits a command.
func (f *fixture) write(n *Node) *Op {
	f.calls++
	o := &Op{ID: f.calls, Register: "x", Call: fmt.Sprintf("%d:a x 1", f.calls)}
	f.Submit(n, o, nil)
	return o
}

// writeFor submits four commands per second.
func (f *fixture) writeFor(n *Node, d time.Duration) {
	for range 4 * d / time.Second {
		f.write(n)
		f.Run(time.Second / 4)
	}
}

// Writes resume within 4 s and twelve syncs after the loss of the leader, whether or not the members have measured their disks.
func TestFailoverOnSlowDisks(t *testing.T) {
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		for _, sync := range []time.Duration{100, 200, 300, 500, 1000} {
			sync *= time.Millisecond
			f := durableTrio(t, seed, time.Millisecond)
			leader := f.leader()
			survivor := f.other(leader)
			f.Run(5 * time.Second)
			f.other(leader, survivor).disk.setSyncTime(sync)
			if f.Rng.IntN(2) == 0 {
				survivor.disk.setSyncTime(sync)
			}
			f.writeFor(survivor, time.Duration(f.Rng.IntN(2))*3*time.Second)
			f.Crash(leader, f.Rng.IntN(2) == 0)
			o := f.write(survivor)
			f.within(4*time.Second+12*sync, fmt.Sprintf("a write with seed %d and syncs of %v", seed, sync), func() bool { return o.OK })
		}
	}
}

// Equally slow members keep their leader and stay ready.
func TestEquallySlowMembersStayReady(t *testing.T) {
	for seed := *first; seed < *first+uint64(min(*seeds, 30)); seed++ {
		f := durableTrio(t, seed, []time.Duration{time.Second, time.Millisecond}[seed%2])
		f.Run(10 * time.Second)
		term := f.leader().Status.Term
		f.OnStatus = func(n *Node) {
			if s := n.Status; s.Term != term || !s.Online || s.Lag != core.NotLagging {
				t.Fatalf("seed %d at %v: %v has term %d, lag %d and reason %q", seed, f.now, n, s.Term, s.Lag, s.Reason)
			}
		}
		for _, n := range f.nodes {
			n.ApplyDelay = time.Duration(seed%2) * time.Second
		}
		if seed%4 == 1 { // a connected member that handles no events is no standard for the others
			f.other(f.leader()).Lag(time.Hour)
		}
		f.writeFor(f.leader(), time.Minute)
	}
}

// A member that stays behind reports the cause and does not lead, until it has caught up.
func TestSlowMemberLags(t *testing.T) {
	for _, cause := range []core.LagCause{core.LagDisk, core.LagApply, core.LagLink} {
		f := durableTrio(t, 1, time.Millisecond)
		slow, fast := f.leader(), f.other(f.leader())
		switch cause {
		case core.LagDisk:
			slow.disk.setSyncTime(2 * time.Second)
		case core.LagApply:
			slow.ApplyDelay = 10 * time.Second
		default:
			slow, fast = fast, slow
			f.Filter = func(_, to *Node, m wire.Message) bool { return to != slow || wire.Urgent(m) }
		}
		f.writeFor(fast, 50*time.Second)
		if slow.Status.Lag != cause || fast.Status.Lag != core.NotLagging || f.leader() == slow {
			t.Errorf("cause %d: the slow member reports %d, a fast one %d, and %v leads", cause, slow.Status.Lag, fast.Status.Lag, f.leader())
		}
		slow.disk.setSyncTime(time.Millisecond)
		slow.ApplyDelay, f.Filter = 0, nil
		f.within(15*time.Second, "the end of the lag", func() bool { return slow.Status.Online && slow.Status.Lag == core.NotLagging })
	}
}

// Any two members suffice from the moment at which a status reports three voters.
func TestReportedVotersSurviveBlackout(t *testing.T) {
	for lost := range 3 {
		f := durableTrio(t, 1, 20*time.Millisecond)
		for _, n := range f.nodes {
			n.disk.ops = n.disk.ops[:n.disk.synced]
			f.Crash(n, false)
		}
		f.Start((lost+1)%3, core.Normal, 3)
		o := f.write(f.Start((lost+2)%3, core.Normal, 3))
		f.within(10*time.Second, "a write", func() bool { return o.OK })
	}
}

// The leader's disk hangs, and it reaches only one of the other two voters, which reach each other.
func TestBlockedLeaderIsReplaced(t *testing.T) {
	f := durableTrio(t, 1, time.Millisecond)
	leader := f.leader()
	far := f.other(leader)
	f.Block(leader.Index, far.Index)
	f.Block(far.Index, leader.Index)
	f.writeFor(leader, 10*time.Second)
	f.HangDisk(leader.Index, time.Hour)
	o := f.write(f.other(leader, far))
	f.within(10*time.Second, "a write", func() bool { return o.OK })
}

// The disk of an idle follower hangs unnoticed. The group must not let the other follower leave, because it needs that disk.
func TestVoterChangeProbesDisks(t *testing.T) {
	f := durableTrio(t, 1, time.Millisecond)
	f.Run(5 * time.Second)
	hung := f.other(f.leader())
	leaver := f.other(f.leader(), hung)
	f.HangDisk(hung.Index, time.Hour)
	leaver.do(func() { leaver.eng.RequestLeave(leaver.clock()) })
	f.Run(20 * time.Second)
	o := f.write(f.leader())
	f.within(time.Second, "a write", func() bool { return o.OK })
}

// A change of voters does not rely on the responses to a probe that was abandoned long ago.
func TestVoterChangeRepeatsOldProbe(t *testing.T) {
	f := durableTrio(t, 1, time.Millisecond)
	f.Run(5 * time.Second)
	hung := f.other(f.leader())
	leaver := f.other(f.leader(), hung)
	f.HangDisk(hung.Index, time.Second)
	leaver.do(func() { leaver.eng.RequestLeave(leaver.clock()) })
	f.Run(300 * time.Millisecond)
	leaver.do(func() { leaver.eng.CancelLeave(leaver.clock()) })
	f.Run(time.Minute)
	f.HangDisk(hung.Index, time.Hour)
	leaver.do(func() { leaver.eng.RequestLeave(leaver.clock()) })
	f.Run(20 * time.Second)
	o := f.write(f.leader())
	f.within(time.Second, "a write", func() bool { return o.OK })
}

// A voter that shuts down passes its vote to a spare first, also on slow disks.
func TestShutdownOnSlowDisks(t *testing.T) {
	for _, sync := range []time.Duration{5 * time.Millisecond, 500 * time.Millisecond} {
		f := durableTrio(t, 1, time.Millisecond)
		f.Disks[3] = f.newDisk()
		spare := f.Start(3, core.Normal, joinOnly)
		f.Run(10 * time.Second)
		for _, n := range f.nodes {
			n.disk.setSyncTime(sync)
		}
		closing := f.other(f.leader(), spare)
		closing.do(func() { closing.eng.Shutdown(closing.clock()) })
		f.within(5*time.Second, "the shutdown", func() bool { return closing.Left })
		if voters := votersOf(f.leader().Status); slices.Contains(voters, closing.Status.Member) || len(voters) != 3 {
			t.Errorf("with syncs of %v, %x has left the voters %x", sync, closing.Status.Member, voters)
		}
	}
}

// A follower whose driver has been blocked is online only once the leader has told it what it has missed.
func TestCatchUpAfterBlockedDriver(t *testing.T) {
	f := durableTrio(t, 1, time.Millisecond)
	f.Run(5 * time.Second)
	n := f.other(f.leader())
	n.do(func() { n.eng.HandleRequest(n.clock(), &core.Request{Kind: core.RequestCatchUp}) })
	if n.Status.Online {
		t.Error("the member is online")
	}
	f.within(time.Second, "the catch-up", func() bool { return n.Status.Online })
}
