package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// Members are upgraded one at a time while other members submit commands. The group switches to the new command type as
// soon as all members are upgraded, and no earlier.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(10); seed++ {
		s := emptyFixture(t, seed)
		s.Program = "1"
		for i := range 3 {
			s.Start(i, core.Reluctant, 1) // so that an upgraded member soon becomes leader
		}
		whole := func() {
			t.Helper()
			s.within(30*time.Second, "convergence", s.Converged)
			s.within(10*time.Second, "three voters", func() bool { return s.leader().Status.Voters == 3 })
		}
		whole()
		sum := 0
		currentType := func() string { return s.leader().Status.Policy.Types.Last() }
		for _, s.Program = range []string{"2", "3"} {
			for i := range 3 {
				before := currentType()
				s.Crash(s.nodes[i], i%2 == 0)
				other := s.nodes[(i+1)%3]
				for range 5 { // the member is down, and there may be no leader
					sum++
					o := &Op{ID: sum, Register: "x", Call: fmt.Sprintf("%d:a x 1", sum)}
					s.Submit(other, o, nil)
					s.within(30*time.Second, "a command", func() bool { return o.OK })
				}
				s.Start(i, core.Normal, 1)
				whole()
				s.Run(5 * time.Second)
				if i < 2 && currentType() != before {
					t.Fatalf("seed %d: type %s is current while members run %s", seed, currentType(), before)
				}
			}
			s.within(10*time.Second, "the new version", func() bool { return currentType() == s.Program })
			for _, n := range s.nodes {
				if got := s.read(n); got != fmt.Sprint(sum) {
					t.Fatalf("seed %d: %v reads %s, want %d", seed, n, got, sum)
				}
			}
		}
	}
}
