package collections

import (
	"context"
	"errors"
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
type taker struct {
	c      *collection
	worker string // name of the node
	logger *slog.Logger
	clock  *monotime.Clock // measures leases on this node
	warned sync.Once       // see warnUnreadable

	// claimCtx is canceled to stop claiming jobs, before the lifetime of the collection is.
	open context.Context
	stop context.CancelFunc
	// unregister removes the shutdown hook.
	parted func()
	left   sync.Once

	// mu guards waiting, serving, held, handlers and closed.
	mu      sync.Mutex
	waiting []*claim
	// serving reports whether the serve goroutine is running.
	serving bool
	// held contains the jobs that this handle holds, by claim token.
	held map[uint64]replica.JobRef
	// handlers holds the cancel function of each running Work handler.
	running map[*job]func()
	closed  bool
	// wg tracks the serve goroutine and the goroutines that settle jobs.
	work sync.WaitGroup
}

func newTaker(net *mosaik.Network, c *collection) *taker {
	t := &taker{
		c: c, worker: net.Discovery().Describe(net.ID()), clock: monotime.New(0),
		held: make(map[uint64]replica.JobRef), running: make(map[*job]func()),
		logger: node.Of(net).Logger.With("collection", c.name, "kind", c.kind.name),
	}
	t.open, t.stop = context.WithCancel(c.life)
	t.parted = c.service.onDeparture(t.depart)
	return t
}

// claimRequest is a waiting call of Take.
type claim struct {
	ctx context.Context
	op  replica.Op
	// response is unbuffered, so that a job that the caller does not receive can be released.
	answer chan taken
}

// claimResponse is the response to a claimRequest.
type taken struct {
	wrote
	// sentAt is the reading of the claimer's clock before the command was sent. The lease is measured from it.
	asked time.Duration
	err   error
}

func (r *taken) ref() replica.JobRef { return replica.JobRef{Key: r.Key, Token: r.Token} }

const (
	// maxClaimBatch is the maximum number of claims that are proposed together.
	takeMost = 256
	// settleTimeout limits how long the node tries to settle a job. Afterwards the lease is left to expire.
	settleTime = 5 * time.Second
	// contentionDelay is the step of the linear backoff after other nodes have claimed the jobs first.
	lossPause = time.Millisecond

	// A job that this program cannot decode is delayed while the program claims the jobs behind it. The delay grows
	// with the number of such jobs, so that the first job is not ready again before the last job has been skipped.
	skipDelay       = time.Second
	skipDelayPerJob = 2 * time.Millisecond
)

// claim waits for a job. It returns immediately if ctx is done.
func (t *taker) take(ctx context.Context, op replica.Op) (taken, error) {
	if ctx.Err() != nil {
		return taken{}, refused(context.Cause(ctx))
	}
	m := &claim{ctx, op, make(chan taken)}
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return taken{}, refused(ErrClosed)
	}
	t.waiting = append(t.waiting, m)
	if !t.serving {
		t.serving = true
		t.work.Go(t.serve)
	}
	t.mu.Unlock()
	select {
	case a := <-m.answer:
		return a, a.err
	case <-ctx.Done():
		t.mu.Lock()
		defer t.mu.Unlock()
		t.waiting = slices.DeleteFunc(t.waiting, func(w *claim) bool { return w == m })
		return taken{}, refused(context.Cause(ctx))
	}
}

// serve claims jobs until no call is waiting.
func (t *taker) serve() {
	losses := 0
	for {
		if t.open.Err() != nil {
			t.fail(ErrClosed)
			return
		}
		committed := t.c.group.When().Committed()
		n, next := t.available()
		batch, more := t.next(n)
		if !more {
			return
		}
		if len(batch) == 0 {
			losses = 0
			if err := t.await(committed, next); err != nil {
				t.fail(err)
				return
			}
			continue
		}
		if got := t.serveBatch(batch); got > 0 {
			losses = 0
			continue
		}
		losses = min(losses+1, 16)
		t.c.pause(t.open, rand.N(time.Duration(losses)*lossPause)+1)
	}
}

// available returns how many waiting calls can get a job now, and the group's time at which the next job becomes ready.
// That time is zero if no job is due.
func (t *taker) available() (n int, next int64) {
	t.mu.Lock()
	limit := min(max(len(t.waiting), 1), takeMost)
	t.mu.Unlock()
	now, unreadable := t.c.now(), false
	t.c.see(func(m *machine) { n, next, unreadable = m.data.Takeable(now, t.c.types.digest(), limit) })
	if unreadable {
		t.warnUnreadable()
	}
	return n, next
}

// warnUnreadable logs once that the queue has jobs that this program cannot decode.
func (t *taker) warnUnreadable() {
	t.warned.Do(func() {
		t.logger.Warn("this program cannot decode some jobs and leaves them to other workers; compare the value types in the queue's status")
	})
}

// nextBatch dequeues up to n waiting calls. It returns false if no call is waiting, and serve must then exit.
func (t *taker) next(n int) ([]*claim, bool) {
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
func (t *taker) await(committed groups.Watch, next int64) error {
	ctx := t.open
	if next != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(time.Duration(next-t.c.now()), 0)+lossPause)
		defer cancel()
	}
	_, err := committed.Changed(ctx)
	if ctx.Err() != nil && t.open.Err() == nil {
		return nil
	}
	return err
}

// serveBatch tries to claim a job for each call. It returns the number of calls that received a job or an error, and
// queues the others again.
func (t *taker) serveBatch(batch []*claim) (served int) {
	answers, err := t.execute(len(batch), func(i int) replica.Command { return t.c.command(batch[i].op) })
	switch {
	case err == nil:
	case t.open.Err() != nil:
		err = refused(ErrClosed)
	case errors.Is(err, groups.ErrOffline), errors.Is(err, groups.ErrOverloaded), errors.Is(err, ErrOutcomeUnknown):
		err = nil // Take keeps waiting
	}
	var again []*claim
	blocked := false
	for i, m := range batch {
		a := taken{err: err}
		if answers != nil {
			a = answers[i]
		}
		if a.err == nil && !a.OK {
			blocked = blocked || a.Problem == replica.Unfit
			again = append(again, m)
			continue
		}
		if a.OK && t.open.Err() != nil { // shutdown releases the job
			a = taken{err: refused(ErrClosed)}
		}
		served++
		select {
		case m.answer <- a:
		case <-m.ctx.Done():
			if a.OK {
				t.giveBack(a.ref(), 0)
			}
		}
	}
	if blocked {
		t.skipUnreadable()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	again = slices.DeleteFunc(again, func(m *claim) bool { return m.ctx.Err() != nil })
	t.waiting = append(again, t.waiting...)
	return served
}

// skipUnreadable delays the jobs at the front of the queue that this program cannot decode. They use no attempt.
func (t *taker) skipUnreadable() {
	t.warnUnreadable()
	digest, n := t.c.types.digest(), 0
	t.c.see(func(m *machine) { n = m.data.Blocking(digest) })
	if n == 0 {
		return
	}
	// A command without a type can claim any job. Errors are ignored: the next claim is blocked again and retries this.
	take := replica.NewCommand(0, replica.ClaimOp(t.worker, settleTime, 0))
	answers, _ := t.execute(min(n, takeMost), func(int) replica.Command { return take })
	for _, a := range answers {
		if !a.OK {
			break
		}
		delay := skipDelay + time.Duration(n)*skipDelayPerJob
		t.c.see(func(m *machine) {
			if m.data.Readable(a.Value, digest) { // another worker claimed an unreadable job first
				delay = 0
			}
		})
		t.giveBack(a.ref(), delay)
	}
}

// execute executes n commands that each claim a job, and tracks the claimed jobs. If the outcome is unknown, it
// releases any jobs that were claimed before it returns the error.
//
// The handles of a node execute claims one at a time. Therefore, every job that the node has claimed since these
// commands were sent was claimed by them.
func (t *taker) execute(n int, command func(i int) replica.Command) ([]taken, error) {
	select {
	case t.c.instance.taking <- struct{}{}:
		defer func() { <-t.c.instance.taking }()
	case <-t.open.Done():
		return nil, refused(ErrClosed)
	}
	cmds := make([]replica.Command, n)
	for {
		if err := t.c.declare(t.c.life); err != nil {
			return nil, err
		}
		for i := range cmds {
			cmds[i] = command(i)
		}
		var before replica.At
		t.c.see(func(m *machine) { before = m.data.At() })
		asked, _ := t.clock.Read()
		res, err := t.c.group.ExecuteMany(t.c.life, cmds...)
		if errors.Is(err, ErrOutcomeUnknown) {
			t.reclaim(before)
		}
		if err != nil {
			return nil, err
		}
		if res.Values[0].Problem == replica.UnknownTypes { // the group switched to a history that lacks the types
			t.c.ready.Store(false)
			continue
		}
		answers := make([]taken, n)
		for i, r := range res.Values {
			if answers[i] = (taken{wrote: *r, asked: asked}); r.OK {
				t.hold(answers[i].ref())
			}
		}
		return answers, nil
	}
}

// releaseOrphans releases the jobs that this node claimed after a log position without receiving the response. It waits
// until the group is reachable.
func (t *taker) reclaim(since replica.At) {
	// The group applies a node's commands in order, so the claims are applied before this command or never.
	if !t.c.persist(t.c.life, func(ctx context.Context) error {
		_, err := t.c.group.Execute(ctx, replica.Command{})
		return err
	}) {
		return
	}
	f := t.c.frozen()
	if f == nil {
		return
	}
	for token, key := range f.Queue().TakenSince(t.worker, since) {
		if ref := (replica.JobRef{Key: key, Token: token}); t.hold(ref) {
			t.giveBack(ref, 0)
		}
	}
}

// releaseUntried releases a held job that no worker has received. The job becomes ready after delay, and the attempt
// does not count. The release is retried in the background until the group responds or the handle is closed, in which
// case shutdown releases the job.
func (t *taker) giveBack(ref replica.JobRef, delay time.Duration) {
	op := replica.ReleaseUntriedOp(ref, delay)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	t.work.Go(func() {
		t.c.persist(t.open, func(ctx context.Context) error {
			if err := t.send(ctx, op); !errors.Is(err, ErrLost) {
				return err
			}
			return nil
		})
	})
}

// cancelOnClose registers cancel to be called by shutdown before it releases the job. A nil cancel unregisters the
// function. cancelOnClose returns false if the handle is already closed.
func (t *taker) cancelOnClose(j *job, cancel func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if cancel == nil || t.closed {
		delete(t.running, j)
	} else {
		t.running[j] = cancel
	}
	return !t.closed
}

// failWaiting fails all waiting calls, because the handle is closed or the group has stopped on this node.
func (t *taker) fail(err error) {
	if t.open.Err() != nil {
		err = ErrClosed
	}
	t.mu.Lock()
	waiting := t.waiting
	t.waiting, t.serving = nil, false
	t.mu.Unlock()
	for _, m := range waiting {
		select {
		case m.answer <- taken{err: refused(err)}:
		case <-m.ctx.Done():
		}
	}
}

func (t *taker) drop(token uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.held, token)
}

// track records that the handle holds a job. It reports whether the job was not yet tracked.
func (t *taker) hold(ref replica.JobRef) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, known := t.held[ref.Token]
	t.held[ref.Token] = ref
	return !known
}

// future is the pending result of a background command that settles a job or releases a lock.
type settled struct {
	done chan struct{} // closed when err is set
	err  error
}

// settle sends a command that completes or releases a job. The command continues for up to settleTimeout after the
// caller stops waiting, so that a canceled worker still reports the outcome of its job.
func (t *taker) end(op replica.Op) *settled {
	s := &settled{done: make(chan struct{})}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		s.err = refused(ErrClosed)
		close(s.done)
		return s
	}
	t.work.Go(func() {
		defer close(s.done)
		ctx, cancel := context.WithTimeout(context.Background(), settleTime)
		defer cancel()
		s.err = t.send(ctx, op)
	})
	return s
}

// send executes an operation on a job of this handle. It fails with [ErrLost] if another worker holds the job or the
// job no longer exists.
func (t *taker) send(ctx context.Context, op replica.Op) error {
	a, _, err := t.c.apply(ctx, t.c.command(op))
	if err != nil {
		return err
	}
	if op.Act != replica.Extend || !a.OK {
		t.drop(op.ClaimToken())
	}
	if !a.OK {
		return refused(ErrLost)
	}
	return nil
}

// shutdown stops claiming jobs and releases the jobs that the handle holds.
func (t *taker) depart(ctx context.Context) {
	t.left.Do(func() {
		t.mu.Lock()
		t.closed = true
		t.stop()
		for _, cancel := range t.running {
			cancel()
		}
		t.mu.Unlock()
		idle := make(chan struct{})
		if !t.c.background(func() {
			defer close(idle)
			t.work.Wait()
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
func (t *taker) close() {
	t.parted()
	ctx, cancel := context.WithTimeout(context.Background(), settleTime)
	defer cancel()
	t.depart(ctx)
	t.c.cancel()
	t.work.Wait()
}
