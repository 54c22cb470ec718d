package sim

import (
	"strings"
	"testing"
	"testing/cryptotest"
	"time"
)

// TestPurges is like TestDurable, but most snapshots and compactions result from purges and from the store's budget, so
// followers restart from snapshots that only they have taken.
func TestPurges(t *testing.T) {
	var sum Stats
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		cryptotest.SetGlobalRandom(t, seed)
		s := &Scenario{Seed: seed, Length: 60 * time.Second, CheckTimeout: 10 * time.Second, World: New(seed, Network{}), Disks: AllDisks, Purges: true}
		if *trace {
			s.World.EnableTrace()
		}
		err := s.Run()
		if *trace {
			t.Log("\n" + strings.Join(s.World.Trace(), "\n"))
		}
		if err != nil {
			t.Fatalf("seed %d: %v\nrun again: go test ./groups/internal/sim -run TestPurges -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, seed)
		}
		sum.Add(s.Stats)
	}
	t.Logf("%d seeds: %+v", *seeds, sum)
}
