package sim

import (
	"errors"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"
)

// TestPolicyChanges is like TestSimulation and TestDurable, but members also change the group's policy. All members
// have the same policy at each log index, and the reported result of each change is correct.
func TestPolicyChanges(t *testing.T) {
	for name, disks := range map[string]Disks{"memory": NoDisks, "all": AllDisks} {
		t.Run(name, func(t *testing.T) {
			var sum Stats
			failures, n := 0, max(1, *seeds/4)
			for seed := *first; seed < *first+uint64(n); seed++ {
				cryptotest.SetGlobalRandom(t, seed)
				s := &Scenario{Seed: seed, Length: 60 * time.Second, CheckTimeout: 10 * time.Second, World: New(seed, Network{}), Disks: disks, PolicyChanges: true}
				if *trace {
					s.World.EnableTrace()
				}
				err := s.Run()
				sum.Add(s.Stats)
				if *trace {
					t.Log("\n" + strings.Join(s.World.Trace(), "\n"))
				}
				if disks != AllDisks && errors.Is(err, errQuorumLost) {
					t.Logf("seed %d: %.80v", seed, err)
				} else if err != nil {
					t.Errorf("seed %d: %.2000v\nrun again: go test ./groups/internal/sim -run TestPolicyChanges/%s -sim.first=%d -sim.seeds=1 -sim.trace -v",
						seed, err, name, seed)
					failures++
					if failures == 3 {
						t.Fatal("too many failures")
					}
				}
			}
			t.Logf("%d seeds: %+v", n, sum)
			if sum.Configured < 5*n {
				t.Errorf("only %d policy changes", sum.Configured)
			}
		})
	}
}
