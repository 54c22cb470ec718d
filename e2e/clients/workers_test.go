package clients

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// A pool takes the backlog of an ordered worker group in batches, and runs each item once, except for the 10 that fail first.
func TestWorkerBatches(t *testing.T) {
	const items = 1000
	type item struct{ Key int }
	eachClient(t, func(t *testing.T, c client) {
		for _, fault := range []string{"none", "lost responses", "no route", "roll-out", "rollback", "trim"} {
			t.Run(fault, func(t *testing.T) {
				t.Parallel()
				gateway := testnet.Loopback(t, 1).Node(0)
				log := must[*collections.Log[item]](t)(collections.NewLog[item](gateway, "items"))
				values := make([]item, items)
				for i := range values {
					values[i].Key = i % 100
				}
				_, err := log.Append(t.Context(), values...)
				check(t, err)
				var batches, requests atomic.Int32
				handler := web.Handler(gateway)
				url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if r.Method == http.MethodPost {
						requests.Add(1)
					}
					if strings.HasSuffix(r.URL.Path, "/jobs/batch") {
						if !claims(r) && batches.Load() == 4 { // The fifth batch meets the faults, and must have claims to lose.
							handler.ServeHTTP(w, r)
							return
						}
						switch n := batches.Add(1); {
						case fault == "lost responses" && n%10 == 3, fault == "roll-out" && n == 5:
							handler.ServeHTTP(httptest.NewRecorder(), r)
							panic(http.ErrAbortHandler)
						case fault == "rollback" && n == 5:
							panic(http.ErrAbortHandler)
						case fault == "no route", fault == "roll-out" && n > 5 && n < 9, fault == "rollback" && n > 5:
							r.URL.Path += "es" // The server rejects the batch.
						case fault == "trim" && n == 3:
							if err := log.Trim(r.Context(), collections.AtOffset(701)); err != nil {
								t.Error(err)
							}
						}
					}
					handler.ServeHTTP(w, r)
				}))
				script := proctest.Start(t, c.command(t, url, "workers"))
				var failed, finished, lost int
				_, err = fmt.Sscan(script.Next(), &failed, &finished, &lost)
				check(t, err)
				script.Finish()
				if trims := fault == "trim"; finished+lost != items || trims != (lost > 0) || !trims && failed != 10 {
					t.Errorf("%d attempts have failed and %d have succeeded, and %d items were reported as lost", failed, finished, lost)
				}
				t.Logf("%d requests, of which %d were batches", requests.Load(), batches.Load())
				if fault == "none" && requests.Load() > items/2 || fault == "no route" && batches.Load() > 4 {
					t.Error("the pool has sent too many requests")
				}
				if batches.Load() == 0 || fault != "no route" && batches.Load() < 7 {
					t.Error("the pool has sent too few batches to meet the fault")
				}
			})
		}
	})
}

// A pool without finished jobs repeats a batch with an unknown outcome also after a slow failover, so that its claims do not expire.
func TestBatchOutlastsSlowFailover(t *testing.T) {
	const outage = 1100 * time.Millisecond // over a quarter of the script's lease
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		log := must[*collections.Log[int]](t)(collections.NewLog[int](gateway, "items"))
		_, err := log.Append(t.Context(), make([]int, 20)...)
		check(t, err)
		var mu sync.Mutex
		var lostAt time.Time
		var rejected, repeated bool
		handler := web.Handler(gateway)
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasSuffix(r.URL.Path, "/jobs/batch") || !claims(r) {
				handler.ServeHTTP(w, r)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			switch {
			case lostAt.IsZero():
				handler.ServeHTTP(httptest.NewRecorder(), r)
				lostAt = time.Now()
				panic(http.ErrAbortHandler)
			case time.Since(lostAt) < outage:
				panic(http.ErrAbortHandler)
			case !rejected:
				rejected = true
				r.URL.Path += "es" // The server rejects the batch.
			default:
				repeated = true // After giving up, a pool sends no batch for a minute.
			}
			handler.ServeHTTP(w, r)
		}))
		proctest.Start(t, c.command(t, url, "busy_workers")).Finish()
		mu.Lock()
		defer mu.Unlock()
		if !repeated {
			t.Errorf("the pool has not repeated the batch; it was rejected: %t", rejected)
		}
	})
}

// claims reports whether a request is a batch that claims jobs. The body remains readable.
func claims(r *http.Request) bool {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	return !bytes.Contains(body, []byte(`"take":[]`))
}
