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

// taker takes jobs for the calls of Take that wait on a handle, first come, first served. One goroutine does it while
// calls wait, so that waiting workers of one node do not compete with each other.
type taker struct {
	c      *collection
	worker string // name of the node
	logger *slog.Logger
	clock  *monotime.Clock // measures leases on this node
	warned sync.Once       // see warnUnreadable

	open   context.Context // ends when no more jobs are to be taken, before the life of the collection
	stop   context.CancelFunc
	parted func() // tells the node that there is nothing more to give back
	left   sync.Once

	mu      sync.Mutex
	waiting []*claim
	serving bool                    // the goroutine runs
	held    map[uint64]replica.Text // keys of the jobs that this handle has, by token
	running map[*job]func()         // cancels the handlers of Work
	closed  bool
	work    sync.WaitGroup // the goroutine, and commands that end jobs
}

func newTaker(net *mosaik.Network, c *collection) *taker {
	t := &taker{
		c: c, worker: net.Discovery().Describe(net.ID()), clock: monotime.New(0),
		held: make(map[uint64]replica.Text), running: make(map[*job]func()),
		logger: node.Of(net).Logger.With("collection", c.name, "kind", c.kind.name),
	}
	t.open, t.stop = context.WithCancel(c.life)
	t.parted = c.service.onDeparture(t.depart)
	return t
}

// claim is a call of Take that waits.
type claim struct {
	ctx    context.Context
	op     replica.Op
	answer chan taken // unbuffered: a job that the call does not receive is given back
}

// taken is the answer to a claim.
type taken struct {
	wrote
	asked time.Duration // reading of the taker's clock before the request, from which the lease counts
	err   error
}

const (
	takeMost   = 256              // claims in one command
	settleTime = 5 * time.Second  // time for a command that ends a job, after which the lease has to end
	lossPause  = time.Millisecond // unit of the pause after other nodes were faster

	// A job that this program cannot decode is delayed while the program takes the jobs behind it. The delay grows with the
	// number of such jobs, so that the first one is not ready again before the last one was skipped.
	skipDelay       = time.Second
	skipDelayPerJob = 2 * time.Millisecond
)

// take waits for a job. It does not wait if ctx is done.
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

// serve takes jobs until no call waits.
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

// available returns how many of the waiting calls can get a job now, and the group's time at which there will be more
// jobs; zero if that is not known.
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

// next removes up to n calls from those that wait. The result is false if none waits; the goroutine then ends.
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

// await waits until the queue has changed, or until a job becomes ready.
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

// serveBatch takes a job for each call, and returns how many got one or an error.
func (t *taker) serveBatch(batch []*claim) (served int) {
	answers, err := t.execute(len(batch), func(i int) replica.Command { return t.c.command(batch[i].op) })
	switch {
	case err == nil:
	case t.open.Err() != nil:
		err = refused(ErrClosed)
	case errors.Is(err, groups.ErrOffline), errors.Is(err, groups.ErrOverloaded), errors.Is(err, ErrOutcomeUnknown):
		err = nil // Take waits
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
		if a.OK && t.open.Err() != nil { // depart gives it back
			a = taken{err: refused(ErrClosed)}
		}
		served++
		select {
		case m.answer <- a:
		case <-m.ctx.Done():
			if a.OK {
				t.giveBack(a.Token, a.Key, 0)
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
	// A command without a type takes any job. After an error, the next Take is blocked again.
	take := replica.NewCommand(0, replica.Op{Act: replica.Take, To: replica.Text(t.worker), TTL: int64(settleTime)})
	answers, _ := t.execute(min(n, takeMost), func(int) replica.Command { return take })
	for _, a := range answers {
		if !a.OK {
			break
		}
		delay := skipDelay + time.Duration(n)*skipDelayPerJob
		t.c.see(func(m *machine) {
			if m.data.Readable(a.Value, digest) { // another worker has taken an unreadable job first
				delay = 0
			}
		})
		t.giveBack(a.Token, a.Key, delay)
	}
}

// execute executes n commands that each take a job, and adds the jobs to those that the handle holds. If the outcome is
// unknown, it gives back the jobs that were taken before it returns the error.
//
// The handles of a node execute such commands one after the other. So all jobs that the node has taken since the commands
// were sent are theirs.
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
		if res.Values[0].Problem == replica.UnknownTypes { // another history, which does not know the types
			t.c.ready.Store(false)
			continue
		}
		answers := make([]taken, n)
		for i, r := range res.Values {
			if answers[i] = (taken{wrote: *r, asked: asked}); r.OK {
				t.hold(r.Token, replica.Text(r.Key))
			}
		}
		return answers, nil
	}
}

// reclaim gives back the jobs that this node has taken after a log position without receiving the response. It waits
// until the group can be reached.
func (t *taker) reclaim(since replica.At) {
	// The group applies the commands of a node in order, so after this one it has applied the Takes or never will.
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
		if t.hold(token, replica.Text(key)) {
			t.giveBack(token, key, 0)
		}
	}
}

// giveBack returns a held job that no worker has received, so that it is ready after a delay and the attempt does not
// count. It retries in the background until the group responds or the handle is closed; then depart gives the job back.
func (t *taker) giveBack(token uint64, key string, delay time.Duration) {
	op := replica.Op{Act: replica.Return, Key: replica.Text(key), With: token, At: 1, TTL: int64(delay)}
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

// cancelOnClose has depart call cancel before it gives a job back; nil removes the function. The result is false if the
// handle is already closed.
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

// fail ends all calls that wait, because the group has ended on this node.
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

// hold adds a job to the handle's jobs, and reports whether it is new.
func (t *taker) hold(token uint64, key replica.Text) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, known := t.held[token]
	t.held[token] = key
	return !known
}

// settled is the result of a command that ends a job.
type settled struct {
	done chan struct{} // closed when err is set
	err  error
}

// end sends a command that ends a job. It continues after the caller has stopped waiting, for settleTime at most: a worker
// that is told to stop still says what has become of its job.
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

// send executes an operation on a job of this handle. It fails with [ErrLost] if the job is with another worker, or gone.
func (t *taker) send(ctx context.Context, op replica.Op) error {
	a, _, err := t.c.apply(ctx, t.c.command(op))
	if err != nil {
		return err
	}
	if op.Act != replica.Extend || !a.OK {
		t.drop(op.With)
	}
	if !a.OK {
		return refused(ErrLost)
	}
	return nil
}

// depart gives back the jobs that the handle has. No call can take one any more.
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
		case <-idle: // what was being taken is held now
		case <-ctx.Done():
		}
		t.mu.Lock()
		ops := make([]replica.Op, 0, len(t.held))
		for token, key := range t.held {
			ops = append(ops, replica.Op{Act: replica.Return, Key: key, With: token, At: 1}) // that was no attempt
		}
		t.mu.Unlock()
		if len(ops) == 0 {
			return
		}
		if _, _, err := t.c.apply(ctx, t.c.command(ops...)); err != nil {
			t.logger.Info("jobs stay with this node until their leases end", "jobs", len(ops), "err", err)
		}
	})
}

// close ends the taker, and waits for its goroutines.
func (t *taker) close() {
	t.parted()
	ctx, cancel := context.WithTimeout(context.Background(), settleTime)
	defer cancel()
	t.depart(ctx)
	t.c.cancel()
	t.work.Wait()
}
