package collections

import (
	"context"
	"errors"
	"time"
)

// jobWriter executes the writes to jobs that need no claim in this process.
type jobWriter struct{ coll *collection }

// txnJobs implements jobCore within a transaction, which can write jobs but cannot claim them.
type txnJobs struct{ jobWriter }

var (
	errClaimInTxn   = errors.New("a job cannot be taken within a transaction")
	errWorkersInTxn = errors.New("workers and schedules cannot run within a transaction")
)

func (t txnJobs) enqueue(ctx context.Context, jobs []jobRequest) (Outcome[int], error) {
	return t.enqueueJobs(ctx, jobs, func(int) {})
}

func (t txnJobs) claim(context.Context, time.Duration) (*job, error) {
	return nil, t.coll.reject(errClaimInTxn)
}

func (t txnJobs) runPool(ctx context.Context, pool Pool, _ takeFunc) error {
	if _, err := pool.resolve(); err != nil {
		return err
	}
	return t.rejectRun(ctx)
}

func (t txnJobs) runPeriodic(ctx context.Context, p Periodic, _ func(time.Time) []jobRequest) error {
	if _, err := p.resolve(); err != nil {
		return err
	}
	return t.rejectRun(ctx)
}

// rejectRun aborts the transaction. Like every pool and schedule, it returns nil if ctx is done.
func (t txnJobs) rejectRun(ctx context.Context) error {
	err := t.coll.reject(errWorkersInTxn)
	if ctx.Err() != nil {
		return nil
	}
	return err
}
