package sim

import (
	"errors"
	"flag"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

var rates = flag.Int("sim.rates", 0, "run this many seeds with each bug and print the detection rate")

// bugs are injected one at a time, and the checks of TestSimulation must detect each of them. Most are detected within
// a few seeds. The rarest shows in about one seed out of 100.
var bugs = []struct {
	name string
	bugs Bugs
}{
	{"an item is applied twice", Bugs{DoubleApply: true}},
	{"an item is skipped", Bugs{LoseApply: true}},
	{"items are applied out of order", Bugs{SwapApply: true}},
	{"a strong read contacts no other member", Bugs{LocalRead: true}},
	{"a call is acknowledged when it is sent", Bugs{EarlyAck: true}},
	{"a call is acknowledged when the leader has appended it", Bugs{AckAppended: true}},
	{"a member votes twice in a term", Bugs{VoteTwice: true}},
	{"a follower acknowledges entries that it does not have", Bugs{AckUnstored: true}},
	{"a member confirms reads of previous leaders", Bugs{StaleHeartbeats: true}},
	{"a leader serves reads of direct rounds without a response", Bugs{UnconfirmedDirect: true}},
	{"a member restarts empty under its old ID", Bugs{SameID: true}},
	{"a leader serves reads without a quorum", Bugs{Core: core.InjectedBugs{UnconfirmedReads: true}}},
	{"a new leader serves reads before its own entry is committed", Bugs{Core: core.InjectedBugs{UngatedReads: true}}},
	{"a call that is in the log twice is applied twice", Bugs{Core: core.InjectedBugs{ApplyDuplicates: true, AcceptDuplicates: true}}},
	{"a leader accepts calls that leave a gap", Bugs{Core: core.InjectedBugs{AcceptGaps: true}}},
	{"the user index in snapshots is wrong", Bugs{SnapshotIndex: true}},
	{"snapshots omit the sessions", Bugs{SnapshotSessions: true}},
	{"snapshots omit the voters", Bugs{SnapshotVotes: true}},
	{"the hash of a fetched snapshot is not verified", Bugs{UncheckedState: true}},
}

// TestInjectedBugsAreCaught shows that the checks can fail. A checker timeout does not count as a detection. Neither
// does permanent quorum loss or a fork, which [TestSimulation] occasionally allows. See also
// [TestUnsafeRemovalIsCaught], [TestForgottenBallotIsCaught], [TestLyingDisksAreCaught] and [TestOrchestratorBugsAreCaught].
//
// defects: 7, 10, 13, 39, 43
func TestInjectedBugsAreCaught(t *testing.T) {
	injectsBugs(t)
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			caught, destroyed, first, n := 0, 0, uint64(0), uint64(1000)
			var cause error
			if *rates > 0 {
				n = uint64(*rates)
			}
			for seed := uint64(1); seed <= n && (caught == 0 || *rates > 0); seed++ {
				s, err := runSeed(t, seed, b.bugs, false, 2*time.Second)
				destroyed += s.Stats.Lost + s.Stats.Forks
				if err == nil || errors.Is(err, errQuorumLost) || errors.Is(err, errUnchecked) {
					continue
				}
				caught++
				if caught == 1 {
					first, cause = seed, err
				}
			}
			switch {
			case caught == 0:
				t.Errorf("not detected in %d seeds", n)
			case *rates > 0:
				t.Logf("caught in %d of %d seeds; %d groups lost or forked", caught, n, destroyed)
			default:
				t.Logf("seed %d: %.200v", first, cause)
			}
		})
	}
}
