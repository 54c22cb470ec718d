package jobqueue

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/monotime"
)

// Claimer claims jobs for the Take calls of a handle, settles them, and releases those that remain when the handle is closed.
type Claimer struct {
	jobWriter
	source claimSource
	worker string // name of the node
	Logger *slog.Logger
	Clock  *monotime.Clock // measures leases on this node
	warned sync.Once       // see warnUnreadable

	calls *claiming.Queue[ClaimResponse]
	Held  claiming.Held

	// ClaimCtx is canceled to stop claiming jobs, before the lifetime of the collection is.
	ClaimCtx context.Context
	stop     context.CancelFunc
	// unregister removes the shutdown hook.
	unregister   func()
	shutdownOnce chans.Once

	// mu guards the following fields, except wg.
	mu sync.Mutex
	// wake interrupts awaitJobs. It is nil unless the claim loop is waiting there. expected is the argument of expectJobs.
	wake     context.CancelFunc
	expected int
	// handlers holds the cancel function of each running handler.
	handlers map[*ClaimedJob]func()
	closed   bool
	// wg tracks the goroutine of each claim loop and the goroutines that settle jobs.
	wg sync.WaitGroup
}

func newClaimer(c *engine.Collection, o *engine.Config) *Claimer {
	cl := &Claimer{
		jobWriter: jobWriter{c}, worker: c.Local.NodeName(), Clock: monotime.New(0),
		handlers: make(map[*ClaimedJob]func()),
		Logger:   c.Local.NewLogger(),
	}
	cl.ClaimCtx, cl.stop = context.WithCancel(c.Lifetime.Context)
	cl.calls = claiming.NewQueue(cl.ClaimCtx, cl.Start, func() claiming.Source[ClaimResponse] { return cl.source })
	cl.unregister = c.OnShutdown(cl.shutdown)
	c.Lifetime.OnClose(cl.close)
	return cl
}

// claimSource is the part of a claimer that depends on whether the handle has a replica.
type claimSource interface {
	claiming.Source[ClaimResponse]
	// execute executes n commands that each claim a job, and tracks the claimed jobs.
	execute(n int, command func(i int) replica.Command) ([]ClaimResponse, error)
	// settleInBatchLocked sends a command that settles a job together with others, or returns false. The caller holds Claimer.mu.
	settleInBatchLocked(ctx context.Context, ops []replica.Op, result *engine.Future) bool
	// watchClaim starts to tell a keeper when its job is replaced or removed. The keeper calls the result after each event on
	// the job's key, with a limit for the time that the call may take.
	watchClaim(*leaseKeeper) (check func(limit time.Duration))
}

// ClaimResponse is the result of a claim on a queue.
type ClaimResponse struct {
	exchange.WriteResult
	// sentAt is the reading of the claimer's clock before the command was sent. The lease is measured from it.
	sentAt time.Duration
}

func (r *ClaimResponse) Ref() replica.JobRef { return replica.JobRef{Key: r.Key, Token: r.Token} }

// Start runs f in a goroutine that shutdown waits for. It returns false if the handle is closed.
func (c *Claimer) Start(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.wg.Go(f)
	}
	return !c.closed
}

// TakeError converts an error of claiming.Queue.Wait.
func TakeError(ctx context.Context, err error) error {
	switch err {
	case claiming.ErrClosed:
		return fault.NotApplied(groups.ErrClosed)
	case ctx.Err():
		return fault.NotApplied(context.Cause(ctx))
	default:
		return err
	}
}

// failure returns the error for the waiting calls when the handle is closed, or the group has stopped on this node with err.
func (c *Claimer) failure(err error) error {
	if c.ClaimCtx.Err() != nil {
		err = groups.ErrClosed
	}
	return fault.NotApplied(err)
}

// warnUnreadable logs once that the queue has jobs that this program cannot decode.
func (c *Claimer) warnUnreadable() {
	c.warned.Do(func() {
		c.Logger.Warn("this program cannot decode some jobs and leaves them to other workers; compare the value types in the queue's status")
	})
}

// expectJobs announces that this handle is about to enqueue n ready jobs. Idle workers then send their claims right
// behind the jobs instead of waiting for the commit, which saves a round trip.
func (c *Claimer) expectJobs(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wake != nil && n > 0 {
		c.expected += n
		c.wake()
	}
}

// claimBatch tries to claim a job for each call. It returns the calls that have received neither a job nor an error.
func (c *Claimer) claimBatch(calls []*claiming.Call[ClaimResponse]) (remaining []*claiming.Call[ClaimResponse]) {
	responses, err := c.source.execute(len(calls), func(i int) replica.Command {
		return c.Collection.Coder.Command(replica.ClaimOp(c.worker, calls[i].Lease, 0))
	})
	switch {
	case err == nil:
	case c.ClaimCtx.Err() != nil:
		err = fault.NotApplied(groups.ErrClosed)
	case fault.IsTransient(err):
		return calls // Take keeps waiting
	}
	blocked := false
	for i, call := range calls {
		switch {
		case err != nil:
			call.Respond(ClaimResponse{}, err)
		case !responses[i].OK:
			blocked = blocked || responses[i].Problem == replica.Undecodable
			remaining = append(remaining, call)
		case c.ClaimCtx.Err() != nil: // shutdown releases the job
			call.Respond(ClaimResponse{}, fault.NotApplied(groups.ErrClosed))
		default:
			received := call.Respond(responses[i], nil)
			if !received {
				c.ReleaseUntried(responses[i].Ref(), 0)
			}
		}
	}
	if blocked {
		c.skipUnreadable()
	}
	return remaining
}

// A job that this program cannot decode is delayed while the program claims the jobs behind it. The delay grows with the number of
// such jobs, so that the first job is not ready again before the last job has been skipped.
const skipDelay, skipDelayPerJob = time.Second, 2 * time.Millisecond

// skipUnreadable delays the jobs at the front of the queue that this program cannot decode. They use no attempt.
func (c *Claimer) skipUnreadable() {
	c.warnUnreadable()
	blocking := &exchange.ReadCounter{Counter: exchange.BlockingJobs}
	if c.Collection.Backend.Perform(c.ClaimCtx, blocking, exchange.CallRead) != nil || blocking.Value == 0 {
		return
	}
	n, own := int(min(blocking.Value, math.MaxInt32)), c.Collection.Types.Current.Load().Row.Value
	// A command without a type can claim any job. Errors are ignored: the next claim is blocked again and retries this.
	claim := replica.NewCommand(0, replica.ClaimOp(c.worker, engine.Timeout(c.Collection.Backend, engine.SettleTimeout), 0))
	responses, _ := c.source.execute(min(n, claiming.MaxBatch), func(int) replica.Command { return claim })
	for _, a := range responses {
		if !a.OK {
			break
		}
		delay := skipDelay + time.Duration(n)*skipDelayPerJob
		if _, err := replica.ConvertValue(a.Type, a.Value.Data, own); a.Type == own || err == nil {
			delay = 0 // another worker claimed an unreadable job first
		}
		c.ReleaseUntried(a.Ref(), delay)
	}
}

// ReleaseUntried releases a held job that no worker has received. The job becomes ready after delay, and the attempt
// does not count. The release is retried in the background until the group responds or the handle is closed, in which
// case shutdown releases the job.
func (c *Claimer) ReleaseUntried(ref replica.JobRef, delay time.Duration) {
	op := replica.ReleaseUntriedOp(ref, delay)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.wg.Go(func() {
		engine.Retry(c.ClaimCtx, c.Collection.Backend, func(ctx context.Context) error {
			if err := c.send(ctx, op); !errors.Is(err, fault.ErrLost) {
				return err
			}
			return nil
		})
	})
}

// cancelOnClose registers cancel to be called by shutdown before it releases the job. A nil cancel unregisters the
// function. cancelOnClose returns false if the handle is already closed.
func (c *Claimer) cancelOnClose(j *ClaimedJob, cancel func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cancel == nil || c.closed {
		delete(c.handlers, j)
	} else {
		c.handlers[j] = cancel
	}
	return !c.closed
}

// settle sends a command that settles a job. The command continues until it times out even if ctx is done, so that
// a canceled worker still reports the outcome of its job.
func (c *Claimer) settle(ctx context.Context, ops []replica.Op) *engine.Future {
	s := engine.NewFuture()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		s.Resolve(fault.NotApplied(groups.ErrClosed))
		return s
	}
	batched := c.source.settleInBatchLocked(ctx, ops, s)
	if !batched {
		c.wg.Go(func() { c.sendBy(context.WithoutCancel(ctx), time.Now().Add(engine.SettleTimeout), ops, s) })
	}
	return s
}

// sendBy calls send with a deadline that a slow link extends, and passes its error to result.
func (c *Claimer) sendBy(ctx context.Context, deadline time.Time, ops []replica.Op, result *engine.Future) {
	ctx, cancel := c.Collection.WithProgressTimeout(ctx, time.Until(deadline))
	defer cancel()
	result.Resolve(c.send(ctx, ops...))
}

// send executes a command whose first operation refers to a job of this handle. It fails with ErrLost if another
// worker holds the job, or if the job was replaced or removed.
func (c *Claimer) send(ctx context.Context, ops ...replica.Op) error {
	res, _, err := c.apply(ctx, c.Collection.Coder.Command(ops...))
	if err != nil {
		return err
	}
	return c.recordResult(res, ops)
}

// recordResult forgets a job that the handle no longer holds after a command, and returns the command's error.
func (c *Claimer) recordResult(res *exchange.Reply, ops []replica.Op) error {
	err := claimError(res, ops)
	if stillHeld := err == fault.ErrSuperseded || err == fault.ErrNoRoom || err == nil && ops[0].Act == replica.Extend; !stillHeld {
		c.Held.Remove(ops[0].ClaimToken())
	}
	return fault.NotApplied(err)
}

// claimError returns why a command on a claimed job had no effect, or nil if it had an effect.
func claimError(a *exchange.Reply, ops []replica.Op) error {
	switch {
	case a.Problem == replica.QueueFull:
		return fault.ErrNoRoom
	case a.Problem == replica.Superseded:
		return fault.ErrSuperseded
	case a.Problem == replica.ClaimLost, len(ops) == 1 && !a.OK:
		return fault.ErrLost
	default:
		return nil
	}
}

// shutdown stops claiming jobs and releases the jobs that the handle holds.
func (c *Claimer) shutdown(ctx context.Context) {
	c.shutdownOnce.Do(func() {
		c.mu.Lock()
		c.closed = true
		c.stop()
		for _, cancel := range c.handlers {
			cancel()
		}
		c.mu.Unlock()
		idle := make(chan struct{})
		if !c.Collection.Lifetime.TryGo(func() {
			defer close(idle)
			c.wg.Wait()
		}) {
			close(idle)
		}
		select {
		case <-idle: // all claims in flight are now tracked in held
		case <-ctx.Done():
		}
		ops := c.Held.ReleaseOps()
		if len(ops) == 0 {
			return
		}
		if _, _, err := c.Collection.Apply(ctx, c.Collection.Coder.Command(ops...)); err != nil {
			c.Logger.Info("cannot release jobs; they stay claimed until their leases expire", "jobs", len(ops), "err", err)
		}
	})
}

// close shuts down the claimer and waits for its goroutines.
func (c *Claimer) close() {
	c.unregister()
	ctx, cancel := context.WithTimeout(context.Background(), engine.Timeout(c.Collection.Backend, engine.SettleTimeout))
	defer cancel()
	c.shutdown(ctx)
	c.Collection.Lifetime.Cancel()
	c.wg.Wait()
}
