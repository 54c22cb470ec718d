package monitor

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/status"
)

func TestQueueNotDraining(t *testing.T) {
	t.Parallel()
	const old = float64(11 * time.Minute / time.Millisecond)
	for name, x := range map[string]struct {
		jobs func(round int) status.JobSummary
		want string // empty for no problem
	}{
		"managed, without workers": {func(int) status.JobSummary {
			return status.JobSummary{Managed: true, Ready: 7, OldestReady: old}
		}, "warn: orders is not draining; it has 7 ready jobs, the oldest has waited 11m, and workers hold 0 jobs"},
		"not managed, after its worker has stopped": {func(round int) status.JobSummary {
			return status.JobSummary{Ready: 1 + round, Taken: 1 - min(round, 1), OldestReady: old}
		}, "warn: orders is not draining; it has 40 ready jobs, the oldest has waited 11m, and workers hold 0 jobs"},
		"plain priority queue": {jobs: func(int) status.JobSummary {
			return status.JobSummary{Ready: 7, OldestReady: old}
		}},
		"short wait": {jobs: func(int) status.JobSummary {
			return status.JobSummary{Managed: true, Ready: 7, OldestReady: old / 2}
		}},
		"large backlog that shrinks in steps": {jobs: func(round int) status.JobSummary {
			return status.JobSummary{Managed: true, Ready: 1000 - (round+4)/5, Taken: 8, OldestReady: old}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fx := newFixture("db1")
			c := &fx.node("db1").Groups[0].Collection
			for round := range 40 {
				*c = status.Collection{Kind: "queue", Name: "orders", Jobs: x.jobs(round)}
				fx.after(5 * time.Second)
				if x.want == "" {
					expect(t, "problems", fx.problems())
				}
			}
			if x.want == "" {
				return
			}
			expect(t, "problems", fx.problems(), x.want)
			for _, p := range fx.state.Problems {
				if p.Code != status.CodeQueueNotDraining || !strings.Contains(p.Todo, "Start workers") {
					t.Errorf("the problem has the code %q and the advice %q", p.Code, p.Todo)
				}
			}
			fx.events()
			c.Jobs = status.JobSummary{}
			fx.after(5 * time.Second)
			expect(t, "events", fx.events(), "info: orders is draining again")
		})
	}
}
