package collections

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/monotime"
)

// claimer claims jobs for the Take calls of a handle, settles them, and releases those that remain when the handle is closed.
type claimer struct {
	jobWriter
	source claimSource
	// maxAttempts is the value of MaxAttempts. Zero means no limit.
	maxAttempts uint64
	worker      string // name of the node
	logger      *slog.Logger
	clock       *monotime.Clock // measures leases on this node
	warned      sync.Once       // see warnUnreadable

	calls *claiming.Queue[claimResponse]
	held  claiming.Held

	// claimCtx is canceled to stop claiming jobs, before the lifetime of the collection is.
	claimCtx context.Context
	stop     context.CancelFunc
	// unregister removes the shutdown hook.
	unregister   func()
	shutdownOnce sync.Once

	// mu guards the following fields, except wg.
	mu sync.Mutex
	// wake interrupts awaitJobs. It is nil unless the claim loop is waiting there. expected is the argument of expectJobs.
	wake     context.CancelFunc
	expected int
	// handlers holds the cancel function of each running handler.
	handlers map[*job]func()
	closed   bool
	// wg tracks the goroutine of each claim loop and the goroutines that settle jobs.
	wg sync.WaitGroup
}

func newClaimer(c *collection, o *options) *claimer {
	cl := &claimer{
		jobWriter: jobWriter{c}, maxAttempts: o.maxAttempts, worker: c.instance.nodeName(), clock: monotime.New(0),
		handlers: make(map[*job]func()),
		logger:   c.newLogger(),
	}
	cl.claimCtx, cl.stop = context.WithCancel(c.lifetime)
	cl.calls = claiming.NewQueue(cl.claimCtx, cl.start, func() claiming.Source[claimResponse] { return cl.source })
	cl.unregister = c.hooks.onShutdown(cl.shutdown)
	c.closers = append(c.closers, cl.close)
	return cl
}

// claimSource is the part of a claimer that depends on whether the handle has a replica.
type claimSource interface {
	claiming.Source[claimResponse]
	// execute executes n commands that each claim a job, and tracks the claimed jobs.
	execute(n int, command func(i int) replica.Command) ([]claimResponse, error)
	// watchClaim starts to tell a keeper when its job is replaced or removed. The keeper calls the result after each event on
	// the job's key, with a limit for the time that the call may take.
	watchClaim(*leaseKeeper) (check func(limit time.Duration))
}

// claimResponse is the result of a claim on a queue.
type claimResponse struct {
	result
	// origin and lastError describe the job; see job.
	origin    replica.Origin
	lastError string
	// sentAt is the reading of the claimer's clock before the command was sent. The lease is measured from it.
	sentAt time.Duration
}

func (r *claimResponse) ref() replica.JobRef { return replica.JobRef{Key: r.Key, Token: r.Token} }

const (
	// settleTimeout limits how long the node tries to settle a job. Afterwards the lease is left to expire.
	settleTimeout = 5 * time.Second

	// A job that this program cannot decode is delayed while the program claims the jobs behind it. The delay grows
	// with the number of such jobs, so that the first job is not ready again before the last job has been skipped.
	skipDelay       = time.Second
	skipDelayPerJob = 2 * time.Millisecond
)

// start runs f in a goroutine that shutdown waits for. It returns false if the handle is closed.
func (c *claimer) start(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.wg.Go(f)
	}
	return !c.closed
}

// takeError converts an error of claiming.Queue.Wait.
func takeError(ctx context.Context, err error) error {
	switch err {
	case claiming.ErrClosed:
		return notApplied(ErrClosed)
	case ctx.Err():
		return notApplied(context.Cause(ctx))
	default:
		return err
	}
}

// failure returns the error for the waiting calls when the handle is closed, or the group has stopped on this node with err.
func (c *claimer) failure(err error) error {
	if c.claimCtx.Err() != nil {
		err = ErrClosed
	}
	return notApplied(err)
}

// warnUnreadable logs once that the queue has jobs that this program cannot decode.
func (c *claimer) warnUnreadable() {
	c.warned.Do(func() {
		c.logger.Warn("this program cannot decode some jobs and leaves them to other workers; compare the value types in the queue's status")
	})
}

// expectJobs announces that this handle is about to enqueue n ready jobs. Idle workers then send their claims right
// behind the jobs instead of waiting for the commit, which saves a round trip.
func (c *claimer) expectJobs(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wake != nil && n > 0 {
		c.expected += n
		c.wake()
	}
}

// claimBatch tries to claim a job for each call. It returns the calls that have received neither a job nor an error.
func (c *claimer) claimBatch(calls []*claiming.Call[claimResponse]) (remaining []*claiming.Call[claimResponse]) {
	responses, err := c.source.execute(len(calls), func(i int) replica.Command {
		return c.coll.command(replica.ClaimOp(c.worker, calls[i].Lease, c.maxAttempts))
	})
	switch {
	case err == nil:
	case c.claimCtx.Err() != nil:
		err = notApplied(ErrClosed)
	case isTransient(err):
		return calls // Take keeps waiting
	}
	blocked := false
	for i, call := range calls {
		switch {
		case err != nil:
			call.Respond(claimResponse{}, err)
		case !responses[i].OK:
			blocked = blocked || responses[i].Problem == replica.Undecodable
			remaining = append(remaining, call)
		case c.claimCtx.Err() != nil: // shutdown releases the job
			call.Respond(claimResponse{}, notApplied(ErrClosed))
		default:
			received := call.Respond(responses[i], nil)
			if !received {
				c.releaseUntried(responses[i].ref(), 0)
			}
		}
	}
	if blocked {
		c.skipUnreadable()
	}
	return remaining
}

// skipUnreadable delays the jobs at the front of the queue that this program cannot decode. They use no attempt.
func (c *claimer) skipUnreadable() {
	c.warnUnreadable()
	blocking := &counterExchange{counter: blockingJobs}
	if c.coll.backend.perform(c.claimCtx, blocking, callRead) != nil || blocking.value == 0 {
		return
	}
	n, own := int(min(blocking.value, math.MaxInt32)), c.coll.types.current.Load().row.Value
	// A command without a type can claim any job. Errors are ignored: the next claim is blocked again and retries this.
	claim := replica.NewCommand(0, replica.ClaimOp(c.worker, settleTimeout, 0))
	responses, _ := c.source.execute(min(n, claiming.MaxBatch), func(int) replica.Command { return claim })
	for _, a := range responses {
		if !a.OK {
			break
		}
		delay := skipDelay + time.Duration(n)*skipDelayPerJob
		if _, err := replica.ConvertValue(a.typ, a.Value.Data, own); a.typ == own || err == nil {
			delay = 0 // another worker claimed an unreadable job first
		}
		c.releaseUntried(a.ref(), delay)
	}
}

// claimedJob returns what a managed queue has recorded about a claimed job.
func claimedJob(m *stateMachine, claim replica.JobRef) (origin replica.Origin, lastError string) {
	if q := m.data.Queue(); q.Managed() && q.ClaimState(claim) == replica.ClaimHeld {
		return q.Origin(claim.Key), q.Job(claim.Key).LastError
	}
	return replica.Origin{}, ""
}

// releaseUntried releases a held job that no worker has received. The job becomes ready after delay, and the attempt
// does not count. The release is retried in the background until the group responds or the handle is closed, in which
// case shutdown releases the job.
func (c *claimer) releaseUntried(ref replica.JobRef, delay time.Duration) {
	op := replica.ReleaseUntriedOp(ref, delay)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.wg.Go(func() {
		c.coll.retry(c.claimCtx, func(ctx context.Context) error {
			if err := c.send(ctx, op); !errors.Is(err, ErrLost) {
				return err
			}
			return nil
		})
	})
}

// cancelOnClose registers cancel to be called by shutdown before it releases the job. A nil cancel unregisters the
// function. cancelOnClose returns false if the handle is already closed.
func (c *claimer) cancelOnClose(j *job, cancel func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cancel == nil || c.closed {
		delete(c.handlers, j)
	} else {
		c.handlers[j] = cancel
	}
	return !c.closed
}

// future is the pending result of a background command that settles a job or releases a lock.
type future struct {
	done chan struct{} // closed when err is set
	err  error
}

// settle sends a command that settles a job. The command continues for up to settleTimeout even if ctx is done, so that
// a canceled worker still reports the outcome of its job.
func (c *claimer) settle(ctx context.Context, ops []replica.Op) *future {
	s := &future{done: make(chan struct{})}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		s.err = notApplied(ErrClosed)
		close(s.done)
		return s
	}
	c.wg.Go(func() {
		defer close(s.done)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
		defer cancel()
		s.err = c.send(ctx, ops...)
	})
	return s
}

// send executes a command whose first operation refers to a job of this handle. It fails with [ErrLost] if another
// worker holds the job, or if the job was replaced or removed.
func (c *claimer) send(ctx context.Context, ops ...replica.Op) error {
	res, _, err := c.coll.backend.apply(ctx, c.coll.command(ops...))
	if err != nil {
		return err
	}
	err = claimError(res, ops)
	if stillHeld := err == ErrSuperseded || err == errNoRoom || err == nil && ops[0].Act == replica.Extend; !stillHeld {
		c.held.Remove(ops[0].ClaimToken())
	}
	return notApplied(err)
}

// claimError returns why a command on a claimed job had no effect, or nil if it had an effect.
func claimError(a *result, ops []replica.Op) error {
	switch {
	case a.Problem == replica.QueueFull:
		return errNoRoom
	case a.Problem == replica.Superseded:
		return ErrSuperseded
	case a.Problem == replica.ClaimLost, len(ops) == 1 && !a.OK:
		return ErrLost
	default:
		return nil
	}
}

// shutdown stops claiming jobs and releases the jobs that the handle holds.
func (c *claimer) shutdown(ctx context.Context) {
	c.shutdownOnce.Do(func() {
		c.mu.Lock()
		c.closed = true
		c.stop()
		for _, cancel := range c.handlers {
			cancel()
		}
		c.mu.Unlock()
		idle := make(chan struct{})
		if !c.coll.background(func() {
			defer close(idle)
			c.wg.Wait()
		}) {
			close(idle)
		}
		select {
		case <-idle: // all claims in flight are now tracked in held
		case <-ctx.Done():
		}
		ops := c.held.ReleaseOps()
		if len(ops) == 0 {
			return
		}
		if _, _, err := c.coll.backend.apply(ctx, c.coll.command(ops...)); err != nil {
			c.logger.Info("cannot release jobs; they stay claimed until their leases expire", "jobs", len(ops), "err", err)
		}
	})
}

// close shuts down the claimer and waits for its goroutines.
func (c *claimer) close() {
	c.unregister()
	ctx, cancel := context.WithTimeout(context.Background(), settleTimeout)
	defer cancel()
	c.shutdown(ctx)
	c.coll.cancel()
	c.wg.Wait()
}
