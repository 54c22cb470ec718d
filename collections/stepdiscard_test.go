package collections_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

func TestDiscardingAttemptedJobWarns(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		var log syncBuffer
		ctx, reg := w.Context(), prometheus.NewRegistry()
		node := w.net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))), mosaik.WithMetrics(reg))
		w.net.DiscoverAll(ctx)
		replica := must(collections.NewPriorityQueue[int, string, int](node, "orders", collections.ExpectMembers(1)))
		queue := must(jobs.Connect[int](w.net.Node(1), "orders"))
		enqueue := func() { must(queue.Enqueue(ctx, 0, jobs.Key("seven"))) }
		want := 0
		for action, discard := range map[string]func(){
			"replace": enqueue,
			"remove":  func() { must(queue.Remove(ctx, "seven")) },
			"clear":   func() { must(replica.Clear(ctx)) },
		} {
			for state, cause := range map[string]error{
				"running": nil, "delayed": errStepCrash, "dead": jobs.Permanent(errStepCrash), "snoozed": jobs.Snooze(time.Hour), "released": jobs.Snooze(0),
			} {
				enqueue()
				discard() // no worker has received this job
				enqueue()
				job := must(replica.Take(ctx, time.Minute))
				must(job.ID(ctx))
				if cause != nil {
					checkNoError(w.T, job.Fail(ctx, cause))
				}
				discard()
				_ = job.Done(ctx) // ends the claim of a running job
				want++
				logged, counted := strings.Count(log.String(), "last_job=seven"), gatherMetrics(w.T, reg)["attempted_jobs_discarded_total queue orders"]
				if logged != want || int(counted) != want {
					w.Fatalf("%s a %s job: %d warnings and a count of %v, want %d", action, state, logged, counted, want)
				}
			}
		}
	})
}
