package clients

import (
	"bytes"
	"io"
	"net/http"
	"strconv"
	"strings"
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

// handlerWithNaps returns the handler of a node that has the jobs of the script "overlap".
func handlerWithNaps(t *testing.T) http.Handler {
	t.Helper()
	gateway := testnet.Loopback(t, 1).Node(0)
	queue := must[*collections.PriorityQueue[int64, string, int]](t)(collections.NewPriorityQueue[int64, string, int](gateway, "naps"))
	check(t, queue.When().Online(t.Context()))
	jobs := make([]collections.JobSpec[int64, string, int], 100)
	for i := range jobs {
		jobs[i].Key, jobs[i].Value = strconv.Itoa(i), i*37%100
	}
	_, err := queue.Enqueue(t.Context(), jobs...)
	check(t, err)
	return web.Handler(gateway)
}

// A pool sends further batches while a distant server has not responded, and still completes each job once.
func TestBatchesOverlapAtDistantServer(t *testing.T) {
	tier.Need(t, tier.CI, "it delays requests")
	eachClient(t, func(t *testing.T, c client) {
		var delayed, overlaps atomic.Int32
		handler := handlerWithNaps(t)
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(50 * time.Millisecond)
			if strings.HasSuffix(r.URL.Path, "/jobs/batch") {
				overlaps.Add(delayed.Add(1) - 1)
				time.Sleep(100 * time.Millisecond)
				delayed.Add(-1)
			}
			handler.ServeHTTP(w, r)
		}))
		script := proctest.Start(t, c.command(t, url, "overlap"))
		script.Expect("^100 100$")
		script.Finish()
		if overlaps.Load() == 0 {
			t.Error("the pool has sent one batch at a time")
		}
	})
}

// A Python pool with more workers than a batch can serve does not make the others wait for the response.
func TestBatchesOverlapInLargePool(t *testing.T) {
	t.Parallel()
	var senders sync.Map
	var count atomic.Int32
	overlapped := make(chan struct{})
	handler := handlerWithNaps(t)
	url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/jobs/batch") {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			sender, _, _ := strings.Cut(string(body), ",") // The field "worker" tells another batch from a repetition.
			if _, seen := senders.LoadOrStore(sender, true); !seen && count.Add(1) == 2 {
				close(overlapped)
			}
			select {
			case <-overlapped:
			case <-r.Context().Done():
				return
			}
		}
		handler.ServeHTTP(w, r)
	}))
	script := proctest.Start(t, python.command(t, url, "overlap", "100"))
	script.Expect("^100 100$")
	script.Finish()
}
