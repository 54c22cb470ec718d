package sim

import (
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// An observer that has recovered the group votes until other members can replace it. It may then have the longest log,
// so it must campaign if no other member can win. Otherwise the group would never elect a leader.
func TestObserverWithTheLongestLog(t *testing.T) {
	for seed := uint64(1); seed <= sample(10); seed++ {
		cryptotest.SetGlobalRandom(t, seed)
		s := emptyFixture(t, seed)
		s.Start(0, core.Normal, 1)
		s.within(10*time.Second, "the bootstrap", func() bool { return s.nodes[0].Status != nil && s.nodes[0].Status.Online })
		observer := s.Start(1, core.Observer, joinOnly)
		s.within(10*time.Second, "convergence", s.Converged)
		s.add(observer, time.Second)
		s.Crash(s.nodes[0], false)
		s.Disks[0] = s.newDisk()
		s.Start(0, core.Normal, joinOnly)
		s.within(30*time.Second, "two voters", func() bool { return observer.Status.Role == core.RoleLeader && observer.Status.Voters == 2 })
		s.Crash(s.nodes[0], true) // only the observer will have its next proposals
		s.Run(3 * time.Second)
		s.Start(0, core.Normal, joinOnly)
		s.within(60*time.Second, "convergence", s.Converged)
		s.within(20*time.Second, "the demotion of the observer", func() bool { return s.leader() == s.nodes[0] && s.leader().Status.Voters == 1 })
		if got := s.read(s.nodes[0]); got != "1" {
			t.Fatalf("seed %d: read returned %s", seed, got)
		}
	}
}
