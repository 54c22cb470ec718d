package web

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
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

func TestItemBatch(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		const group = "logs/c/workers/w"
		decode := func(text string, v any) {
			if err := json.Unmarshal([]byte(text), v); err != nil {
				c.t.Fatal(err)
			}
		}
		send := func(node int, query, take string, done ...logJob) (r itemBatchResult) {
			c.t.Helper()
			in := jobBatch{Worker: "w"}
			for _, j := range done {
				in.Done = append(in.Done, jobCompletion{j.ID, json.RawMessage("1")})
			}
			decode(take, &in.Take)
			reply := c.want(node, 200, "", "POST "+query, string(valueOf[[]byte](c.t)(json.Marshal(in))))
			decode(reply.body, &r)
			return r
		}
		expect := func(r itemBatchResult, want string) {
			c.t.Helper()
			got := fmt.Sprint(r.Done, " ready=", r.Ready > 0)
			for _, j := range r.Jobs {
				got += fmt.Sprintf(" %d/%d", j.Offset, j.Attempt)
			}
			if got != want {
				c.t.Fatalf("got %s, want %s", got, want)
			}
		}
		const path = group + "/jobs/batch?order_by=k"
		expect(send(outsider, path, "[1]"), "[] ready=false") // The log has no types yet.
		c.want(0, 200, "", "POST logs/c/batch", `[{"k":"a"}, {"k":"a"}, {"k":"b"}, {"k":"a"}, {"k":"b"}]`)
		first := send(outsider, path, "[2,1,1]")
		expect(first, "[] ready=true 1/1 3/1")

		var foreign logJob
		decode(c.want(0, 200, `"more":true`, "POST logs/c/workers/other/take", "").body, &foreign)
		second := send(0, path, "[3,2,2]", first.Jobs[0], foreign)
		expect(second, "[completed rejected] ready=true 2/1")
		repeated := send(1, path, "[3,2,2]", first.Jobs[0], foreign)
		expect(repeated, "[lost rejected] ready=true 2/1")
		if repeated.Jobs[0].ID != second.Jobs[0].ID {
			c.t.Errorf("the repetition has returned the job %s instead of %s", repeated.Jobs[0].ID, second.Jobs[0].ID)
		}
		expect(send(2, "logs/c/workers/other/jobs/batch", "[3,2,2,1,1]"), "[] ready=false 2/1 3/1 4/1 5/1")

		c.want(0, 200, "", "POST "+group+"/jobs/"+first.Jobs[1].ID+"/return", "")
		expect(send(2, path, "[2,1,1]"), "[] ready=false") // A late repetition claims nothing.
		c.want(2, 400, "is ordered by", "POST "+group+"/jobs/batch?order_by=id", `{"worker":"w","take":[4]}`)
		expect(send(2, path, "[4,3,3]", second.Jobs[0]), "[completed] ready=true 3/2 4/1")
		c.want(1, 200, `"extended":[false]`, "POST "+path, fmt.Sprintf(`{"worker":"w","extend":[%q]}`, second.Jobs[0].ID))

		// Each item has its own identity.
		if a, b := first.Jobs[0].Identity, first.Jobs[1].Identity; a == "" || b == "" || a == b {
			c.t.Errorf("the items have the identities %q and %q", a, b)
		}

		c.trim()
		if r := send(outsider, path, "[5]"); r.Trimmed == nil || r.Trimmed.Lost == 0 || len(r.Jobs) > 0 {
			c.t.Errorf("after a loss, the batch has returned %+v", r)
		}
		if r := send(outsider, path, "[6]"); r.Trimmed != nil || len(r.Jobs) != 1 {
			c.t.Errorf("the next batch has returned %+v", r)
		}
	})
}

// batchSources are the paths of a queue and of a worker group, with the paths that add a job to them.
var batchSources = map[string]string{"queues/c": "queues/c", "logs/c/workers/w": "logs/c"}

// sendBatch claims up to maxBatchJobs jobs with a sequence number.
func (c *cluster) sendBatch(node int, source string, sequence uint64) (ids []string, ready int) {
	c.t.Helper()
	body := valueOf[[]byte](c.t)(json.Marshal(jobBatch{Worker: "w", Take: slices.Repeat([]uint64{sequence}, maxBatchJobs)}))
	var r struct {
		Jobs []struct {
			ID      string
			Attempt int
		}
		Ready int
	}
	if err := json.Unmarshal([]byte(c.want(node, 200, "", "POST "+source+"/jobs/batch?lease=1h", string(body)).body), &r); err != nil {
		c.t.Fatal(err)
	}
	for _, j := range r.Jobs {
		if j.Attempt != 1 {
			c.t.Errorf("the job %s of %s has the attempt %d", j.ID, source, j.Attempt)
		}
		ids = append(ids, j.ID)
	}
	return ids, r.Ready
}

// jsonStringOfSize returns a JSON string with a number of characters.
func jsonStringOfSize(size int) string { return `"` + strings.Repeat("x", size) + `"` }

func TestBatchIsBoundedInBytes(t *testing.T) {
	withCluster(t, []*kind{queueKind, logKind}, func(c *cluster) {
		for source, target := range batchSources {
			for range 10 {
				c.want(0, 200, "", "POST "+target, jsonStringOfSize(900_000))
			}
			for i, want := range []int{4, 4, 2} {
				time.Sleep(time.Second) // All members apply the pushes and the releases.
				ids, ready := c.sendBatch([]int{outsider, 0, 1}[i], source, uint64(i+1))
				if len(ids) != want || (ready > 0) != (i < 2) {
					c.t.Fatalf("batch %d of %s has %d jobs and reports %d as ready, want %d jobs", i, source, len(ids), ready, want)
				}
				if repeated, _ := c.sendBatch(2, source, uint64(i+1)); !slices.Equal(repeated, ids) {
					c.t.Fatalf("the repetition has returned %v instead of %v", repeated, ids)
				}
			}
		}
	})
}

// The claims of a Go client share requests too, and those that do not fit are sent again.
func TestConcurrentTakesOfLargeJobs(t *testing.T) {
	withCluster(t, []*kind{queueKind}, func(c *cluster) {
		const jobs = 12
		for range jobs {
			c.want(0, 200, "", "POST queues/c", jsonStringOfSize(900_000))
		}
		q := must[*jsonQueue](c.t)(collections.NewPriorityQueueClient[collections.JSON, collections.JSON, collections.JSON](c.Node(outsider), "c"))
		ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
		defer cancel()
		var takers sync.WaitGroup
		for range jobs {
			takers.Go(func() {
				if _, err := q.Take(ctx, time.Hour); err != nil {
					c.t.Error(err)
				}
			})
		}
		takers.Wait()
	})
}

// The trimmed items of a repeated batch leave room for claims that its first attempt has released.
func TestRepeatedBatchOmitsReleasedItems(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		const source = "logs/c/workers/w"
		for range 3 {
			c.want(0, 200, "", "POST logs/c", jsonStringOfSize(1_500_000))
		}
		time.Sleep(time.Second)
		first, _ := c.sendBatch(0, source, 1)
		c.want(0, 200, "", "POST logs/c/trim?before=2", "")
		time.Sleep(time.Second)
		if repeated, _ := c.sendBatch(1, source, 1); len(first) != 2 || !slices.Equal(repeated, first[1:]) {
			c.t.Errorf("the batch has returned %v, and its repetition %v", first, repeated)
		}
	})
}

func TestBatchReservesMemory(t *testing.T) {
	withCluster(t, []*kind{queueKind, logKind}, func(c *cluster) {
		memory := &c.handlers[1].(*server).memory
		for source, target := range batchSources {
			c.want(0, 200, "", "POST "+target, jsonStringOfSize(128<<10))
			time.Sleep(time.Second)
			taken, body := memory.charge(forMediumResults, memory.limit/2), `{"worker":"w","take":[1]}`
			if r := c.do(1, "POST "+source+"/jobs/batch", body); !strings.Contains(r.body, `"effect":"unknown"`) || !strings.Contains(r.body, "MiB of memory") {
				c.t.Errorf("without memory, a batch of %s got %.300s", source, r.body)
			}
			taken.release()
			c.want(1, 200, `"attempt":1`, "POST "+source+"/jobs/batch", body)
		}
		if used := memory.usage(forMediumResults); used != 0 {
			c.t.Errorf("%d bytes are still reserved", used)
		}
	})
}

func TestOversizedBatchIsNotDecoded(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, true)
		// Decoding would report the unknown field.
		for _, lists := range []string{`"done":[` + strings.Repeat("{},", 100_000) + "{}],", strings.Repeat(`"done":[{}],`, 1000)} {
			c.want(400, "at most 64", "POST", "api/queues/q/jobs/batch", `{"unknown":1,`+lists+`"worker":"w"}`)
		}
	})
}

// A batch does not complete a job with a token of another collection, even if its key and its number match.
func TestBatchRejectsForeignToken(t *testing.T) {
	withCluster(t, []*kind{queueKind, logKind}, func(c *cluster) {
		for source, target := range batchSources {
			c.want(0, 200, "", "POST "+target, `"x"`)
			own := c.want(0, 200, "", "POST "+source+"/take", "").id()
			attempt, token, _ := strings.Cut(own, ".")
			credential := valueOf[[]byte](c.t)(base64.RawURLEncoding.DecodeString(token))
			credential[1]++ // Only this checksum depends on the collection.
			foreign := attempt + "." + base64.RawURLEncoding.EncodeToString(credential)
			for _, x := range []struct{ id, want string }{{foreign, "rejected"}, {own, "completed"}} {
				c.want(0, 200, `"done":["`+x.want+`"]`, "POST "+source+"/jobs/batch", fmt.Sprintf(`{"worker":"w","done":[{"id":%q}]}`, x.id))
			}
		}
	})
}
