package sim

import (
	"errors"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// playLeases runs one seed with leaders that hold leases.
func playLeases(t *testing.T, seed uint64, disks Disks, bugs Bugs) (*Scenario, error) {
	cryptotest.SetGlobalRandom(t, seed)
	bugs.Core.NoLeaseMargin = seed%2 == 0
	s := &Scenario{Seed: seed, Bugs: bugs, Length: 60 * time.Second, Check: 10 * time.Second, World: New(seed, Network{}), Disks: disks}
	s.World.LeaseError = core.MinLeaseError
	if *trace {
		s.World.Keep()
	}
	return s, s.Run()
}

// TestLeases is TestSimulation with leaders that answer strong reads by themselves. Clocks run apart as far as members
// were told, machines are suspended, and leaders that are cut off are replaced as soon as the promises allow it.
func TestLeases(t *testing.T) {
	for name, disks := range map[string]Disks{"in memory": NoDisks, "on disk": AllDisks} {
		t.Run(name, func(t *testing.T) {
			var sum Stats
			failures := 0
			for seed := *first; seed < *first+uint64(*seeds); seed++ {
				s, err := playLeases(t, seed, disks, Bugs{})
				sum.Add(s.Stats)
				if *trace {
					for _, line := range s.World.Trace() {
						t.Log(line)
					}
				}
				if err != nil && !errors.Is(err, errMajorityLost) {
					t.Errorf("seed %d: %v\nrun again: go test ./groups/internal/sim -run 'TestLeases/%s' -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, name, seed)
					if failures++; failures == 3 {
						t.Fatal("that is enough")
					}
				}
			}
			t.Logf("%d seeds: %+v", *seeds, sum)
			if *seeds > 20 && sum.Leased < 10**seeds {
				t.Errorf("only %d reads were answered by a lease", sum.Leased)
			}
		})
	}
}

// TestBrokenLeases breaks what leases rest on, and expects the checks to find out.
func TestBrokenLeases(t *testing.T) {
	injectsBugs(t)
	for _, b := range []struct {
		name  string
		first uint64 // seed to begin with, near one that finds it
		bugs  Bugs
	}{
		{"members do not keep their promises", 1, Bugs{Core: core.InjectedBugs{BreakPromises: true}}},
		{"a leader that hands over keeps its lease", 1, Bugs{Core: core.InjectedBugs{KeepLease: true}}},
		{"the clock of leases stands still while the machine is suspended", 58, Bugs{StoppedClock: true}},
		{"clocks differ by more than members were told", 70, Bugs{WrongClocks: true}},
		{"leaders trust clocks that are corrected", 1, Bugs{TrustClocks: true}},
	} {
		t.Run(b.name, func(t *testing.T) {
			for seed := b.first; seed < b.first+500; seed++ {
				if _, err := playLeases(t, seed, NoDisks, b.bugs); err != nil && !errors.Is(err, errMajorityLost) && !errors.Is(err, errUnchecked) {
					t.Logf("seed %d: %.200v", seed, err)
					return
				}
			}
			t.Error("500 seeds found nothing")
		})
	}
}
