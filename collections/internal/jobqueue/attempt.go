package jobqueue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"reflect"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/bridge/groupformat"
)

// attempt is the outcome of one call of a job's handler.
type attempt struct {
	job *ClaimedJob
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

// RunHandler implements Job.
func (j *ClaimedJob) RunHandler(ctx context.Context, timeout time.Duration, handler func(context.Context) error) (report func()) {
	defer j.claimer.Collection.Local.Node.TrackHandler()()
	handlerCtx, endSpan := j.startSpan(ctx)
	a := &attempt{job: j, ctx: context.WithoutCancel(handlerCtx), workerCtx: ctx}
	handlerCtx, cancel := context.WithCancelCause(context.WithValue(handlerCtx, engine.RunningJobKey{}, &j.running))
	defer cancel(nil)
	if timeout > 0 {
		var stopTimer context.CancelFunc
		handlerCtx, stopTimer = context.WithTimeout(handlerCtx, timeout)
		defer stopTimer()
		defer a.watchTimeout(timeout)()
	}

	if keeper := startLeaseKeeper(j, cancel); keeper == nil {
		a.err = fault.ErrLost
	} else {
		err := callHandler(j.attempt.Context(handlerCtx), handler)
		if err == nil {
			err = j.resultError()
		}
		reused := j.attempt.Steps.End()
		a.err = withReuse(err, reused)
		a.claim = keeper.stop()
	}
	a.stopped = ctx.Err() != nil
	if a.interrupted() {
		endSpan(nil)
	} else {
		endSpan(a.err)
	}
	return a.report
}

// interrupted reports whether an error of the handler is attributed to the worker's stop, and is therefore no failure.
func (a *attempt) interrupted() bool {
	if !a.stopped {
		return false
	}
	_, panicked := errors.AsType[*panicError](a.err)
	return !panicked && !isPermanent(a.err)
}

// withReuse returns the result of an attempt from the handler's error and the error for a reused step. Both may be nil.
func withReuse(err, reused error) error {
	switch _, snoozed := errors.AsType[snoozeError](err); {
	case reused == nil || errors.Is(err, reused):
		return err
	case snoozed:
		return reused
	default:
		return errors.Join(reused, err)
	}
}

// callHandler calls handler and turns a panic into an error. The handler has its own goroutine, so that runtime.Goexit
// cannot end the worker.
func callHandler(ctx context.Context, handler func(context.Context) error) error {
	result := make(chan error, 1)
	go func() { // panics.Isolate would need more allocations
		panics.Handle(func() {
			err := handler(ctx)
			isPermanent(err) // an Unwrap method that panics, as on a nil pointer, must do so here
			result <- err
		}, func(p *panics.Panic) {
			if p.Exited() {
				p.Value = "the handler called runtime.Goexit"
			}
			result <- &panicError{p}
		})
	}()
	return <-result
}

// report settles the job according to the handler's result, and logs failures.
func (a *attempt) report() {
	j := a.job
	c := j.claimer
	p, panicked := errors.AsType[*panicError](a.err)
	if panicked {
		p.Log(a.logger(), "a job's handler panicked")
	}
	_, snoozed := errors.AsType[snoozeError](a.err)

	var err error
	switch {
	case j.settleStarted():
		if a.err != nil && !panicked {
			a.logger().Warn("a job failed", "err", a.err)
		}
	case a.claim == replica.ClaimSuperseded: // lets the replacement start
		if err = a.settle(j.releaseUntried); errors.Is(err, fault.ErrLost) {
			return
		}
	case a.err == nil:
		err = a.settle(j.Done)
	case a.claim == replica.ClaimGone: // the lease has expired or will expire
		err = a.err
		if c.ClaimCtx.Err() == nil { // otherwise Close releases the job
			c.Held.Remove(j.claim.Token)
		}
	case snoozed:
		err = a.settle(a.fail)
	case a.interrupted():
		err = j.releaseUntried(a.ctx)
	default:
		err = a.reportFailure()
	}
	if err != nil && !j.running.ReplacedItself.Load() {
		a.logger().Warn("a job was lost: another worker may process it again", "err", err)
	}
}

// upgradeRetryDelay is the delay between the attempts to store a large result while a member runs a refused release.
const upgradeRetryDelay = 10 * time.Second

// settle calls send, which settles the job. While the queue is unavailable, settle repeats the call until the
// lease expires or the worker is told to stop, so that a short outage does not cause the job to run again.
// While a large result waits for the upgrade of a member, settle also extends the lease.
func (a *attempt) settle(send func(context.Context) error) error {
	c := a.job.claimer.Collection
	for maybeApplied := false; ; {
		err := send(a.ctx)
		if maybeApplied && errors.Is(err, fault.ErrLost) { // most likely an earlier call has settled the job
			return nil
		}
		maybeApplied = maybeApplied || errors.Is(err, groups.ErrOutcomeUnknown)
		unavailable := fault.IsTransient(err) || errors.Is(err, context.DeadlineExceeded)
		delay := engine.OfflineRetryDelay
		if errors.Is(err, groupformat.ErrRefusedMember) { // each expired lease would use an attempt, until the job is a dead letter
			a.logger().Warn("cannot store the result of a job; retrying", "err", err)
			delay = upgradeRetryDelay
			unavailable = !errors.Is(a.job.Extend(a.workerCtx, delay+a.job.lease), fault.ErrLost)
		}
		if left, _ := a.job.remaining(); !unavailable || left == 0 || !c.Backend.Sleep(a.workerCtx, delay) {
			return err
		}
	}
}

func (a *attempt) fail(ctx context.Context) error { return a.job.Fail(ctx, a.err) }

// reportFailure records a failed attempt.
func (a *attempt) reportFailure() error {
	err := a.settle(a.fail)
	x := &exchange.ReadRow{Key: a.job.claim.Row.Key, Stale: true}
	if err == nil {
		ctx, cancel := context.WithTimeout(a.ctx, engine.SettleTimeout)
		defer cancel()
		_ = a.job.claimer.Collection.Backend.Perform(ctx, x, exchange.CallRead) // only for the warning
	}
	a.logger().Warn("a job failed", "err", a.err, "dead_letter", x.Row.Job.State == replica.JobFailed)
	return err
}

func (a *attempt) logger() *slog.Logger {
	c := a.job.claimer.Collection
	if c.Kind == engine.KindLog {
		group, offset := replica.SplitJobKey(a.job.claim.Row.Key)
		return a.job.claimer.Logger.With("workers", group, "offset", offset, "attempt", a.job.claim.Attempt)
	}
	key := c.Types.Current.Load().Key.NewValue()
	a.job.claim.Row.ReadJob(key, nil, nil)
	return a.job.claimer.Logger.With("job", fmt.Sprint(reflect.ValueOf(key).Elem()), "attempt", a.job.claim.Attempt)
}

type permanentError struct{ error }

// Permanent marks an error as permanent, unless it is nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

func (e permanentError) Unwrap() error { return e.error }

type snoozeError struct{ delay time.Duration }

// Snooze returns the error with which a handler postpones its job.
func Snooze(delay time.Duration) error { return snoozeError{max(delay, 0)} }

func (e snoozeError) Error() string { return fmt.Sprintf("job snoozed for %v", e.delay) }

// panicError is the error of a handler that panicked or called runtime.Goexit.
type panicError struct{ *panics.Panic }

// traceback returns the innermost calls of the handler, one per line.
func (e *panicError) traceback() string {
	var lines []string
	for _, f := range e.Frames() {
		lines = append(lines, fmt.Sprintf("    at %s (%s:%d)", path.Base(f.Function), f.File, f.Line))
	}
	return strings.Join(lines, "\n")
}

// FailureOp returns the operation that reports a handler's error.
func FailureOp(claim replica.JobRef, err error) replica.Op {
	if snooze, ok := errors.AsType[snoozeError](err); ok {
		return replica.ReleaseUntriedOp(claim, snooze.delay)
	}
	failure, _ := errors.AsType[names.Failure](err) // from an HTTP worker
	failure.Message = errorMessage(err)
	if p, ok := errors.AsType[*panicError](err); ok {
		failure.Traceback = p.traceback()
	}
	return replica.FailOp(claim, failure.Encode(), isPermanent(err))
}

func isPermanent(err error) bool {
	_, ok := errors.AsType[permanentError](err)
	return ok || errors.Is(err, fault.ErrAlreadyFinished) || engine.IsChangedStep(err)
}

// errorMessage returns the text of err as valid UTF-8 that fits into a job's state.
func errorMessage(err error) string {
	const ellipsis = "..."
	message := strings.ToValidUTF8(fmt.Sprint(err), "\uFFFD")
	switch {
	case err == nil || message == "":
		return "unspecified error"
	case len(message) > replica.MaxErrorSize:
		return strings.ToValidUTF8(message[:replica.MaxErrorSize-len(ellipsis)], "") + ellipsis
	default:
		return message
	}
}

// jobAttempt is the span attribute with the number of a job's attempt.
const jobAttempt = attribute.Key("mosaik.job.attempt")

// startSpan returns the context for the job's handler, and a function that ends the handler's span with its result.
func (j *ClaimedJob) startSpan(ctx context.Context) (context.Context, func(error)) {
	c := j.claimer.Collection
	ctx = engine.WithJobTrace(tracing.WithoutSpan(ctx), j.claim.Origin.Trace)
	// A job follows the sampling decision of its push. A job without a trace starts its own.
	if c.Tracer == nil || trace.SpanContextFromContext(ctx).IsValid() && !c.Tracer.Traces(ctx) {
		return ctx, func(error) {}
	}
	attributes := append(c.Spans().Attributes("process"), jobAttempt.Int(j.claim.Attempt))
	ctx, span := c.Tracer.Start(ctx, "process "+c.Name, trace.SpanKindConsumer, trace.WithAttributes(attributes...))
	return ctx, func(err error) {
		if _, snoozed := errors.AsType[snoozeError](err); err != nil && !snoozed {
			tracing.Fail(span, "job_failed", errorMessage(err))
		}
		span.End()
	}
}
