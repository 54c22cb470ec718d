package collections

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"runtime/debug"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// unmanagedBackoff is the backoff with which [PriorityQueue.Work] retries the jobs of a queue that is not managed.
var unmanagedBackoff = backoff.Policy{Initial: time.Second, Max: 5 * time.Minute, Factor: 2}

// attempt is the outcome of one call of a job's handler.
type attempt struct {
	job *job
	// ctx has the values of the handler's context and is never canceled.
	ctx context.Context
	// workerCtx is done when the worker is told to stop.
	workerCtx context.Context
	err       error
	// claim is the state of the claim when the handler returned, as far as the worker knew.
	claim replica.ClaimState
	// stopped reports whether the worker had been told to stop.
	stopped bool
}

// runningJobKey is the context key of the *job whose handler received the context.
type runningJobKey struct{}

// runHandler calls handler and keeps the job's lease until it returns. A timeout of zero means no limit.
func (j *job) runHandler(ctx context.Context, timeout time.Duration, handler func(context.Context) error) *attempt {
	handlerCtx, endSpan := j.startSpan(ctx)
	a := &attempt{job: j, ctx: context.WithoutCancel(handlerCtx), workerCtx: ctx}
	handlerCtx, cancel := context.WithCancelCause(context.WithValue(handlerCtx, runningJobKey{}, j))
	defer cancel(nil)
	if timeout > 0 {
		var stopTimer context.CancelFunc
		handlerCtx, stopTimer = context.WithTimeout(handlerCtx, timeout)
		defer stopTimer()
		defer a.watchTimeout(timeout)()
	}

	if keeper := startLeaseKeeper(j, cancel); keeper == nil {
		a.err = ErrLost
	} else {
		a.err = callHandler(handlerCtx, handler)
		a.claim = keeper.stop()
	}
	a.stopped = ctx.Err() != nil
	endSpan(a.err)
	return a
}

// callHandler calls handler and turns a panic into an error. The handler has its own goroutine, so that runtime.Goexit
// cannot end the worker.
func callHandler(ctx context.Context, handler func(context.Context) error) error {
	result := make(chan error, 1)
	go func() {
		var err error
		returned := false
		defer func() {
			if !returned {
				p := &panicError{value: recover(), stack: debug.Stack()}
				err = p
				if p.value == nil {
					p.value = "the handler called runtime.Goexit"
				}
			}
			result <- err
		}()
		err = handler(ctx)
		isPermanent(err) // an Unwrap method that panics, as on a nil pointer, must do so here
		returned = true
	}()
	return <-result
}

// report settles the job according to the handler's result, and logs failures.
func (a *attempt) report() {
	j := a.job
	c := claimerOf(j)
	p, panicked := errors.AsType[*panicError](a.err)
	if panicked {
		a.logger().Error("a job's handler panicked", "panic", fmt.Sprint(p.value), "stack", string(p.stack))
	}
	_, snoozed := errors.AsType[snoozeError](a.err)

	var err error
	switch {
	case j.settleStarted():
		if a.err != nil && !panicked {
			a.logger().Warn("a job failed", "err", a.err)
		}
	case a.claim == replica.ClaimSuperseded: // lets the replacement start
		if err = a.settle(j.releaseUntried); errors.Is(err, ErrLost) {
			return
		}
	case a.err == nil:
		err = a.settle(j.Done)
	case a.claim == replica.ClaimGone: // the lease has expired or will expire
		err = a.err
		if c.claimCtx.Err() == nil { // otherwise Close releases the job
			c.held.Remove(j.token)
		}
	case snoozed:
		err = a.settle(a.fail)
	case a.stopped && !panicked && !isPermanent(a.err):
		err = j.releaseUntried(a.ctx)
	default:
		err = a.reportFailure()
	}
	if err != nil && !j.replacedItself.Load() {
		a.logger().Warn("a job was lost: another worker may process it again", "err", err)
	}
}

// settle calls send, which settles the job. While a managed queue is unavailable, settle repeats the call until the
// lease expires or the worker is told to stop, so that a short outage does not cause the job to run again.
func (a *attempt) settle(send func(context.Context) error) error {
	c := claimerOf(a.job).coll
	for maybeApplied := false; ; {
		err := send(a.ctx)
		if maybeApplied && errors.Is(err, ErrLost) { // most likely an earlier call has settled the job
			return nil
		}
		maybeApplied = maybeApplied || errors.Is(err, ErrOutcomeUnknown)
		unavailable := isTransient(err) || errors.Is(err, context.DeadlineExceeded)
		if left, _ := a.job.remaining(); !unavailable || left == 0 || !c.instance.hasFormat(replica.FormatManaged) || !c.backend.sleep(a.workerCtx, offlineRetryDelay) {
			return err
		}
	}
}

func (a *attempt) fail(ctx context.Context) error { return a.job.Fail(ctx, a.err) }

// reportFailure records a failed attempt. A queue that is not managed becomes managed only for a permanent error.
func (a *attempt) reportFailure() error {
	j := a.job
	if claimerOf(j).coll.instance.hasFormat(replica.FormatManaged) || isPermanent(a.err) {
		if err := a.settle(a.fail); !errors.Is(err, groups.ErrUnsupportedByMember) {
			x := &rowExchange{key: j.row.key, stale: true}
			if err == nil {
				_ = claimerOf(j).coll.backend.perform(a.ctx, x, callRead) // only for the warning
			}
			a.logger().Warn("a job failed", "err", a.err, "dead_letter", x.row.Job.State == replica.JobFailed)
			return err
		}
	}
	delay := unmanagedBackoff.Delay(j.attempt, 0)
	a.logger().Warn("a job failed", "err", a.err, "retry", delay)
	return j.Return(a.ctx, delay)
}

func (a *attempt) logger() *slog.Logger {
	c := claimerOf(a.job).coll
	if c.kind == kindLog {
		group, offset := replica.SplitJobKey(a.job.row.key)
		return claimerOf(a.job).logger.With("workers", group, "offset", offset, "attempt", a.job.attempt)
	}
	key := c.types.current.Load().key.newValue()
	a.job.row.read(key, nil, nil)
	return claimerOf(a.job).logger.With("job", fmt.Sprint(reflect.ValueOf(key).Elem()), "attempt", a.job.attempt)
}

// noteOwnReplacement records that a handler is about to replace or remove its own job. The handler is then not canceled
// in the middle of that write.
func (c *collection) noteOwnReplacement(ctx context.Context, cmd *replica.Command) {
	j, _ := ctx.Value(runningJobKey{}).(*job)
	if j == nil || !claimerOf(j).coll.instance.isSame(c.instance) {
		return
	}
	for i := range cmd.Do {
		if cmd.Do[i].MayRemove(j.row.key) {
			j.replacedItself.Store(true)
		}
	}
}
