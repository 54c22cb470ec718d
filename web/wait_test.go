package web

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// awaitRequests waits until h has exactly n requests in flight.
func awaitRequests(t *testing.T, h *server, n int) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); len(h.requestSlots) != n; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d requests are in flight, want %d", len(h.requestSlots), n)
		}
	}
}

// startPost sends a pinned POST with an Idempotency-Key in the background, and returns a function that disconnects the client.
func (c *client) startPost(path, key, server string) (disconnect func()) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.t.Context())
	req, err := http.NewRequestWithContext(ctx, "POST", c.base+path, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	req.Header.Set("Idempotency-Key", key)
	req.Header.Set(serverHeader, server)
	go func() {
		if res, err := c.http.Do(req); err == nil {
			res.Body.Close()
		}
	}()
	return cancel
}

// A client that disconnects while it waits gets no job or lock, even with an Idempotency-Key. A retry does get the job
// or lock.
func TestDisconnectCancelsWait(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ name, path, want string }{
		{"take", "api/queues/mails/take?wait=1m", `"attempt":1,`},
		{"acquire", "api/locks/nightly/acquire?wait=1m", `"token":`},
	} {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				program, gateway := twoNodes(t)
				q := must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](program, "mails"))
				lease, err := must[*collections.Lock](t)(collections.NewLock(program, "nightly")).Acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				h := Handler(gateway).(*server)
				c := serveHandler(t, gateway, h)
				c.want(200, "", "GET", "api/queues/mails?strong", "")
				c.want(200, "", "GET", "api/locks/nightly?strong", "")
				awaitRequests(t, h, 0)

				disconnect := c.startPost(x.path, "k", h.id)
				awaitRequests(t, h, 1)
				disconnect()
				awaitRequests(t, h, 0)

				// The retry arrives before the server notices that the first connection is lost.
				disconnect = c.startPost(x.path, "k", h.id)
				awaitRequests(t, h, 1)
				body := make(chan string, 1)
				go func() {
					defer close(body)
					body <- c.want(200, x.want, "POST", x.path, "", "Idempotency-Key", "k", serverHeader, h.id)
				}()
				awaitRequests(t, h, 2)
				disconnect()
				awaitRequests(t, h, 1)
				for _, key := range []string{"a", "b"} {
					if _, err := q.Push(t.Context(), 0, key, "mail"); err != nil {
						t.Fatal(err)
					}
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Fatal(err)
				}
				c.want(200, <-body, "POST", x.path, "", "Idempotency-Key", "k", serverHeader, h.id)
				c.want(200, `"key":"b","value":"mail","state":"ready",`, "GET", "api/queues/mails?strong", "")
			})
		})
	}
}

// A short wait on an empty queue returns on time, and is still long enough to claim a ready job.
func TestTakeWithShortWait(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		q := must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](program, "mails"))
		if _, err := q.Push(t.Context(), 0, "a", "mail"); err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		c.want(200, `"attempt":1,`, "POST", "api/queues/mails/take?wait=1ns&lease=1h", "")
		start := time.Now()
		c.want(204, "", "POST", "api/queues/mails/take?wait=100ms", "")
		if took := time.Since(start); took < 100*time.Millisecond || took >= 2*time.Second {
			t.Errorf("wait=100ms took %v", took)
		}
	})
}
