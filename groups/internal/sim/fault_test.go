package sim

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var (
	seeds = flag.Int("sim.seeds", tier.Pick(1, 10, 300), "number of seeds that each scenario runs")
	first = flag.Uint64("sim.first", 1, "first seed of each scenario")
	trace = flag.Bool("sim.trace", false, "print every event; use with a single seed")
)

// sample returns how many of a scenario's n fixed seeds run in this tier.
func sample(n uint64) uint64 { return tier.Pick(min(n, 1), min(n, 20), n) }

// stableTotals reports whether a test may check bounds on the totals of all seeds. The default seeds have the same totals
// in every run, but a small sample of other seeds can miss a bound by chance. Safety is checked for every seed.
func stableTotals() bool { return *first == 1 || *seeds >= 1000 }

// manySeeds reports whether enough seeds run to check that a scenario reaches its rare cases.
func manySeeds() bool { return stableTotals() && tier.Current() > tier.Default && *seeds > 20 }

// injectsBugs marks a test that injects a bug and searches for a seed that detects it.
func injectsBugs(t *testing.T) {
	t.Helper()
	tier.Need(t, tier.CI, "it searches many seeds for an injected bug")
}

// runSeed runs one seed of TestSimulation.
func runSeed(t *testing.T, seed uint64, bugs Bugs, keep bool, check time.Duration) (*Scenario, error) {
	// The raft library draws its election timeouts from crypto/rand, so that must be seeded too.
	cryptotest.SetGlobalRandom(t, seed)
	s := &Scenario{Seed: seed, Bugs: bugs, Length: 60 * time.Second, CheckTimeout: check, World: New(seed, Network{})}
	s.World.OneHost, s.World.SkipsDelay = seed%5 == 0, seed%7 == 0
	if keep {
		s.World.EnableTrace()
	}
	return s, s.Run()
}

// TestSimulation runs random schedules of partitions, crashes, departures, lost and duplicated messages, slow appliers,
// pauses, clock drift and clock jumps. A failure prints its seed, which replays exactly with -sim.first and
// -sim.seeds=1.
//
// defects: 3, 4, 5, 10, 18, 36
func TestSimulation(t *testing.T) {
	var sum, fast Stats
	failures, fastRuns := 0, 0
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		s, err := runSeed(t, seed, Bugs{}, *trace, 20*time.Second)
		sum.Add(s.Stats)
		if s.World.Distances == nil {
			fast.Add(s.Stats)
			fastRuns++
		}
		if *trace {
			t.Log("\n" + strings.Join(s.World.Trace(), "\n"))
		}
		if errors.Is(err, errQuorumLost) {
			t.Logf("seed %d: %.80v", seed, err)
		} else if err != nil {
			t.Errorf("seed %d: %v\nrun again: go test ./groups/internal/sim -run TestSimulation -sim.first=%d -sim.seeds=1 -sim.trace -v",
				seed, err, seed)
			failures++
			if failures == 5 {
				t.Fatal("too many failures")
			}
		}
	}
	t.Logf("%d seeds: %+v", *seeds, sum)
	if !stableTotals() {
		return
	}
	// The scenario stops an indispensable voter in about 15 of 1,000 runs on fast links, and up to 60 on slow links, where
	// a change of the voters takes longer (see isReplicated and errQuorumLost). Most of those groups recover with a fork.
	if fast.Lost+fast.Forks > 3+fastRuns/40 || sum.Lost+sum.Forks > 3+*seeds/20 {
		t.Errorf("%d groups lost their quorum permanently, %d were forked", sum.Lost, sum.Forks)
	}
	if *seeds > 20 && sum.Installed < *seeds {
		t.Errorf("only %d snapshots were installed", sum.Installed)
	}
	if *seeds > 20 && sum.QuiescentTicks < 100**seeds {
		t.Errorf("engines were quiescent for only %d ticks", sum.QuiescentTicks)
	}
	if *seeds > 20 && sum.DriverHeartbeats < 10**seeds {
		t.Errorf("only %d heartbeats were handled without the engine", sum.DriverHeartbeats)
	}
	if *seeds > 20 && fast.Direct < 10*fastRuns {
		t.Errorf("only %d reads were confirmed without the engine", fast.Direct)
	}
	if sum.Done < 100**seeds {
		t.Errorf("only %d operations succeeded", sum.Done)
	}
}

// TestSameSeedSameRun checks that a seed replays exactly, with the same messages and outcomes.
//
// defects: 40
func TestSameSeedSameRun(t *testing.T) {
	for seed := uint64(1); seed <= sample(10); seed++ {
		run := func() string {
			s, err := runSeed(t, seed, Bugs{}, false, 20*time.Second)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			return fmt.Sprintf("%x, %d operations in %v", s.World.Digest(), len(s.History), s.World.Now())
		}
		if a, b := run(), run(); a != b {
			t.Fatalf("seed %d: one run gave %s, the next %s", seed, a, b)
		}
	}
}
