package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// New members are promoted under continuous load. A single voter commits immediately, so the learners never have its
// latest committed entries. Promotion must not require them.
func TestPromotionUnderLoad(t *testing.T) {
	t.Parallel()
	for seed := range sample(10) {
		s := emptyFixture(t, seed)
		first := s.Start(0, core.Normal, 1)
		s.within(5*time.Second, "the bootstrap", func() bool { return first.Status != nil && first.Status.Online })
		var load func()
		load = func() {
			s.calls++
			s.Submit(first, &Op{ID: s.calls, Register: "x", Call: fmt.Sprintf("%d:a x 1", s.calls)}, nil)
			s.After(200*time.Microsecond, load)
		}
		load()
		s.Start(1, core.Normal, 1)
		s.Start(2, core.Normal, 1)
		s.within(2*time.Second, "three voters", func() bool { return first.Status.Voters == 3 })
	}
}
