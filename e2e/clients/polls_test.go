package clients

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// A client asks for fewer heartbeats while it has many long polls.
func TestHeartbeatsOfManyPolls(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for polls to end")
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		queue := must[*collections.PriorityQueue[int64, string, any]](t)(collections.NewPriorityQueue[int64, string, any](gateway, "idle"))
		check(t, queue.When().Online(t.Context()))
		var (
			mu        sync.Mutex
			intervals []time.Duration
		)
		handler := web.Handler(gateway)
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if interval, err := time.ParseDuration(r.Header.Get("Mosaik-Heartbeat")); err == nil && strings.HasSuffix(r.URL.Path, "/take") {
				mu.Lock()
				intervals = append(intervals, interval)
				mu.Unlock()
			}
			handler.ServeHTTP(w, r)
		}))
		script := proctest.Start(t, c.command(t, url, "polls"))
		script.Expect("^40$")
		script.Expect("^done$")
		script.Finish()
		mu.Lock()
		defer mu.Unlock()
		if slices.Max(intervals) != 1600*time.Millisecond || intervals[len(intervals)-1] != 400*time.Millisecond {
			t.Errorf("the intervals are %v, want up to 1.6 s, and 0.4 s at the end", intervals)
		}
	})
}
