package web

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// valueOf returns a function that fails the test on an error, and otherwise returns the value.
func valueOf[T any](t testing.TB) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// open sends a request and returns the response without reading its body.
func (c *client) open(method, path string, headers ...string) (*http.Response, *bufio.Reader) {
	c.t.Helper()
	req := valueOf[*http.Request](c.t)(http.NewRequestWithContext(c.t.Context(), method, c.base+path, nil))
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res := valueOf[*http.Response](c.t)(c.http.Do(req))
	c.t.Cleanup(func() { res.Body.Close() })
	return res, bufio.NewReader(res.Body)
}

// skipHeartbeats reads n heartbeats of a deferred response.
func skipHeartbeats(t *testing.T, res *http.Response, body *bufio.Reader, n int) {
	t.Helper()
	if res.StatusCode != http.StatusOK || res.Header.Get(deferredHeader) != "true" {
		t.Fatalf("the response is not deferred: %d %v", res.StatusCode, res.Header)
	}
	for range n {
		if line, err := body.ReadString('\n'); line != "\n" {
			t.Fatalf("got %q and %v, want a heartbeat", line, err)
		}
	}
}

func wantRest(t *testing.T, body io.Reader, part string) {
	t.Helper()
	if rest, err := io.ReadAll(body); err != nil || !strings.Contains(string(rest), part) {
		t.Errorf("got %q and %v, want %s", rest, err, part)
	}
}

func TestHeartbeats(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		q := must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](program, "q"))
		c := serve(t, gateway)
		c.want(204, "", "POST", "api/queues/q/take", "") // Only a request without heartbeats waits for the bootstrap.

		res, body := c.open("POST", "api/queues/q/take?wait=1m", heartbeatHeader, "1ms")
		if got := res.Header.Get(heartbeatHeader); got != "100ms" {
			t.Errorf("the interval is %q", got)
		}
		skipHeartbeats(t, res, body, 2)
		valueOf[collections.Outcome[string]](t)(q.Push(t.Context(), 0, "a", "mail"))
		wantRest(t, body, `{"status":200,"body":{"id":`)

		c.want(200, `{"status":204}`, "POST", "api/queues/q/take?wait=2s", "", heartbeatHeader, "100ms")
		c.want(204, "", "POST", "api/queues/q/take", "", heartbeatHeader, "25s")
		c.want(400, `"field":"Mosaik-Heartbeat"`, "POST", "api/queues/q/take", "", heartbeatHeader, "500")

		_, body = c.open("GET", "api/follow?of=queues/q&heartbeat=100ms")
		start := time.Now()
		for comments := 0; comments < 2; {
			if line := valueOf[string](t)(body.ReadString('\n')); strings.HasPrefix(line, ":") {
				comments++
			}
		}
		if took := time.Since(start); took >= defaultLimits.heartbeat {
			t.Errorf("two heartbeats took %v", took)
		}
	})
}

// http.Server.Shutdown does not wait for long polls and event streams.
func TestShutdownEndsLongRequests(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](program, "q"))
		server, c := startServer(t, Handler(gateway), (*httptest.Server).Start)
		defer gateway.Close()
		defer server.Close()
		_, events := c.open("GET", "api/follow?of=queues/q")
		c.want(204, "", "POST", "api/queues/q/take", "")
		res, poll := c.open("POST", "api/queues/q/take?wait=5m", heartbeatHeader, "100ms")
		skipHeartbeats(t, res, poll, 1)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := server.Config.Shutdown(ctx); err != nil {
			t.Fatal(err)
		}
		wantRest(t, poll, `{"status":503,"body":{"code":"unavailable"`)
		wantRest(t, events, `"kind":"ready"`)
	})
}
