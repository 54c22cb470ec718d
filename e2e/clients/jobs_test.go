package clients

import (
	"net/http"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// manage gives the queue a backoff of an hour.
func (f *leaseFixture) manage() {
	_, err := f.jobs.SetPolicy(f.t.Context(), collections.JobPolicy{Backoff: time.Hour})
	check(f.t, err)
}

// awaitJob waits until the only job of the queue has the given state, and returns it.
func (f *leaseFixture) awaitJob(state collections.JobState) collections.JobInfo[int, string, string] {
	f.t.Helper()
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(5 * time.Millisecond) {
		for j := range f.jobs.Jobs() {
			if j.State == state {
				return j
			}
		}
		if time.Now().After(deadline) {
			f.t.Fatalf("no job is %v: %+v", state, f.jobs.Status().Jobs)
		}
	}
}

func (f *leaseFixture) retry() {
	_, err := f.jobs.Retry(f.t.Context(), "first")
	check(f.t, err)
}

func TestWorkerReportsFailures(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		f := newLeaseFixture(t)
		f.manage()
		script := proctest.Start(t, c.command(t, serve(t, f.handler), "jobs", "30"))
		for _, x := range []struct {
			action, lastError string
			state             collections.JobState
			attempts          int
		}{
			{"snooze", "", collections.JobDelayed, 0},
			{"fail", "Error: bad ", collections.JobDelayed, 1},
			{"permanent", "no such user", collections.JobFailed, 1},
		} {
			script.Expect("^first 1 managed 00-0af7$")
			script.Send(x.action)
			if j := f.awaitJob(x.state); j.Attempts != x.attempts || !strings.Contains(j.LastError, x.lastError) {
				t.Errorf("after %s: %+v", x.action, j)
			}
			f.retry()
		}
	})
}

// A worker keeps renewing the claim of a replaced job, and releases it when it has stopped.
func TestReplacementStartsAfterWorkerStops(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		f := newLeaseFixture(t)
		f.manage()
		renewed := make(chan struct{}, 1)
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if path.Base(r.URL.Path) != "extend" {
				f.handler.ServeHTTP(w, r)
				return
			}
			r.URL.RawQuery = "lease=1h" // The replacement can then start only if the worker releases its claim.
			f.handler.ServeHTTP(w, r)
			select {
			case renewed <- struct{}{}:
			default:
			}
		}))
		script := proctest.Start(t, c.command(t, url, "jobs", "2"))
		script.Expect("^first 1 managed 00-")
		f.push("first")
		if got := script.Ask("await loss"); got != "lost" {
			t.Fatalf("got %q, want lost", got)
		}
		for range 3 {
			select {
			case <-renewed:
			case <-time.After(20 * time.Second):
				t.Fatal("the client does not renew the claim")
			}
		}
		if s := f.jobs.Status().Jobs; s.Delayed != 1 {
			t.Errorf("the replacement is not delayed while the worker runs: %+v", s)
		}
		script.Send("stop")
		script.Expect("^first 1 managed $")
	})
}

func TestBoundedQueue(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for a timeout")
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		q := must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](gateway, "mails", collections.Bounded(1)))
		check(t, q.When().Online(t.Context()))
		proctest.Start(t, c.command(t, serve(t, web.Handler(gateway)), "bounded")).Expect("^ok$")
	})
}

func TestResultsAndSchedules(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		proctest.Start(t, c.command(t, serve(t, newLeaseFixture(t).handler), "results")).Expect("^ok$")
	})
}
