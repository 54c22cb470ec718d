package collections

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/monotime"
	"github.com/mosaik-go/mosaik/internal/node"
)

// claimer claims jobs for the Take calls that are waiting on a handle, in FIFO order. A single goroutine serves all
// waiting calls, so the workers of one handle do not compete with each other.
type claimer struct {
	c      *collection
	worker string // name of the node
	logger *slog.Logger
	clock  *monotime.Clock // measures leases on this node
	warned sync.Once       // see warnUnreadable

	// claimCtx is canceled to stop claiming jobs, before the lifetime of the collection is.
	claimCtx context.Context
	stop     context.CancelFunc
	// unregister removes the shutdown hook.
	unregister   func()
	shutdownOnce sync.Once

	// mu guards waiting, serving, held, handlers and closed.
	mu      sync.Mutex
	waiting []*claimRequest
	// serving reports whether the serve goroutine is running.
	serving bool
	// held contains the jobs that this handle holds, by claim token.
	held map[uint64]replica.JobRef
	// handlers holds the cancel function of each running handler.
	handlers map[*job]func()
	closed   bool
	// wg tracks the serve goroutine and the goroutines that settle jobs.
	wg sync.WaitGroup
}

func newClaimer(net *mosaik.Network, c *collection) *claimer {
	t := &claimer{
		c: c, worker: net.Discovery().Describe(net.ID()), clock: monotime.New(0),
		held: make(map[uint64]replica.JobRef), handlers: make(map[*job]func()),
		logger: node.Of(net).Logger.With("collection", c.name, "kind", c.kind.name),
	}
	t.claimCtx, t.stop = context.WithCancel(c.lifetime)
	t.unregister = c.service.onShutdown(t.shutdown)
	return t
}

// claimRequest is a waiting call of Take.
type claimRequest struct {
	ctx context.Context
	op  replica.Op
	// response is unbuffered, so that a job that the caller does not receive can be released.
	response chan claimResponse
}

// claimResponse is the response to a claimRequest.
type claimResponse struct {
	result
	// sentAt is the reading of the claimer's clock before the command was sent. The lease is measured from it.
	sentAt time.Duration
	err    error
}

func (r *claimResponse) ref() replica.JobRef { return replica.JobRef{Key: r.Key, Token: r.Token} }

const (
	// maxClaimBatch is the maximum number of claims that are proposed together.
	maxClaimBatch = 256
	// settleTimeout limits how long the node tries to settle a job. Afterwards the lease is left to expire.
	settleTimeout = 5 * time.Second
	// contentionDelay is the step of the linear backoff after other nodes have claimed the jobs first.
	contentionDelay = time.Millisecond

	// A job that this program cannot decode is delayed while the program claims the jobs behind it. The delay grows
	// with the number of such jobs, so that the first job is not ready again before the last job has been skipped.
	skipDelay       = time.Second
	skipDelayPerJob = 2 * time.Millisecond
)

// claim waits for a job. It returns immediately if ctx is done.
func (t *claimer) claim(ctx context.Context, op replica.Op) (claimResponse, error) {
	if ctx.Err() != nil {
		return claimResponse{}, notApplied(context.Cause(ctx))
	}
	req := &claimRequest{ctx, op, make(chan claimResponse)}
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return claimResponse{}, notApplied(ErrClosed)
	}
	t.waiting = append(t.waiting, req)
	if !t.serving {
		t.serving = true
		t.wg.Go(t.serve)
	}
	t.mu.Unlock()
	select {
	case a := <-req.response:
		return a, a.err
	case <-ctx.Done():
		t.mu.Lock()
		defer t.mu.Unlock()
		t.waiting = slices.DeleteFunc(t.waiting, func(w *claimRequest) bool { return w == req })
		return claimResponse{}, notApplied(context.Cause(ctx))
	}
}

// serve claims jobs until no call is waiting.
func (t *claimer) serve() {
	losses := 0
	for {
		if t.claimCtx.Err() != nil {
			t.failWaiting(ErrClosed)
			return
		}
		committed := t.c.group.When().Committed()
		n, next := t.available()
		batch, more := t.nextBatch(n)
		if !more {
			return
		}
		if len(batch) == 0 {
			losses = 0
			if err := t.awaitJobs(committed, next); err != nil {
				t.failWaiting(err)
				return
			}
			continue
		}
		if got := t.serveBatch(batch); got > 0 {
			losses = 0
			continue
		}
		losses = min(losses+1, 16)
		t.c.sleep(t.claimCtx, rand.N(time.Duration(losses)*contentionDelay)+1)
	}
}

// available returns how many waiting calls can get a job now, and the group's time at which the next job becomes ready.
// That time is zero if no job is due.
func (t *claimer) available() (n int, next int64) {
	t.mu.Lock()
	limit := min(max(len(t.waiting), 1), maxClaimBatch)
	t.mu.Unlock()
	now, unreadable := t.c.now(), false
	t.c.inspect(func(m *stateMachine) { n, next, unreadable = m.data.Claimable(now, t.c.types.digest(), limit) })
	if unreadable {
		t.warnUnreadable()
	}
	return n, next
}

// warnUnreadable logs once that the queue has jobs that this program cannot decode.
func (t *claimer) warnUnreadable() {
	t.warned.Do(func() {
		t.logger.Warn("this program cannot decode some jobs and leaves them to other workers; compare the value types in the queue's status")
	})
}

// nextBatch dequeues up to n waiting calls. It returns false if no call is waiting, and serve must then exit.
func (t *claimer) nextBatch(n int) ([]*claimRequest, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.waiting) == 0 {
		t.serving = false
		return nil, false
	}
	n = min(n, len(t.waiting))
	batch := slices.Clone(t.waiting[:n])
	t.waiting = slices.Delete(t.waiting, 0, n)
	return batch, true
}

// awaitJobs waits until the queue changes or the group's time reaches next.
func (t *claimer) awaitJobs(committed groups.Watch, next int64) error {
	ctx := t.claimCtx
	if next != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(time.Duration(next-t.c.now()), 0)+contentionDelay)
		defer cancel()
	}
	_, err := committed.Changed(ctx)
	if ctx.Err() != nil && t.claimCtx.Err() == nil {
		return nil
	}
	return err
}

// serveBatch tries to claim a job for each call. It returns the number of calls that received a job or an error, and
// queues the others again.
func (t *claimer) serveBatch(batch []*claimRequest) (served int) {
	responses, err := t.execute(len(batch), func(i int) replica.Command { return t.c.command(batch[i].op) })
	switch {
	case err == nil:
	case t.claimCtx.Err() != nil:
		err = notApplied(ErrClosed)
	case isTransient(err):
		err = nil // Take keeps waiting
	}
	var requeue []*claimRequest
	blocked := false
	for i, req := range batch {
		a := claimResponse{err: err}
		if responses != nil {
			a = responses[i]
		}
		if a.err == nil && !a.OK {
			blocked = blocked || a.Problem == replica.Undecodable
			requeue = append(requeue, req)
			continue
		}
		if a.OK && t.claimCtx.Err() != nil { // shutdown releases the job
			a = claimResponse{err: notApplied(ErrClosed)}
		}
		served++
		select {
		case req.response <- a:
		case <-req.ctx.Done():
			if a.OK {
				t.releaseUntried(a.ref(), 0)
			}
		}
	}
	if blocked {
		t.skipUnreadable()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	requeue = slices.DeleteFunc(requeue, func(req *claimRequest) bool { return req.ctx.Err() != nil })
	t.waiting = append(requeue, t.waiting...)
	return served
}

// skipUnreadable delays the jobs at the front of the queue that this program cannot decode. They use no attempt.
func (t *claimer) skipUnreadable() {
	t.warnUnreadable()
	digest, n := t.c.types.digest(), 0
	t.c.inspect(func(m *stateMachine) { n = m.data.Blocking(digest) })
	if n == 0 {
		return
	}
	// A command without a type can claim any job. Errors are ignored: the next claim is blocked again and retries this.
	claim := replica.NewCommand(0, replica.ClaimOp(t.worker, settleTimeout, 0))
	responses, _ := t.execute(min(n, maxClaimBatch), func(int) replica.Command { return claim })
	for _, a := range responses {
		if !a.OK {
			break
		}
		delay := skipDelay + time.Duration(n)*skipDelayPerJob
		t.c.inspect(func(m *stateMachine) {
			if m.data.Readable(a.Value, digest) { // another worker claimed an unreadable job first
				delay = 0
			}
		})
		t.releaseUntried(a.ref(), delay)
	}
}

// execute executes n commands that each claim a job, and tracks the claimed jobs. If the outcome is unknown, it
// releases any jobs that were claimed before it returns the error.
//
// The handles of a node execute claims one at a time. Therefore, every job that the node has claimed since these
// commands were sent was claimed by them.
func (t *claimer) execute(n int, command func(i int) replica.Command) ([]claimResponse, error) {
	select {
	case t.c.instance.claimSem <- struct{}{}:
		defer func() { <-t.c.instance.claimSem }()
	case <-t.claimCtx.Done():
		return nil, notApplied(ErrClosed)
	}
	cmds := make([]replica.Command, n)
	for {
		if err := t.c.ensureDeclared(t.c.lifetime); err != nil {
			return nil, err
		}
		for i := range cmds {
			cmds[i] = command(i)
		}
		var before replica.LogPosition
		t.c.inspect(func(m *stateMachine) { before = m.data.Applied() })
		sentAt, _ := t.clock.Read()
		res, err := t.c.group.ExecuteMany(t.c.lifetime, cmds...)
		if errors.Is(err, ErrOutcomeUnknown) {
			t.releaseOrphans(before)
		}
		if err != nil {
			return nil, err
		}
		if res.Values[0].Problem == replica.UnknownTypes { // the group switched to a history that lacks the types
			t.c.declared.Store(false)
			continue
		}
		responses := make([]claimResponse, n)
		for i, r := range res.Values {
			if responses[i] = (claimResponse{result: *r, sentAt: sentAt}); r.OK {
				t.track(responses[i].ref())
			}
		}
		return responses, nil
	}
}

// releaseOrphans releases the jobs that this node claimed after a log position without receiving the response. It waits
// until the group is reachable.
func (t *claimer) releaseOrphans(since replica.LogPosition) {
	// The group applies a node's commands in order, so the claims are applied before this command or never.
	if !t.c.retry(t.c.lifetime, func(ctx context.Context) error {
		_, err := t.c.group.Execute(ctx, replica.Command{})
		return err
	}) {
		return
	}
	f := t.c.frozen()
	if f == nil {
		return
	}
	for token, key := range f.Queue().ClaimedSince(t.worker, since) {
		if ref := (replica.JobRef{Key: key, Token: token}); t.track(ref) {
			t.releaseUntried(ref, 0)
		}
	}
}

// releaseUntried releases a held job that no worker has received. The job becomes ready after delay, and the attempt
// does not count. The release is retried in the background until the group responds or the handle is closed, in which
// case shutdown releases the job.
func (t *claimer) releaseUntried(ref replica.JobRef, delay time.Duration) {
	op := replica.ReleaseUntriedOp(ref, delay)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	t.wg.Go(func() {
		t.c.retry(t.claimCtx, func(ctx context.Context) error {
			if err := t.send(ctx, op); !errors.Is(err, ErrLost) {
				return err
			}
			return nil
		})
	})
}

// cancelOnClose registers cancel to be called by shutdown before it releases the job. A nil cancel unregisters the
// function. cancelOnClose returns false if the handle is already closed.
func (t *claimer) cancelOnClose(j *job, cancel func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if cancel == nil || t.closed {
		delete(t.handlers, j)
	} else {
		t.handlers[j] = cancel
	}
	return !t.closed
}

// failWaiting fails all waiting calls, because the handle is closed or the group has stopped on this node.
func (t *claimer) failWaiting(err error) {
	if t.claimCtx.Err() != nil {
		err = ErrClosed
	}
	t.mu.Lock()
	waiting := t.waiting
	t.waiting, t.serving = nil, false
	t.mu.Unlock()
	for _, req := range waiting {
		select {
		case req.response <- claimResponse{err: notApplied(err)}:
		case <-req.ctx.Done():
		}
	}
}

func (t *claimer) untrack(token uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.held, token)
}

// track records that the handle holds a job. It reports whether the job was not yet tracked.
func (t *claimer) track(ref replica.JobRef) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, known := t.held[ref.Token]
	t.held[ref.Token] = ref
	return !known
}

// future is the pending result of a background command that settles a job or releases a lock.
type future struct {
	done chan struct{} // closed when err is set
	err  error
}

// settle sends a command that settles a job. The command continues for up to settleTimeout even if ctx is done, so that
// a canceled worker still reports the outcome of its job.
func (t *claimer) settle(ctx context.Context, ops []replica.Op) *future {
	s := &future{done: make(chan struct{})}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		s.err = notApplied(ErrClosed)
		close(s.done)
		return s
	}
	t.wg.Go(func() {
		defer close(s.done)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
		defer cancel()
		s.err = t.send(ctx, ops...)
	})
	return s
}

// send executes a command whose first operation refers to a job of this handle. It fails with [ErrLost] if another
// worker holds the job, or if the job was replaced or removed.
func (t *claimer) send(ctx context.Context, ops ...replica.Op) error {
	a, _, err := t.c.apply(ctx, t.c.command(ops...))
	if err != nil {
		return err
	}
	err = claimError(a, ops)
	if stillHeld := err == errSuperseded || err == errNoRoom || err == nil && ops[0].Act == replica.Extend; !stillHeld {
		t.untrack(ops[0].ClaimToken())
	}
	return notApplied(err)
}

// errSuperseded reports a claim that a managed queue keeps until the worker settles it; see replica.ClaimSuperseded.
var errSuperseded = fmt.Errorf("%w: the job was replaced or removed", ErrLost)

// claimError returns why a command on a claimed job had no effect, or nil if it had an effect.
func claimError(a *result, ops []replica.Op) error {
	switch {
	case a.Problem == replica.QueueFull:
		return errNoRoom
	case a.Problem == replica.Superseded:
		return errSuperseded
	case a.Problem == replica.ClaimLost, len(ops) == 1 && !a.OK:
		return ErrLost
	default:
		return nil
	}
}

// shutdown stops claiming jobs and releases the jobs that the handle holds.
func (t *claimer) shutdown(ctx context.Context) {
	t.shutdownOnce.Do(func() {
		t.mu.Lock()
		t.closed = true
		t.stop()
		for _, cancel := range t.handlers {
			cancel()
		}
		t.mu.Unlock()
		idle := make(chan struct{})
		if !t.c.background(func() {
			defer close(idle)
			t.wg.Wait()
		}) {
			close(idle)
		}
		select {
		case <-idle: // all claims in flight are now tracked in held
		case <-ctx.Done():
		}
		t.mu.Lock()
		ops := make([]replica.Op, 0, len(t.held))
		for _, ref := range t.held {
			ops = append(ops, replica.ReleaseUntriedOp(ref, 0))
		}
		t.mu.Unlock()
		if len(ops) == 0 {
			return
		}
		if _, _, err := t.c.apply(ctx, t.c.command(ops...)); err != nil {
			t.logger.Info("cannot release jobs; they stay claimed until their leases expire", "jobs", len(ops), "err", err)
		}
	})
}

// close shuts down the claimer and waits for its goroutines.
func (t *claimer) close() {
	t.unregister()
	ctx, cancel := context.WithTimeout(context.Background(), settleTimeout)
	defer cancel()
	t.shutdown(ctx)
	t.c.cancel()
	t.wg.Wait()
}
