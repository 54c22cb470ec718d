package jobs_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

type invoice struct {
	Customer string `mosaik:"customer"`
	Cents    int    `mosaik:"cents"`
}

// Go programs and clients of the HTTP API exchange jobs, whichever of them has declared the types of the queue.
func TestInteroperatesWithHTTP(t *testing.T) {
	for _, first := range []string{"Go", "HTTP"} {
		t.Run(first, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := testnet.Simulated(t, 2)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				net.DiscoverAll(ctx)
				open := jobs.Open[invoice]
				if first == "HTTP" { // a replica without types, as in mosaik node
					must(collections.NewPriorityQueue[collections.JSON, collections.JSON, collections.JSON](net.Node(0), "invoices", collections.ExpectMembers(1), collections.Voter()))
					open = jobs.Connect[invoice]
				}
				q := must(open(net.Node(1), "invoices", collections.ExpectMembers(1)))
				check(q.Client().When().Online(ctx))
				api := web.Handler(net.Node(0), web.Authorize(func(*http.Request) error { return nil }))
				send := func(method, path, body, want string) {
					t.Helper()
					w := httptest.NewRecorder()
					r := httptest.NewRequestWithContext(ctx, method, "/api/queues/invoices"+path, strings.NewReader(body))
					r.Header.Set("Content-Type", "application/json")
					api.ServeHTTP(w, r)
					if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) {
						t.Fatalf("%s %s: got %d %s, want %s", method, path, w.Code, w.Body, want)
					}
				}

				send("PUT", "?key=17", `{"customer": "ann", "cents": 100}`, "")
				must(q.Enqueue(ctx, invoice{"bob", 200}, jobs.Key("18"), jobs.Priority(3)))
				send("POST", "/take", "", `"priority":3,"key":"18","value":{"c`)
				working, stop := context.WithCancel(ctx)
				check(q.Run(working, jobs.Pool{}, func(_ context.Context, job *jobs.Job[invoice]) error {
					stop()
					if job.Key() != "17" || job.Value() != (invoice{"ann", 100}) {
						t.Errorf("got the job %q with %+v", job.Key(), job.Value())
					}
					return nil
				}))
				send("GET", "/jobs/stats", "", `"completed":1`)
			})
		})
	}
}
