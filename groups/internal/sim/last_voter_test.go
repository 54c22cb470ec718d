package sim

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// twoVoters is a group on disk from which one of two voters departs.
type twoVoters struct {
	*fixture
	stays, gone *Node
	member      core.MemberID // the ID under which gone departs
	history     core.HistoryID
}

// withTwoVoters runs a test for several seeds. The group has an observer if withObserver is set.
func withTwoVoters(t *testing.T, seeds uint64, withObserver bool, test func(*twoVoters)) {
	for seed := uint64(1); seed <= seeds; seed++ {
		t.Run(fmt.Sprintf("observer %v, seed %d", withObserver, seed), func(t *testing.T) {
			f, stays, gone := startTwoVoters(t, seed, withObserver)
			test(&twoVoters{fixture: f, stays: stays, gone: gone, history: stays.Status.HistoryID})
		})
	}
}

// departUnsynced starts the departure, and hangs the disk of the last voter before it has synced the commit of the removal.
func (g *twoVoters) departUnsynced() {
	g.t.Helper()
	g.member = g.gone.Status.Member
	g.OnWrite = func(n *Node, b logstore.Batch) {
		if n == g.stays && b.Record != nil {
			g.HangDisk(n.Index, time.Hour)
			g.OnWrite = nil
		}
	}
	g.gone.do(func() { g.gone.eng.RequestLeave(g.gone.clock()) })
	g.within(10*time.Second, "the commit of the removal", func() bool { return g.OnWrite == nil })
	g.Run(time.Second)
}

func (g *twoVoters) cancelDeparture() { g.gone.do(func() { g.gone.eng.CancelLeave(g.gone.clock()) }) }

// submit increments a register on the last voter, without waiting for the result.
func (g *twoVoters) submit(register string) *Op {
	g.calls++
	o := &Op{ID: g.calls, Register: register, Call: fmt.Sprintf("%d:a %s 1", g.calls, register)}
	g.Submit(g.stays, o, nil)
	return o
}

// losePower crashes a node and discards all its unsynced writes.
func (g *twoVoters) losePower(n *Node) {
	n.disk.ops = n.disk.ops[:n.disk.synced]
	g.Crash(n, true)
}

// restart replaces a voter with its next incarnation.
func (g *twoVoters) restart(n *Node) *Node {
	g.Crash(n, false)
	next := g.Start(n.Index, core.Normal, joinOnly)
	g.within(time.Second, "a status", func() bool { return next.Status != nil })
	return next
}

func (g *twoVoters) gaveUp() bool { return g.gone.Left || g.gone.Status.Member != g.member }

// mustWait fails the test if the departing member completes its departure or gives up its ID.
func (g *twoVoters) mustWait() {
	g.t.Helper()
	if g.Until(30*time.Second, g.gaveUp) {
		g.t.Fatal("the departing member stopped waiting before the last voter had synced the removal")
	}
}

// mustResume restarts the last voter after a power failure, and expects the group to continue without a recovery.
func (g *twoVoters) mustResume() {
	g.t.Helper()
	if g.stays.Alive {
		g.losePower(g.stays)
	}
	g.HangDisk(g.stays.Index, 0)
	g.stays = g.restart(g.stays)
	g.within(30*time.Second, "the confirmation", func() bool {
		return g.gaveUp() && g.stays.Status.Online && (g.gone.Left || g.gone.Status.Online)
	})
	if g.stays.Status.HistoryID != g.history {
		g.t.Fatal("the group needed a recovery")
	}
}

// The departing member finds its removal in its log after a restart, and still waits for the last voter.
func TestRestartedVoterAwaitsLastVoter(t *testing.T) {
	for _, withObserver := range []bool{false, true} {
		withTwoVoters(t, sample(10), withObserver, func(g *twoVoters) {
			g.add(g.stays, time.Second)
			g.departUnsynced()
			g.gone = g.restart(g.gone)
			g.mustWait()
			g.mustResume()
		})
	}
}

// The observer's notice arrives before the restarted member has replayed its own promotion.
func TestReplayingVoterAwaitsLastVoter(t *testing.T) {
	tier.Need(t, tier.CI, "it replays a large log")
	withTwoVoters(t, 1, true, func(g *twoVoters) {
		for range 11 { // raft delivers these commands in three batches
			o := g.submit(strings.Repeat("y", 900<<10))
			g.within(time.Second, "a response", func() bool { return o.Done })
		}
		g.gone.do(func() { g.gone.eng.RequestLeave(g.gone.clock()) })
		g.within(10*time.Second, "the first departure", func() bool { return g.gone.Left })
		g.gone.wipe()
		g.gone = g.restart(g.gone)
		g.within(20*time.Second, "two voters", func() bool { return g.gone.Status.Online && g.gone.Status.Voters == 2 })

		g.departUnsynced()
		g.Crash(g.gone, false)
		g.gone = g.Start(g.gone.Index, core.Normal, joinOnly)
		g.gone.ApplyDelay = time.Second
		g.Run(2 * tick)
		g.mustWait()
		g.gone.ApplyDelay = 0
		g.mustResume()
	})
}

// The departing member restarts from a snapshot that was committed together with its removal.
func TestVoterAwaitsLastVoterAfterSnapshot(t *testing.T) {
	covered := false // the simulator fails some writes of snapshots
	withTwoVoters(t, 4, true, func(g *twoVoters) {
		g.Tune = smallLogs
		g.stays, g.gone = g.restart(g.stays), g.restart(g.gone)
		g.Crash(g.nodes[2], false)
		g.Start(2, core.Observer, joinOnly)
		g.within(20*time.Second, "convergence", g.Converged)
		g.takeLeadership(g.stays)
		for i := range 200 { // the commands continue during the departure
			g.After(time.Duration(i)*20*time.Millisecond, func() { g.submit("x") })
		}
		g.Run(2500 * time.Millisecond)
		g.delayRemovalUntilMarker()
		g.departUnsynced()
		g.Filter = nil
		hasRemoval := func(sn core.SavedSnapshot) bool { return sn.State.Table.WasRemoved(uint64(g.member)) }
		covered = covered || slices.ContainsFunc(g.gone.loadSnapshots(), hasRemoval)
		g.gone = g.restart(g.gone)
		g.mustWait()
		g.mustResume()
	})
	if !covered {
		t.Error("no snapshot included the removal")
	}
}

// delayRemovalUntilMarker drops the acknowledgments of the removal until the departing member has stored a later snapshot marker.
// It gives up after three seconds, because the leader proposes no marker while an earlier one is uncommitted.
func (g *twoVoters) delayRemovalUntilMarker() {
	removal, marker := uint64(math.MaxUint64), uint64(math.MaxUint64)
	deadline := g.Now() + 3*time.Second
	g.Filter = func(from, _ *Node, m wire.Message) bool {
		x, ok := m.(*wire.Raft)
		if !ok || g.Now() > deadline {
			return true
		}
		for _, e := range x.Msg.Entries {
			if e.GetType() == raftpb.EntryConfChangeV2 {
				removal = e.GetIndex()
			} else if e.GetIndex() > removal && isSnapshotMarker(e) {
				marker = min(marker, e.GetIndex())
			}
		}
		isAck := from == g.gone && x.Msg.GetType() == raftpb.MsgAppResp
		return !isAck || x.Msg.GetIndex() < removal || x.Msg.GetIndex() >= marker
	}
}

// The last voter restarts, and learns of the commit from the departing member. It must sync that commit before it confirms.
func TestRestartedLastVoterSyncsRemoval(t *testing.T) {
	withTwoVoters(t, sample(10), false, func(g *twoVoters) {
		g.add(g.stays, time.Second)
		g.departUnsynced()
		g.losePower(g.stays)
		g.stays = g.restart(g.stays)
		g.mustWait()
		g.mustResume()
	})
}

// A member without commands has nothing to keep, but the last voter needs its commit index.
func TestVoterWithoutCommandsAwaitsLastVoter(t *testing.T) {
	withTwoVoters(t, sample(10), false, func(g *twoVoters) {
		g.departUnsynced()
		g.cancelDeparture()
		g.losePower(g.stays)
		g.mustWait()
		g.mustResume()
	})
}

// A member without commands stops waiting if the last voter has lost its log.
func TestVoterWithoutCommandsGivesUpDeadVoter(t *testing.T) {
	withTwoVoters(t, sample(10), false, func(g *twoVoters) {
		g.departUnsynced()
		g.cancelDeparture()
		g.stays.wipe()
		g.stays = g.restart(g.stays)
		g.within(20*time.Second, "a new ID", g.gaveUp)
	})
}

// A member without commands joins a recovered group, even if that group lacks the end of its log.
func TestVoterWithoutCommandsJoinsRecovery(t *testing.T) {
	withTwoVoters(t, sample(10), true, func(g *twoVoters) {
		observer := g.nodes[2]
		g.Crash(observer, false)
		g.departUnsynced()
		g.cancelDeparture()
		g.Crash(g.stays, false)
		g.recoverStopped(observer, false)
		recovered := g.restart(observer)
		g.within(20*time.Second, "a new membership", func() bool { return g.gone.Status.Online && recovered.Status.Voters == 2 })
	})
}
