package clients

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// An update works for the largest value, and a stream without a consumer rejects an oversized item.
func TestLargestValues(t *testing.T) {
	tier.Need(t, tier.CI, "it sends about 30 MiB")
	eachClient(t, func(t *testing.T, c client) {
		proctest.Start(t, c.command(t, serve(t, mapAndLockHandler(t)), "limits", "sizes")).Finish()
	})
}

// The default timeout ends a large request that a server rejects again and again after a wait.
func TestTimeoutLimitsRepeatedUploads(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for a timeout")
	eachClient(t, func(t *testing.T, c client) {
		handler := mapAndLockHandler(t)
		var uploads atomic.Int32
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPut {
				handler.ServeHTTP(w, r)
				return
			}
			uploads.Add(1)
			io.Copy(io.Discard, r.Body)
			time.Sleep(time.Second)
			http.Error(w, `{"code":"unavailable","message":"no quorum","effect":"none"}`, http.StatusServiceUnavailable)
		}))
		proctest.Start(t, c.command(t, url, "limits", "timeout")).Finish()
		if n := uploads.Load(); n > 6 { // A busy host can hedge each of the three attempts.
			t.Errorf("got %d uploads of one second each within a timeout of three seconds", n)
		}
	})
}

// A waiter has its place among the waiters of a lock before its first long poll, and takes it to the next server.
func TestPlaceSurvivesFirstLongPoll(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		lock := must[*collections.Lock](t)(collections.NewLock(gateway, "nightly"))
		lease, err := lock.Acquire(t.Context())
		check(t, err)
		handler := web.Handler(gateway)
		var hasFailed atomic.Bool
		front := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			wait, _ := time.ParseDuration(r.URL.Query().Get("wait"))
			if strings.HasSuffix(r.URL.Path, "/acquire") && wait >= time.Second {
				if r.URL.Query().Get("place") == "" {
					t.Errorf("the poll %s has no place", r.URL)
				}
				if !hasFailed.Swap(true) {
					panic(http.ErrAbortHandler)
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
			}
			handler.ServeHTTP(w, r)
		})
		proctest.Start(t, c.command(t, serve(t, front)+","+serve(t, front), "limits", "place")).Finish()
	})
}
