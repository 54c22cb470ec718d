package web

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// serveQueue serves a node that has the queue q. If slow is set, the queue retries a failed job after an hour.
func serveQueue(t *testing.T, slow bool) (*client, *collections.PriorityQueue[int, string, string]) {
	t.Helper()
	net := vtime.Net(t, 1).Node(0)
	q := must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](net, "q"))
	if slow {
		if _, err := q.SetPolicy(t.Context(), collections.JobPolicy{Backoff: time.Hour}); err != nil {
			t.Fatal(err)
		}
	}
	return serve(t, net), q
}

// takeJob claims a job of the queue q, and returns it with its path.
func (c *client) takeJob() (j job, path string) {
	c.t.Helper()
	if err := json.Unmarshal([]byte(c.want(200, "", "POST", "api/queues/q/take?wait=10s", "")), &j); err != nil {
		c.t.Fatal(err)
	}
	return j, "api/queues/q/jobs/" + j.ID
}

func TestFailAppliesPolicy(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, true)
		c.want(200, "", "PUT", "api/queues/q?key=a", "x")
		_, path := c.takeJob()
		c.want(400, "JSON string", "POST", path+"/fail", `{"error":"x"}`, "Content-Type", "application/json")
		c.want(200, `"ok":true`, "POST", path+"/fail", "mail server down")
		c.want(409, "aborted", "POST", path+"/fail", "again")
		var page jobs
		if err := json.Unmarshal([]byte(c.want(200, `"state":"delayed"`, "GET", "api/queues/q?strong", "")), &page); err != nil {
			t.Fatal(err)
		}
		listed := page.Entries[0]
		if backoff := listed.Until.Sub(listed.Enqueued); listed.LastError != "mail server down" || backoff < 45*time.Minute || backoff > 76*time.Minute {
			t.Errorf("got the error %q and a backoff of %v", listed.LastError, backoff)
		}
		c.want(200, `"ok":true`, "POST", "api/queues/q/retry?key=a", "")
		if j, _ := c.takeJob(); j.LastError != listed.LastError || !j.Enqueued.Equal(listed.Enqueued) {
			t.Errorf("took %+v, listed %+v", j, listed)
		}
	})
}

func TestOnlyFailureUsesAttempt(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, false)
		c.want(200, "", "PUT", "api/queues/q?key=a", "x", "traceparent", testTraceparent)
		for _, action := range []string{"/extend", "/snooze", "/fail"} {
			j, path := c.takeJob()
			c.want(200, `"ok":true`, "POST", path+action, "")
			if action == "/extend" {
				c.want(200, `"ok":true`, "POST", path+"/snooze?delay=1ms", "")
			}
			if j.Attempt != 1 {
				t.Errorf("attempt %d after snoozing, want 1", j.Attempt)
			}
		}
		j, path := c.takeJob()
		if j.Attempt != 2 {
			t.Errorf("attempt %d, want 2", j.Attempt)
		}
		c.want(200, `"ok":true`, "POST", path+"/fail?permanent", `"no such user"`, "Content-Type", "application/json")
		c.want(200, `"last_error":"no such user","failed_at":"`, "GET", "api/queues/q?strong&state=failed", "")
	})
}

func TestReplacementWaitsForWorker(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, q := serveQueue(t, true)
		for _, action := range []string{"/done", "/return", "/fail", "/snooze?delay=1h"} {
			c.want(200, "", "PUT", "api/queues/q?key=a", "old")
			_, path := c.takeJob()
			c.want(200, "", "PUT", "api/queues/q?key=a", "new")
			c.want(409, `"superseded":true`, "POST", path+"/extend?lease=1h", "")
			c.want(204, "", "POST", "api/queues/q/take", "")
			for j := range q.Jobs() {
				if delay := j.Until.Sub(j.Enqueued); delay < 59*time.Minute {
					t.Errorf("the replacement is delayed by %v, want the extended lease", delay)
				}
			}
			c.want(409, "aborted", "POST", path+action, "")
			j, path := c.takeJob()
			if string(j.Value) != `"new"` || j.Attempt != 1 || j.LastError != "" {
				t.Errorf("after %s: took %+v", action, j)
			}
			c.want(200, "", "POST", path+"/done", "")
		}
	})
}

const testTraceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

// A node without tracing passes the trace context of a push on to the worker, and ignores malformed headers.
func TestPushForwardsTraceContext(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, true)
		valid := traceContext{testTraceparent, "vendor=1", "user=ann"}
		for _, x := range []struct {
			method, query, parent, ifNoneMatch string
			want                               traceContext
		}{
			{"POST", "", testTraceparent, "", valid},
			{"PUT", "?key=a&delay=1ms", testTraceparent, "", valid},
			{"PUT", "?key=a", testTraceparent, "*", valid},
			{"POST", "", "01" + testTraceparent[2:] + "-future", "", valid},
			{"POST", "", testTraceparent + "-extra", "", traceContext{}},
			{"POST", "", "00-" + strings.Repeat("0", 32) + testTraceparent[35:], "", traceContext{}},
			{"POST", "", "garbage", "", traceContext{}},
		} {
			headers := []string{"traceparent", x.parent, "tracestate", valid.State, "baggage", valid.Baggage, "Idempotency-Key", x.query + x.parent}
			if x.ifNoneMatch != "" {
				headers = append(headers, "If-None-Match", x.ifNoneMatch)
			}
			c.want(200, "", x.method, "api/queues/q"+x.query, "x", headers...)
			j, path := c.takeJob()
			if j.Trace != x.want {
				t.Errorf("%+v: got %+v", x, j.Trace)
			}
			c.want(200, "", "POST", path+"/done", "")
		}
	})
}

func TestFailSeparatesTraceback(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, true)
		for body, want := range map[string]string{
			`{"message":"a\nb","traceback":"c"}`: `"last_error":"a\nb","traceback":"c"`,
			`"a\n    at least 3"`:                `"last_error":"a\n    at least 3","finished_at"`,
		} {
			c.want(200, "", "PUT", "api/queues/q?key=a", "x")
			_, path := c.takeJob()
			c.want(200, "", "POST", path+"/fail?permanent", body, "Content-Type", "application/json")
			c.want(200, want, "GET", "api/queues/q/status?key=a", "")
		}
	})
}
