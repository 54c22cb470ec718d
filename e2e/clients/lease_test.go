package clients

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// leaseFixture has a queue with the job "first", a lock, and a handler for both.
type leaseFixture struct {
	t       *testing.T
	jobs    *collections.PriorityQueue[int, string, string]
	lock    *collections.Lock
	handler http.Handler
}

func newLeaseFixture(t *testing.T) *leaseFixture {
	tier.Need(t, tier.CI, "it waits for leases to expire")
	gateway := testnet.Loopback(t, 1).Node(0)
	f := &leaseFixture{
		t: t, handler: web.Handler(gateway), lock: must[*collections.Lock](t)(collections.NewLock(gateway, "nightly")),
		jobs: must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](gateway, "jobs")),
	}
	f.push("first")
	check(t, f.lock.When().Online(t.Context()))
	return f
}

func (f *leaseFixture) push(key string) {
	if _, err := f.jobs.Push(f.t.Context(), 0, key, ""); err != nil {
		f.t.Error(err)
	}
}

// takeOver waits until the client's lease has expired, and takes the job or the lock.
func (f *leaseFixture) takeOver(what string) {
	var err error
	if what == "job" {
		_, err = f.jobs.Take(f.t.Context(), time.Hour)
	} else {
		_, err = f.lock.Acquire(f.t.Context())
	}
	if err != nil {
		f.t.Error(err)
	}
}

// delay handles a request, and sends the response after wait has returned.
func (f *leaseFixture) delay(w http.ResponseWriter, r *http.Request, wait func()) {
	response := httptest.NewRecorder()
	f.handler.ServeHTTP(response, r)
	wait()
	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Code)
	w.Write(response.Body.Bytes())
}

// start runs the script that takes a job or the lock with a lease in seconds. intercept receives each request and the
// last segment of its path, and reports whether it has responded.
func (f *leaseFixture) start(c client, what, lease string, intercept func(action string, w http.ResponseWriter, r *http.Request) bool) *proctest.Process {
	url := serve(f.t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(path.Base(r.URL.Path), w, r) {
			f.handler.ServeHTTP(w, r)
		}
	}))
	return proctest.Start(f.t, c.command(f.t, url, "lease", what, lease))
}

// eachLease runs a test for jobs and locks of both clients.
func eachLease(t *testing.T, test func(t *testing.T, f *leaseFixture, c client, what string)) {
	eachClient(t, func(t *testing.T, c client) {
		for _, what := range []string{"job", "lock"} {
			t.Run(what, func(t *testing.T) {
				t.Parallel()
				test(t, newLeaseFixture(t), c, what)
			})
		}
	})
}

// A client does not start work whose lease expired while the response was in flight.
func TestExpiredLeaseDoesNotStartWork(t *testing.T) {
	eachLease(t, func(t *testing.T, f *leaseFixture, c client, what string) {
		var first sync.Once // It also holds back the hedged attempts.
		script := f.start(c, what, "1", func(action string, w http.ResponseWriter, r *http.Request) (responded bool) {
			if action == "take" || action == "acquire" {
				first.Do(func() {
					responded = true
					f.delay(w, r, func() {
						f.takeOver(what)
						f.push("second")
					})
				})
			}
			return responded
		})
		if got, want := script.Next(), map[string]string{"job": "started second", "lock": "aborted"}[what]; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// A client whose renewals get no response reports the loss before another worker has the job or the lock.
func TestLossIsSignaledFirst(t *testing.T) {
	eachLease(t, func(t *testing.T, f *leaseFixture, c client, what string) {
		var disconnected atomic.Bool
		script := f.start(c, what, "2", func(action string, w http.ResponseWriter, r *http.Request) bool {
			switch {
			case action == "take" || action == "acquire":
				f.delay(w, r, func() { time.Sleep(400 * time.Millisecond) }) // the latency of the response
			case action == "extend" && disconnected.Load():
				<-r.Context().Done()
			default:
				return false
			}
			return true
		})
		script.Expect("^started")
		disconnected.Store(true)
		f.takeOver(what)
		if got := script.Ask("state"); got != "lost" {
			t.Errorf("another worker has the %s, and the client reports %q", what, got)
		}
	})
}

// While the work runs, a client keeps renewing the granted lease, even after a failed renewal. In Node.js it does so
// even though the worker's signal was aborted.
func TestRenewalContinues(t *testing.T) {
	eachLease(t, func(t *testing.T, f *leaseFixture, c client, what string) {
		var started, failed atomic.Bool
		renewed := make(chan struct{}, 1)
		script := f.start(c, what, "14400", func(action string, w http.ResponseWriter, r *http.Request) bool {
			if query := r.URL.Query(); query.Has("lease") { // Simulate the server's cap on leases.
				query.Set("lease", "2s")
				r.URL.RawQuery = query.Encode()
			}
			if action != "extend" || !started.Load() {
				return false
			}
			if !failed.Swap(true) {
				w.WriteHeader(http.StatusBadGateway)
				return true
			}
			select {
			case renewed <- struct{}{}:
			default:
			}
			return false
		})
		script.Expect("^started")
		started.Store(true)
		select {
		case <-renewed:
		case <-time.After(20 * time.Second):
			t.Error("the client does not renew the lease")
		}
	})
}
