package sim

import (
	"errors"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"
)

// runWithDisks runs one seed with durable nodes.
func runWithDisks(t *testing.T, seed uint64, disks Disks, bugs Bugs) (*Scenario, error) {
	cryptotest.SetGlobalRandom(t, seed)
	s := &Scenario{Seed: seed, Bugs: bugs, Length: 60 * time.Second, CheckTimeout: 10 * time.Second, World: New(seed, Network{}), Disks: disks}
	if *trace {
		s.World.EnableTrace()
	}
	return s, s.Run()
}

// erasedOnSlowLinks reports whether a disk was erased during a change of the voters on slow links. Such a change is in
// flight for seconds, and can make that disk indispensable.
func (s *Scenario) erasedOnSlowLinks() bool {
	return s.World.Distances != nil && s.wipedInChange
}

// TestDurable is like TestSimulation, but all or some nodes keep their logs on disk. Crashes lose unsynced writes, all
// nodes crash at once, and disks are lost.
func TestDurable(t *testing.T) {
	for name, disks := range map[string]Disks{"all": AllDisks, "some": SomeDisks} {
		t.Run(name, func(t *testing.T) {
			var sum, fast Stats
			failures, fastRuns := 0, 0
			for seed := *first; seed < *first+uint64(*seeds); seed++ {
				s, err := runWithDisks(t, seed, disks, Bugs{})
				sum.Add(s.Stats)
				if s.World.Distances == nil {
					fast.Add(s.Stats)
					fastRuns++
				}
				if *trace {
					t.Log("\n" + strings.Join(s.World.Trace(), "\n"))
				}
				if errors.Is(err, errQuorumLost) && (disks == SomeDisks || s.erasedOnSlowLinks()) {
					t.Logf("seed %d: %.80v", seed, err)
				} else if err != nil {
					t.Errorf("seed %d: %v\nrun again: go test ./groups/internal/sim -run TestDurable/%s -sim.first=%d -sim.seeds=1 -sim.trace -v",
						seed, err, name, seed)
					failures++
					if failures == 3 {
						t.Fatal("too many failures")
					}
				}
			}
			t.Logf("%d seeds: %+v", *seeds, sum)
			if stableTotals() && (fast.Lost > 1+fastRuns/500 || sum.Lost > 1+*seeds/150) {
				t.Errorf("%d groups lost their quorum permanently", sum.Lost)
			}
		})
	}
}

// TestLyingDisksAreCaught checks that disks that misreport durability are detected.
func TestLyingDisksAreCaught(t *testing.T) {
	injectsBugs(t)
	for name, bugs := range map[string]Bugs{
		"a write is reported as durable too early": {DurableTooEarly: true},
		"synced writes are lost":                   {LoseSynced: true},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := uint64(1); seed <= 100; seed++ {
				if _, err := runWithDisks(t, seed, AllDisks, bugs); err != nil && !errors.Is(err, errUnchecked) {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Fatal("not detected in 100 seeds")
		})
	}
}
