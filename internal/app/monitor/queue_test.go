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
		"without workers, after a completed job": {func(int) status.JobSummary {
			return status.JobSummary{Completed: 1, Ready: 7, OldestReady: old}
		}, "warn: orders is not draining; it has 7 ready jobs, the oldest has waited 11m, and workers hold 0 jobs"},
		"after its worker has stopped": {func(round int) status.JobSummary {
			return status.JobSummary{Ready: 1 + round, Taken: 1 - min(round, 1), OldestReady: old}
		}, "warn: orders is not draining; it has 40 ready jobs, the oldest has waited 11m, and workers hold 0 jobs"},
		"never had a worker": {func(int) status.JobSummary {
			return status.JobSummary{HoldsJobs: true, Ready: 1, OldestReady: old}
		}, "warn: orders is not draining; it has 1 ready job, the oldest has waited 11m, and workers hold 0 jobs"},
		"plain priority queue": {jobs: func(int) status.JobSummary {
			return status.JobSummary{Managed: true, Ready: 7, OldestReady: old}
		}},
		"short wait": {jobs: func(int) status.JobSummary {
			return status.JobSummary{Completed: 1, Ready: 7, OldestReady: old / 2}
		}},
		"large backlog that shrinks in steps": {jobs: func(round int) status.JobSummary {
			return status.JobSummary{Ready: 1000 - (round+4)/5, Taken: 8, OldestReady: old}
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

func TestJobProblems(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1")
	c := &fx.node("db1").Groups[0].Collection
	show := func(jobs status.JobSummary, wait time.Duration, want ...string) {
		t.Helper()
		c.Kind, c.Name, c.Jobs = "queue", "orders", jobs
		fx.after(wait)
		fx.after(wait)
		expect(t, "problems", fx.problems(), want...)
	}
	show(status.JobSummary{Failed: 34}, time.Minute, "warn: orders has dead letters; 34 jobs failed and will not be retried")
	show(status.JobSummary{BlockedSchedules: 1}, time.Minute, "warn: orders has blocked schedules; it cannot enqueue the jobs of 1 schedule")
	show(status.JobSummary{ResultsDropped: 2}, time.Minute, "warn: orders has dropped results; 2 results in total exceeded its size limit")
	show(status.JobSummary{ResultsDropped: 2}, droppedResultsWindow)
	c.Log = &status.LogSummary{Consumers: []status.LogConsumer{{Failed: 1}}}
	show(status.JobSummary{}, time.Minute, "warn: orders has dead letters; 1 job failed and will not be retried")
}
