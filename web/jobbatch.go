package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// Limits of a jobBatch.
const (
	maxBatchJobs   = 64      // claims, completions and renewals each
	maxBatchResult = 8 << 10 // bytes of a result
)

// largeBatch is the total size of the values, in bytes, above which a jobBatchResult has IDs.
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

// jobBatchResult is the response to a jobBatch.
type jobBatchResult struct {
	// IDs lists the IDs of Jobs if those are large. It comes first, so that a client can renew them during the download.
	IDs   []string `json:"ids,omitempty"`
	Jobs  []job    `json:"jobs"`
	Done  []string `json:"done"` // completed, lost or rejected
	Ready int      `json:"ready"`
	// Extended is false for each job in Extend that was lost, replaced or removed.
	Extended []bool `json:"extended,omitempty"`
}

type leasedJob = collections.LeasedJob[collections.JSON, collections.JSON, collections.JSON]

func jobBatchRoute() *route {
	return &route{method: "POST", path: "api/queues/{name}/jobs/batch", summary: "Extend, complete and claim several jobs without waiting; this makes the queue managed",
		serve: runJobBatch, access: scope.Consume, request: jobBatch{}, response: jobBatchResult{}, repeatable: true, params: []param{leaseParam, timeoutParam}}
}

func runJobBatch(ctx context.Context, c *call) (response, error) {
	var in jobBatch
	if err := c.body.decodeObject(&in); err != nil {
		return response{}, err
	}
	switch {
	case in.Worker == "" || len(in.Worker) > maxIdempotencyKeyLen:
		return response{}, invalidf("worker", "worker must be a random name of 1 to %d bytes", maxIdempotencyKeyLen)
	case len(in.Take) > maxBatchJobs || len(in.Done) > maxBatchJobs || len(in.Extend) > maxBatchJobs:
		return response{}, invalidf("", "a batch can claim, complete and extend at most %d jobs each", maxBatchJobs)
	}
	// The renewals come first, so that the claims do not take over a job whose lease has just expired.
	extended, err := extendJobs(ctx, c, in.Extend)
	if err != nil {
		return response{}, err
	}
	batch := clientopt.JobBatch{Worker: in.Worker, Take: in.Take, Lease: c.params.lease()}
	for _, done := range in.Done {
		if len(done.Result) > maxBatchResult {
			return response{}, invalidf("result", "a result in a batch has at most %d bytes; complete the job separately", maxBatchResult)
		}
		_, token, _ := strings.Cut(done.ID, ".")
		batch.Done = append(batch.Done, clientopt.Completion{Token: token, Result: done.Result})
	}
	result, err := clientopt.Jobs[leasedJob](c.collection.Client).RunJobBatch(c.withWorker(ctx), batch)
	out := jobBatchResult{Jobs: []job{}, Done: []string{}, Ready: result.Ready}
	size := 0
	for _, j := range result.Jobs {
		out.Jobs = append(out.Jobs, jobOf(j, batch.Lease))
		size += len(j.Entry.Value)
	}
	if size > largeBatch {
		for _, j := range out.Jobs {
			out.IDs = append(out.IDs, j.ID)
		}
	}
	for _, state := range result.Done {
		out.Done = append(out.Done, string(state))
	}
	out.Extended = extended
	return response{value: out}, c.managedError(err)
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
