package sim

import (
	"errors"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// runLiveness runs one seed in the liveness mode. In three of five seeds, all nodes have disks.
func runLiveness(t *testing.T, seed uint64, bugs Bugs) (*Scenario, error) {
	cryptotest.SetGlobalRandom(t, seed)
	s := &Scenario{
		Seed: seed, Bugs: bugs, Length: time.Duration(seed%41) * time.Second, CheckTimeout: 100 * time.Millisecond,
		World: New(seed, Network{}), Disks: min(Disks(seed%5), AllDisks), Liveness: true,
	}
	if *trace {
		s.World.EnableTrace()
	}
	return s, s.Run()
}

// TestLiveness requires progress from a bare quorum while the faults of all other nodes last.
func TestLiveness(t *testing.T) {
	lost := 0
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		s, err := runLiveness(t, seed, Bugs{})
		if *trace {
			t.Log("\n" + strings.Join(s.World.Trace(), "\n"))
		}
		if errors.Is(err, errQuorumLost) && (s.Disks != AllDisks || s.erasedOnSlowLinks()) {
			t.Logf("seed %d: %.80v", seed, err)
			lost++
		} else if err != nil {
			t.Errorf("seed %d: %v\nrun again: go test ./groups/internal/sim -run '^TestLiveness$' -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, seed)
		}
	}
	if lost > 1+*seeds/150 {
		t.Errorf("%d groups had no intact quorum", lost)
	}
}

func TestLivenessCatchesBugs(t *testing.T) {
	injectsBugs(t)
	for _, bugs := range []core.InjectedBugs{{ForgetPromotions: true}, {HastyElections: true}} {
		caught := false
		for seed := uint64(1); seed <= 1000 && !caught; seed++ {
			_, err := runLiveness(t, seed, Bugs{Core: bugs})
			caught = err != nil && !errors.Is(err, errQuorumLost)
		}
		if !caught {
			t.Errorf("not detected: %+v", bugs)
		}
	}
}
