package collections

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// updateBatcher batches the Update calls of one handle on contended rows. All calls that are waiting for a row are
// applied with one command, and the nodes take turns through the wait queue. A row therefore supports many writers, and
// no node starves.
type races struct {
	// count is len(rows). It can be read without mu.
	count atomic.Int32
	mu    sync.Mutex
	// rows holds the waiting calls by key, and is guarded by mu. A key is present while a goroutine serves its row.
	rows map[replica.Text][]*racer
}

// updateCall is a batched call of Update. Its function runs in the caller's goroutine.
type racer struct {
	ctx  context.Context
	row  chan wrote  // delivers the current row to the caller
	step chan step   // delivers the function's result to the batch
	done chan raced  // delivers the final result to the caller
	sent atomic.Bool // set while the step may take effect
}

type raced struct {
	keep    bool // see updateStep.keep
	version Version
	err     error
}

func (r *races) has(key replica.Text) bool {
	if r.count.Load() == 0 {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_, ok := r.rows[key]
	return ok
}

// add queues calls for a row, at the front or at the back. It reports whether the caller must start a goroutine for the
// row.
func (r *races) add(key replica.Text, front bool, xs ...*racer) (begins bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	waiting, running := r.rows[key]
	if r.rows == nil {
		r.rows = make(map[replica.Text][]*racer)
	}
	if front {
		xs, waiting = waiting, xs
	}
	r.rows[key] = append(waiting, xs...)
	if !running {
		r.count.Add(1)
	}
	return !running
}

// drain removes and returns the calls that are waiting for a row. If there are none, it unregisters the row.
func (r *races) take(key replica.Text) []*racer {
	r.mu.Lock()
	defer r.mu.Unlock()
	waiting := r.rows[key]
	r.rows[key] = nil
	if len(waiting) == 0 {
		delete(r.rows, key)
		r.count.Add(-1)
	}
	return waiting
}

// batchUpdate adds an Update to the batch for a row and waits for its result.
func (c *collection) join(ctx context.Context, key replica.Text, change func(wrote) step) (keep bool, version Version, err error) {
	if c.tracer.Traces(ctx) {
		var span trace.Span
		ctx, span = c.tracer.Start(ctx, "update "+c.name, trace.SpanKindInternal, trace.WithAttributes(c.attributes("update")...))
		defer span.End()
	}
	x := &racer{ctx: ctx, row: make(chan wrote), step: make(chan step, 1), done: make(chan raced, 1)}
	if c.races.add(key, false, x) && !c.background(func() { c.race(key) }) {
		finish(c.races.take(key), nil, 0, refused(ErrClosed))
	}
	for {
		select {
		case row := <-x.row:
			x.sent.Store(true)
			func() {
				s := step{err: errPanicked}
				defer func() { x.step <- s }()
				s = change(row)
			}()
		case r := <-x.done:
			return r.keep, r.version, r.err
		case <-ctx.Done():
			outcome := ErrNotApplied
			if x.sent.Load() {
				outcome = ErrOutcomeUnknown
			}
			return false, 0, fmt.Errorf("collections: %w: %w", outcome, context.Cause(ctx))
		}
	}
}

var errPanicked = errors.New("the update function panicked")

// runUpdates applies the batched calls for a row until no call is waiting.
func (c *collection) race(key replica.Text) {
	turn, inLine := c.newTurn(), false
	for {
		if inLine {
			_ = c.await(c.life, &replica.Command{If: []replica.Check{{Key: key}}, Turn: turn}, nil) // the command reports the error
		}
		xs := c.races.take(key)
		if len(xs) == 0 {
			if inLine {
				c.leave(turn)
			}
			return
		}
		if inLine = c.serve(key, turn, xs); !inLine {
			turn = c.newTurn()
		}
	}
}

// commitUpdates sends one command with the steps of the calls. It reports whether the command lost a conflict, in which
// case the calls are queued again.
func (c *collection) serve(key replica.Text, turn uint64, xs []*racer) (lost bool) {
	on := []replica.Check{{Key: key}}
	row, _ := c.row(on)
	if err := c.expect(&on[0], row); err != nil {
		c.leave(turn)
		finish(xs, nil, 0, err)
		return false
	}
	xs, steps := c.steps(key, row, xs)
	ops := make([]replica.Op, len(steps)) // a command without operations leaves the wait queue
	for i := range steps {
		ops[i] = steps[i].op
	}
	cmd := c.command(ops...)
	cmd.If, cmd.Turn = on, turn
	a, version, err := c.apply(c.shared(xs), cmd)
	if err == nil && a.Lost() {
		for _, x := range xs {
			x.sent.Store(false)
		}
		c.races.add(key, true, xs...)
		return true
	}
	if len(xs) > 1 && errors.Is(err, ErrQuotaExceeded) {
		return c.serveSingly(key, turn, xs)
	}
	if err != nil {
		c.leave(turn)
	}
	finish(xs, steps, version, err)
	return false
}

// commitUpdatesSingly is like commitUpdates with one command per call, so that the quota rejects only the calls that
// exceed it.
func (c *collection) serveSingly(key replica.Text, turn uint64, xs []*racer) (lost bool) {
	for _, x := range xs {
		x.sent.Store(false)
	}
	for i := range xs {
		if c.serve(key, turn, xs[i:i+1]) {
			c.races.add(key, false, xs[i+1:]...)
			return true
		}
	}
	return false
}

// collectSteps runs the function of each call on the row that the previous call produced. It returns the calls that are
// part of the command, and their steps. Calls that do not fit into the command are queued again.
func (c *collection) steps(key replica.Text, row wrote, xs []*racer) (in []*racer, steps []step) {
	size := len(row.Value.Data)
	for i, x := range xs {
		select {
		case x.row <- row:
		case <-x.ctx.Done():
			continue
		}
		var s step
		select {
		case s = <-x.step:
		case <-c.life.Done():
			s.err = refused(ErrClosed)
		}
		if s.err != nil {
			finish([]*racer{x}, nil, 0, s.err)
			continue
		}
		if size += s.op.Size() + opSize; size > batchSize && len(in) > 0 {
			x.sent.Store(false)
			c.races.add(key, true, xs[i:]...)
			break
		}
		in, steps, row = append(in, x), append(steps, s), c.after(&s)
	}
	return in, steps
}

// finishUpdates delivers the result to each call.
func finish(xs []*racer, steps []step, version Version, err error) {
	for i, x := range xs {
		r := raced{err: err}
		if err == nil {
			r.keep, r.version = steps[i].keep, version
		}
		x.done <- r
	}
}
