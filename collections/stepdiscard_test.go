package collections_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// Two of three servers restart, and the third stays down. The first step proceeds if their address books have its release.
// Otherwise the step waits, and uses no attempt.
func TestFirstStepWhileMemberIsDown(t *testing.T) {
	t.Parallel()
	for name, known := range map[string]bool{"known release": true, "unknown release": false} {
		t.Run(name, func(t *testing.T) {
			withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
				var stores [3]logstore.Store
				dirs := [3]string{t.TempDir(), t.TempDir(), t.TempDir()}
				start := func(i int) {
					stores[i] = must(pebble.Open(dirs[i]))
					if !known {
						stores[i] = &struct{ logstore.Store }{stores[i]} // hides the address book
					}
					opts := []collections.Option{collections.ExpectMembers(3), collections.WithStorage(stores[i])}
					must(jobs.Open[int](net.Node(i), "work", opts...))
					must(collections.NewMap[string, int](net.Node(i), "sums", opts...))
				}
				stopAll := func() {
					for i, store := range stores {
						net.Kill(i)
						checkNoError(t, store.Close())
					}
				}
				for i := range stores {
					start(i)
				}
				defer stopAll()
				w := &stepWorld{T: t, queue: must(jobs.Connect[int](net.Node(3), "work")), sums: must(collections.NewMapClient[string, int](net.Node(3), "sums"))}
				checkNoError(t, w.queue.SetPolicy(t.Context(), jobs.Policy{MaxAttempts: 1}))
				must(w.queue.Enqueue(t.Context(), 1))
				time.Sleep(70 * time.Second) // until the address books are saved
				stopAll()
				for i := range stores {
					net.Restart(i)
					start(i)
					if i == 0 {
						continue
					}
					time.Sleep(15 * time.Second)
					if !known && i == 1 {
						checkFormatPending(t, net.Node(0))
					}
					w.runJobs(func(ctx context.Context, _ *jobs.Job[int]) error { return w.add(ctx, "sum", 1) })
					if s := must(w.queue.Stats(t.Context())); s.FailedAttempts > 0 || (s.Completed == 1) != (known || i == 2) {
						t.Errorf("with %d servers: %+v", i+1, s)
					}
				}
				w.wantSum("sum", 1)
			})
		})
	}
}

// checkFormatPending takes a job over HTTP, checks that its worker is told to snooze it, and does so.
func checkFormatPending(t *testing.T, node *mosaik.Network) {
	api := web.Handler(node, web.Authorize(func(*http.Request) error { return nil }))
	send := func(method, path, body string) string {
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), method, "/api/"+path, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		api.ServeHTTP(w, r)
		return w.Body.String()
	}
	var job struct{ ID string }
	checkNoError(t, json.Unmarshal([]byte(send("POST", "queues/work/take", "")), &job))
	claim := "queues/work/jobs/" + job.ID
	for _, got := range []string{send("POST", claim+"/stable-id", ""), send("PUT", "maps/sums?key=a&step=a&claim="+claim, "1")} {
		if !strings.Contains(got, `"format_pending":true`) {
			t.Errorf("got the response %s", got)
		}
	}
	send("POST", claim+"/snooze", "")
}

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
