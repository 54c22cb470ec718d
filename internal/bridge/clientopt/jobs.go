package clientopt

import (
	"context"
	"encoding/json"
	"time"
)

// JobBatch completes and claims jobs of a queue or of a worker group with one write. It can be repeated at any member.
type JobBatch struct {
	// Worker names the sender, which has one batch in flight at a time.
	Worker string
	// Take has a sequence number for each claim. A claim takes effect once for its Worker, index and number. The claims of a
	// worker group take effect together, once for the first number.
	Take  []uint64
	Lease time.Duration
	Done  []Completion
}

// Completion is a job to complete, with its optional result.
type Completion struct {
	Token  string
	Result json.RawMessage
}

// CompletionState is the outcome of a [Completion].
type CompletionState string

// The outcomes. A rejected completion has had no effect, and the reason is reported if it is sent separately.
const (
	Completed CompletionState = "completed"
	Lost      CompletionState = "lost"
	Rejected  CompletionState = "rejected"
)

// JobBatchResult is the result of a [JobBatch]. J is a collections.LeasedJob or LeasedItem with JSON values.
type JobBatchResult[J any] struct {
	Jobs []J
	Done []CompletionState
	// Ready is the number of jobs that a further batch can claim, up to a limit. It is zero if this batch had no claims. A worker
	// group does not count its items, and reports how many of the latest items fit into a batch if it probably has more.
	Ready int
	// Loss is a collections.TrimmedError if a worker group has lost items, and nil otherwise.
	Loss error
}

type moreItemsKey struct{}

// WithMoreItems returns a context whose successful call of a worker group's TakeLease sets *more if further items are ready.
func WithMoreItems(ctx context.Context, more *bool) context.Context {
	return context.WithValue(ctx, moreItemsKey{}, more)
}

// SetMoreItems sets the variable from [WithMoreItems], if ctx has one.
func SetMoreItems(ctx context.Context, value bool) {
	if more, ok := ctx.Value(moreItemsKey{}).(*bool); ok {
		*more = value
	}
}

type workerKey struct{}

// WithWorker returns a context whose calls of TakeLease and whose batches record name as the worker, unless name is empty.
func WithWorker(ctx context.Context, name string) context.Context {
	if name == "" {
		return ctx
	}
	return context.WithValue(ctx, workerKey{}, name)
}

// Worker returns the name from [WithWorker], or fallback if ctx has none.
func Worker(ctx context.Context, fallback string) string {
	if name, ok := ctx.Value(workerKey{}).(string); ok {
		return name
	}
	return fallback
}

type leaseStartKey struct{}

// WithLeaseStart returns a context whose successful call of a queue's TakeLease sets *start to a time before the start of the lease.
func WithLeaseStart(ctx context.Context, start *time.Time) context.Context {
	return context.WithValue(ctx, leaseStartKey{}, start)
}

// SetLeaseStart sets the variable from [WithLeaseStart], if ctx has one.
func SetLeaseStart(ctx context.Context, t time.Time) {
	if start, ok := ctx.Value(leaseStartKey{}).(*time.Time); ok {
		*start = t
	}
}
