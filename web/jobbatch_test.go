package web

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

func TestJobBatchExtends(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, true)
		for _, key := range []string{"extended", "completed", "expired"} {
			c.want(200, "", "PUT", "api/queues/q?key="+key, "x")
		}
		const path = "api/queues/q/jobs/batch"
		var r jobBatchResult
		if err := json.Unmarshal([]byte(c.want(200, "", "POST", path+"?lease=1s", `{"worker":"w","take":[1,1,1]}`)), &r); err != nil {
			t.Fatal(err)
		}
		c.want(200, "", "POST", "api/queues/q/jobs/"+r.Jobs[1].ID+"/done", "")
		body := fmt.Sprintf(`{"worker":"w","extend":[%q,%q,"1.invalid"]}`, r.Jobs[0].ID, r.Jobs[1].ID)
		c.want(200, `"extended":[true,false,false]`, "POST", path+"?lease=1h", body)
		c.want(200, `"key":"expired"`, "POST", "api/queues/q/take?wait=10s", "")
		c.want(204, "", "POST", "api/queues/q/take?wait=1s", "")
		c.want(400, "at most 64", "POST", path, `{"worker":"w","extend":[`+strings.Repeat(`"x",`, maxBatchJobs)+`"x"]}`)
	})
}

func TestJobBatch(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, q := serveQueue(t, true)
		for _, key := range []string{"a", "b", "c", "d"} {
			c.want(200, "", "PUT", "api/queues/q?key="+key, "x")
		}
		c.want(200, `"ready":3`, "POST", "api/queues/q/take", "", "Idempotency-Key", "k", "Mosaik-Idempotency", "replicated")
		batch := func(body string) (r jobBatchResult) {
			t.Helper()
			if err := json.Unmarshal([]byte(c.want(200, "", "POST", "api/queues/q/jobs/batch", body)), &r); err != nil {
				t.Fatal(err)
			}
			return r
		}
		first := batch(`{"worker":"w","take":[1,1]}`)
		if len(first.Jobs) != 2 || first.Ready != 1 {
			t.Fatalf("the first batch returned %+v", first)
		}
		body := fmt.Sprintf(`{"worker":"w","take":[2,2],"done":[{"id":%q},{"id":"1.invalid"}]}`, first.Jobs[0].ID)
		second, repeated := batch(body), batch(body)
		if len(second.Jobs) != 1 || second.Ready != 0 || !slices.Equal(second.Done, []string{"completed", "rejected"}) {
			t.Fatalf("the second batch returned %+v", second)
		}
		if second.Jobs[0].Enqueued.IsZero() {
			t.Errorf("a job that was claimed after a completion lacks its details: %+v", second.Jobs[0])
		}
		if len(repeated.Jobs) != 1 || repeated.Jobs[0].ID != second.Jobs[0].ID || repeated.Done[0] != "lost" {
			t.Errorf("its repetition returned %+v", repeated)
		}
		c.want(200, "", "PUT", "api/queues/q?key=e", "x")
		if late := batch(`{"worker":"w","take":[1,1]}`); len(late.Jobs) != 0 {
			t.Errorf("a late repetition of the first batch returned %+v", late)
		}
		if s := q.Status().Jobs; s.Completed != 1 || s.Taken != 3 || s.Ready != 1 {
			t.Errorf("the queue has %+v", s)
		}
		c.want(400, "worker", "POST", "api/queues/q/jobs/batch", `{"take":[1]}`)
		c.want(400, "at most 64", "POST", "api/queues/q/jobs/batch", `{"worker":"w","take":[`+strings.Repeat("3,", maxBatchJobs)+`3]}`)
	})
}

func TestClaimRecordsWorker(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, true)
		for _, x := range []struct{ route, body, name, want string }{
			{"take", "", "web1:7", `"worker":"web1:7"`},
			{"jobs/batch", `{"worker":"w","take":[1]}`, "web2:8", `"worker":"web2:8"`},
			{"take", "", strings.Repeat("x", maxWorkerSize+1), `x…"`},
		} {
			c.want(200, "", "POST", "api/queues/q", "x")
			c.want(200, "", "POST", "api/queues/q/"+x.route, x.body, workerHeader, x.name)
			c.want(200, x.want, "GET", "api/queues/q", "")
		}
	})
}

func TestItemClaimRecordsWorker(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		const group = "logs/c/workers/w"
		c.want(0, 200, "", "POST logs/c/batch", `[1]`)
		job := c.want(outsider, 200, "", "POST "+group+"/take", "", workerHeader, "web1:7").id()
		c.want(0, 200, "", "POST "+group+"/jobs/"+job+"/fail?permanent", `"invalid"`)
		c.want(0, 200, `"worker":"web1:7"`, "GET "+group+"/jobs/failed", "")
	})
}
