package sim

import (
	"errors"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// runLeases runs one seed with leader leases.
func runLeases(t *testing.T, seed uint64, disks Disks, bugs Bugs) (*Scenario, error) {
	cryptotest.SetGlobalRandom(t, seed)
	bugs.Core.NoLeaseMargin = seed%2 == 0
	s := &Scenario{Seed: seed, Bugs: bugs, Length: 60 * time.Second, CheckTimeout: 10 * time.Second, World: New(seed, Network{}), Disks: disks}
	s.World.LeaseError = core.MinLeaseError
	if *trace {
		s.World.EnableTrace()
	}
	return s, s.Run()
}

// TestLeases is like TestSimulation, but leaders serve strong reads under a lease. Clocks drift up to the configured
// bound, hosts are suspended, and isolated leaders are replaced as soon as the promises expire.
func TestLeases(t *testing.T) {
	for name, disks := range map[string]Disks{"in memory": NoDisks, "on disk": AllDisks} {
		t.Run(name, func(t *testing.T) {
			var sum Stats
			failures := 0
			for seed := *first; seed < *first+uint64(*seeds); seed++ {
				s, err := runLeases(t, seed, disks, Bugs{})
				sum.Add(s.Stats)
				if *trace {
					for _, line := range s.World.Trace() {
						t.Log(line)
					}
				}
				if err != nil && !errors.Is(err, errQuorumLost) {
					t.Errorf("seed %d: %v\nrun again: go test ./groups/internal/sim -run 'TestLeases/%s' -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, name, seed)
					failures++
					if failures == 3 {
						t.Fatal("too many failures")
					}
				}
			}
			t.Logf("%d seeds: %+v", *seeds, sum)
			if *seeds > 20 && sum.Leased < 10**seeds {
				t.Errorf("only %d reads were served under a lease", sum.Leased)
			}
		})
	}
}

// TestBrokenLeasesAreCaught violates the assumptions of leases and checks that each violation is detected.
func TestBrokenLeasesAreCaught(t *testing.T) {
	injectsBugs(t)
	for _, b := range []struct {
		name  string
		first uint64 // first seed to try, close to a seed that detects the bug
		bugs  Bugs
	}{
		{"members do not keep their promises", 1, Bugs{Core: core.InjectedBugs{BreakPromises: true}}},
		{"a leader keeps its lease during a transfer", 1, Bugs{Core: core.InjectedBugs{KeepLease: true}}},
		{"the lease clock stops while the host is suspended", 58, Bugs{StoppedClock: true}},
		{"clock drift exceeds the configured bound", 70, Bugs{WrongClocks: true}},
		{"leaders underestimate the clock error", 1, Bugs{TrustClocks: true}},
	} {
		t.Run(b.name, func(t *testing.T) {
			for seed := b.first; seed < b.first+500; seed++ {
				if _, err := runLeases(t, seed, NoDisks, b.bugs); err != nil && !errors.Is(err, errQuorumLost) && !errors.Is(err, errUnchecked) {
					t.Logf("seed %d: %.200v", seed, err)
					return
				}
			}
			t.Error("not detected in 500 seeds")
		})
	}
}
