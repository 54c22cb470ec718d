package fleettest

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// Two of three servers restart, and the third stays down. The first step proceeds if their address books have its release.
// Otherwise the step waits, and uses no attempt.
func TestFirstStepWhileMemberIsDown(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for name, known := range map[string]bool{"known release": true, "unknown release": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := testnet.Simulated(t, 4)
				net.DiscoverAll(t.Context())
				var stores [3]logstore.Store
				dirs := [3]string{t.TempDir(), t.TempDir(), t.TempDir()}
				start := func(i int) {
					stores[i] = must(pebble.Open(dirs[i]))(t)
					if !known {
						stores[i] = &struct{ logstore.Store }{stores[i]} // hides the address book
					}
					opts := []collections.Option{collections.ExpectMembers(3), collections.WithStorage(stores[i])}
					must(jobs.Open[int](net.Node(i), "orders", opts...))(t)
					must(collections.NewMap[string, int](net.Node(i), "sums", opts...))(t)
				}
				stopAll := func() {
					for i, store := range stores {
						net.Kill(i)
						must(0, store.Close())(t)
					}
				}
				for i := range stores {
					start(i)
				}
				defer stopAll()
				queue := must(jobs.Connect[int](net.Node(3), "orders"))(t)
				sums := must(collections.NewMapClient[string, int](net.Node(3), "sums"))(t)
				must(0, queue.SetPolicy(t.Context(), jobs.Policy{MaxAttempts: 1}))(t)
				must(queue.Enqueue(t.Context(), 1))(t)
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
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					err := queue.Run(ctx, jobs.Pool{}, func(ctx context.Context, _ *jobs.Job[int]) error {
						_, err := sums.Add(collections.Step(ctx, "sum"), "sum", 1)
						return err
					})
					cancel()
					must(0, err)(t)
					if s := must(queue.Stats(t.Context()))(t); s.FailedAttempts > 0 || (s.Completed == 1) != (known || i == 2) {
						t.Errorf("with %d servers: %+v", i+1, s)
					}
				}
				if sum, _, err := sums.Get(t.Context(), "sum"); sum != 1 {
					t.Errorf("the sum is %d, %v; want 1", sum, err)
				}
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
	must(0, json.Unmarshal([]byte(send("POST", "queues/orders/take", "")), &job))(t)
	claim := "queues/orders/jobs/" + job.ID
	for _, got := range []string{send("POST", claim+"/stable-id", ""), send("PUT", "maps/sums?key=a&step=a&claim="+claim, "1")} {
		if !strings.Contains(got, `"format_pending":true`) {
			t.Errorf("got the response %s", got)
		}
	}
	send("POST", claim+"/snooze", "")
}
