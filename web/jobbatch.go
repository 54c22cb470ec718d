package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// Limits of a jobBatch.
const (
	maxBatchJobs   = 64      // claims, completions and renewals each
	maxBatchResult = 8 << 10 // bytes of a result
)

// largeBatch is the total size of the values, in bytes, above which the response to a jobBatch has IDs.
const largeBatch = 64 << 10

// jobBatch is the JSON form of a [clientopt.JobBatch].
type jobBatch struct {
	Worker string          `json:"worker"`
	Take   []uint64        `json:"take,omitempty"`
	Done   []jobCompletion `json:"done,omitempty"`
	Extend []string        `json:"extend,omitempty"` // IDs of jobs
}

type jobCompletion struct {
	ID     string          `json:"id"`
	Result json.RawMessage `json:"result,omitempty"`
}

// jobBatchResult is the response of a queue to a jobBatch.
type jobBatchResult struct {
	// IDs lists the IDs of Jobs if those are large. It comes first, so that a client can renew them during the download.
	IDs  []string `json:"ids,omitempty"`
	Jobs []job    `json:"jobs"`
	batchOutcome
}

// itemBatchResult is the response of a worker group to a jobBatch.
type itemBatchResult struct {
	IDs  []string `json:"ids,omitempty"` // see jobBatchResult
	Jobs []logJob `json:"jobs"`
	batchOutcome
	// Trimmed is the error that a take would have got because the group has lost items.
	Trimmed *problem `json:"trimmed,omitempty"`
}

// batchOutcome has the fields that the responses to a jobBatch share.
type batchOutcome struct {
	Done  []string `json:"done"` // completed, lost or rejected
	Ready int      `json:"ready"`
	// Extended is false for each job in Extend that was lost, replaced or removed.
	Extended []bool `json:"extended,omitempty"`
}

func batchOutcomeOf[J any](result clientopt.JobBatchResult[J], extended []bool) batchOutcome {
	out := batchOutcome{Done: []string{}, Ready: result.Ready, Extended: extended}
	for _, state := range result.Done {
		out.Done = append(out.Done, string(state))
	}
	return out
}

type leasedJob = collections.LeasedJob[collections.JSON, collections.JSON, collections.JSON]

func jobBatchRoute() *route {
	return &route{method: "POST", path: "api/queues/{name}/jobs/batch", summary: "Extend, complete and claim several jobs without waiting",
		serve: runJobBatch, access: scope.Consume, request: jobBatch{}, response: jobBatchResult{}, repeatable: true, params: []param{leaseParam, timeoutParam}}
}

func runJobBatch(ctx context.Context, c *call) (response, error) {
	batch, extended, err := startBatch(ctx, c)
	if err != nil {
		return response{}, err
	}
	result, err := jsoncollection.BackendOf(c.collection.Client).RunJobBatch(withWorker(ctx, c.http.Header), batch)
	out := jobBatchResult{Jobs: []job{}, batchOutcome: batchOutcomeOf(result, extended)}
	for _, j := range result.Jobs {
		out.Jobs = append(out.Jobs, jobOf(j, batch.Lease))
	}
	out.IDs = idsIfLarge(out.Jobs, func(j job) (string, int) { return j.ID, len(j.Value) })
	return response{value: out}, err
}

func runItemBatch(ctx context.Context, c *call) (response, error) {
	w, err := consumerOf(c).startingWorkers()
	if err != nil {
		return response{}, err
	}
	batch, extended, err := startBatch(ctx, c)
	if err != nil {
		return response{}, err
	}
	result, err := jsoncollection.BackendOf(c.collection.Client).RunItemBatch(withWorker(c.params.withExisting(ctx), c.http.Header), w, batch)
	out := itemBatchResult{Jobs: []logJob{}, batchOutcome: batchOutcomeOf(result, extended), Trimmed: logProblem(result.Loss)}
	for _, j := range result.Jobs {
		out.Jobs = append(out.Jobs, logJobOf(j, batch.Lease))
	}
	out.IDs = idsIfLarge(out.Jobs, func(j logJob) (string, int) { return j.ID, len(j.Value) })
	return response{value: out}, err
}

// startBatch decodes the jobBatch of a request and executes its renewals. They come first, so that the claims do not take over a
// job whose lease has just expired.
func startBatch(ctx context.Context, c *call) (batch clientopt.JobBatch, extended []bool, err error) {
	if err := checkBatchLengths(c.body.trimmed()); err != nil {
		return batch, nil, err
	}
	var in jobBatch
	if err := c.body.decodeObject(&in); err != nil {
		return batch, nil, err
	}
	if in.Worker == "" || len(in.Worker) > maxIdempotencyKeyLen {
		return batch, nil, invalidf("worker", "worker must be a random name of 1 to %d bytes", maxIdempotencyKeyLen)
	}
	batch = clientopt.JobBatch{Worker: in.Worker, Take: in.Take, Lease: c.params.lease()}
	for _, done := range in.Done {
		if len(done.Result) > maxBatchResult {
			return batch, nil, invalidf("result", "a result in a batch has at most %d bytes; complete the job separately", maxBatchResult)
		}
		_, token, _ := strings.Cut(done.ID, ".")
		batch.Done = append(batch.Done, clientopt.Completion{Token: token, Result: done.Result})
	}
	extended, err = extendJobs(ctx, c, in.Extend)
	return batch, extended, err
}

// checkBatchLengths counts the elements of a jobBatch before they are decoded, which can take 40 times the size of their text.
func checkBatchLengths(body jsonvalue.Raw) error {
	if !json.Valid(body) {
		return nil // Decoding reports the error before it allocates.
	}
	total := 0 // A repeated field is rejected only after it was decoded.
	for _, list := range body.Members() {
		n := list.Len()
		total += n
		if n > maxBatchJobs || total > 3*maxBatchJobs {
			return invalidf("", "a batch can claim, complete and extend at most %d jobs each", maxBatchJobs)
		}
	}
	return nil
}

// idsIfLarge returns the IDs of jobs whose values exceed largeBatch, and otherwise nil.
func idsIfLarge[J any](jobs []J, describe func(J) (id string, size int)) []string {
	ids, total := make([]string, len(jobs)), 0
	for i, j := range jobs {
		id, size := describe(j)
		ids[i], total = id, total+size
	}
	if total <= largeBatch {
		return nil
	}
	return ids
}

// extendJobs extends the leases concurrently, so that they share commits.
func extendJobs(ctx context.Context, c *call, ids []string) ([]bool, error) {
	queue, lease := c.jobs(), c.params.lease()
	extended, errs := make([]bool, len(ids)), make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			_, token, _ := strings.Cut(id, ".")
			err := queue.ExtendLease(ctx, collections.LeaseToken(token), lease)
			extended[i] = err == nil
			if !errors.Is(err, collections.ErrLost) {
				errs[i] = err
			}
		})
	}
	wg.Wait()
	return extended, cmp.Or(errs...)
}
