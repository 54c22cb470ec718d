package collections

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/sentinel"
)

// retryBackoff is the backoff before [PriorityQueue.Work] retries a job after a failed attempt.
var retryBackoff = backoff.Policy{Initial: time.Second, Max: 5 * time.Minute, Factor: 2}

// minRenewalInterval is the minimum time between two renewals of a job's lease.
const minRenewalInterval = 10 * time.Millisecond

// Work claims one job at a time and calls do for it, until ctx is done or Take fails. It returns the error that stopped
// it. Call Work from several goroutines to process jobs concurrently.
//
// Work renews the job's lease until do returns, even after ctx is done. If the lease cannot be renewed in time, or the
// queue is closed, the context of do is canceled with the cause [ErrLost] before another worker can claim the job. If
// the entry was replaced or removed, the context is canceled with that cause at the next renewal.
//
// If do returns nil, Work completes the job. If do returns an error, Work logs it and the job is retried with
// exponential backoff from 1 s to 5 min; see [MaxAttempts]. When ctx is done, Work cancels the context of do and waits
// for it to return; if it then returns an error, the job is released immediately and the attempt does not count. If do
// calls [Job.Done] or [Job.Return] itself, its error is only logged.
func (q *PriorityQueue[P, K, V]) Work(ctx context.Context, lease time.Duration, do func(ctx context.Context, job *Job[P, K, V]) error) error {
	for {
		job, err := q.Take(ctx, lease)
		if err != nil {
			return err
		}
		q.core.runJob(ctx, job.job, func(ctx context.Context) error { return do(ctx, job) })
	}
}

// runJob implements core. It runs do and then settles the job according to the result.
func (c *collection) runJob(ctx context.Context, j *job, do func(context.Context) error) {
	lost, err := j.run(ctx, do)
	settleCtx := context.WithoutCancel(ctx) // the commands use settleTimeout
	logger := c.claimer.logger.With("job", c.keyName(j.row), "attempt", j.attempt)
	switch {
	case j.settleStarted():
		if err != nil {
			logger.Warn("a job failed", "err", err)
		}
		return
	case err == nil:
		err = j.Done(settleCtx)
	case lost: // the lease has expired or will expire
		if c.claimer.claimCtx.Err() == nil { // otherwise Close releases the job
			c.claimer.untrack(j.token)
		}
	case ctx.Err() != nil:
		err = j.releaseUntried(settleCtx)
	default:
		delay := retryBackoff.Delay(j.attempt, 0)
		logger.Warn("a job failed", "err", err, "retry", delay)
		err = j.Return(settleCtx, delay)
	}
	if err != nil {
		logger.Warn("a job was lost: another worker may process it again", "err", err)
	}
}

// keyName returns the key of a row for logs.
func (c *collection) keyName(r *row) string {
	key := c.types.current.Load().key.newValue()
	r.read(key, nil, nil)
	return fmt.Sprint(reflect.ValueOf(key).Elem())
}

// run calls do and renews the lease until do returns or panics. lost reports whether the job was lost before that.
func (j *job) run(ctx context.Context, do func(context.Context) error) (lost bool, err error) {
	handler, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	held, release := context.WithCancel(context.WithoutCancel(ctx))
	var guards sync.WaitGroup
	defer guards.Wait()
	defer release()
	lose := func() {
		cancel(ErrLost)
		release()
	}
	t := j.claimer()
	if !t.cancelOnClose(j, lose) {
		return true, ErrLost
	}
	defer t.cancelOnClose(j, nil)
	guards.Go(func() { j.watchLease(held, lose) })
	guards.Go(func() { j.renew(held, lose) })
	err = do(handler)
	return held.Err() != nil, err
}

// watchLease calls lose when the lease may have expired, unless the worker has settled the job. It does not depend on
// the network.
func (j *job) watchLease(ctx context.Context, lose func()) {
	for ctx.Err() == nil {
		left, shortened := j.remaining()
		if left == 0 {
			if _, settled := j.settleStatus(); !settled {
				lose()
			}
			return
		}
		sleep(ctx, min(left, j.lease/10), shortened) // timers stop while the host is suspended, but the lease does not
	}
}

// renew extends the lease after each quarter of its duration, until ctx is done or the worker has settled the job. It
// calls lose if the group reports that the job is lost.
func (j *job) renew(ctx context.Context, lose func()) {
	for retry := false; ; {
		left, shortened := j.remaining()
		wait := left - (leaseDeadline(0, j.lease) - j.lease/4)
		if retry {
			wait = left / 3
		}
		sleep(ctx, max(min(wait, j.lease/4), minRenewalInterval), shortened)
		inFlight, settled := j.settleStatus()
		if ctx.Err() != nil || settled {
			return
		}
		if retry = inFlight; retry { // Done or Return can still fail
			continue
		}
		err := j.Extend(ctx, j.lease)
		if inFlight, settled := j.settleStatus(); !inFlight && !settled && (errors.Is(err, ErrLost) || sentinel.IsExactly(err, ErrClosed)) {
			lose()
			return
		}
		retry = err != nil
	}
}

// sleep waits until d has passed, ctx is done or wake is closed.
func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-wake:
	}
}
