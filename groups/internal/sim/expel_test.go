package sim

import (
	"errors"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// runRemovals runs one seed with removal requests.
func runRemovals(t *testing.T, seed uint64, disks Disks, bugs Bugs, check time.Duration) (*Scenario, error) {
	s := newRemovals(t, seed, disks, bugs, check)
	return s, s.Run()
}

// replayRemovals runs a seed that has exposed a fault. Comparisons of states would change its sequence of events.
func replayRemovals(t *testing.T, seed uint64) {
	s := newRemovals(t, seed, AllDisks, Bugs{}, 100*time.Millisecond)
	s.World.NoComparisons = true
	if err := s.Run(); err != nil {
		t.Fatal(err)
	}
}

func newRemovals(t *testing.T, seed uint64, disks Disks, bugs Bugs, check time.Duration) *Scenario {
	cryptotest.SetGlobalRandom(t, seed)
	s := &Scenario{
		Seed: seed, Bugs: bugs, Length: 60 * time.Second, CheckTimeout: check, World: New(seed, Network{}), Disks: disks, Removals: true,
	}
	if *trace {
		s.World.EnableTrace()
	}
	return s
}

// TestMemberRemoval is like TestSimulation and TestDurable, but members also ask to remove peers that they cannot
// reach, sometimes several at once. Such a peer may be down and return with its disk, be partitioned, or be reachable
// by others.
func TestMemberRemoval(t *testing.T) {
	for name, disks := range map[string]Disks{"memory": NoDisks, "all": AllDisks, "some": SomeDisks} {
		t.Run(name, func(t *testing.T) {
			var sum Stats
			failures := 0
			for seed := *first; seed < *first+uint64(*seeds); seed++ {
				s, err := runRemovals(t, seed, disks, Bugs{}, 10*time.Second)
				sum.Add(s.Stats)
				if *trace {
					t.Log("\n" + strings.Join(s.World.Trace(), "\n"))
				}
				// A disk may be wiped while another voter is being removed. Together, that can lose the quorum.
				if (disks != AllDisks || s.Stats.Wiped > 0 || s.erasedOnSlowLinks()) && errors.Is(err, errQuorumLost) {
					t.Logf("seed %d: %.80v", seed, err)
				} else if err != nil {
					t.Errorf("seed %d: %v\nrun again: go test ./groups/internal/sim -run TestMemberRemoval/%s -sim.first=%d -sim.seeds=1 -sim.trace -v",
						seed, err, name, seed)
					failures++
					if failures == 3 {
						t.Fatal("too many failures")
					}
				}
			}
			t.Logf("%d seeds: %+v", *seeds, sum)
			if stableTotals() && sum.Expelled < *seeds/2 {
				t.Errorf("only %d members were removed on request", sum.Expelled)
			}
		})
	}
}

// TestUnsafeExpelIsCaught checks that a leader that grants every removal request is detected.
func TestUnsafeExpelIsCaught(t *testing.T) {
	injectsBugs(t)
	caught := 0
	const n = 20
	for seed := range uint64(n) {
		_, err := runRemovals(t, seed, AllDisks, Bugs{Core: core.InjectedBugs{UnsafeExpel: true}}, time.Second)
		if err != nil && !errors.Is(err, errUnchecked) {
			caught++
			if caught == 1 {
				t.Logf("seed %d: %.200v", seed, err)
			}
		}
	}
	t.Logf("caught in %d of %d seeds", caught, n)
	if caught < n/4 {
		t.Errorf("detected in only %d of %d seeds", caught, n)
	}
}

// With this seed, the group forks while a member leaves. The scenario must stop that member, although its history has no leader.
func TestDepartureDuringFork(t *testing.T) {
	if _, err := runRemovals(t, 4191890674, NoDisks, Bugs{}, 100*time.Millisecond); err != nil {
		t.Fatal(err)
	}
}

// With this seed, the leader proposes to remove an unreachable member. Its engine then stalls and commits the removal
// seconds after the member has reconnected. That is not a violation.
func TestRemovalCommittedAfterLag(t *testing.T) {
	replayRemovals(t, 1798250366)
}

// With this seed, a member is removed while its disk hangs, joins again and fetches the same snapshot a second time.
// The first copy is deleted only after that, and the member needs the second copy to restart.
func TestSameSnapshotFetchedTwice(t *testing.T) {
	replayRemovals(t, 1798481186)
}
