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

// races holds the calls of Update on a handle for rows that several writers change at the same time. All calls that wait
// for a row take effect with one command, and the nodes take turns. So a row has room for many writers, and no node is
// shut out.
type races struct {
	count atomic.Int32 // of rows
	mu    sync.Mutex
	rows  map[replica.Text][]*racer // the calls that wait; a row has an entry while a goroutine serves it
}

// racer is a call of Update in a race. Its function runs in the caller's goroutine.
type racer struct {
	ctx  context.Context
	row  chan wrote  // the row for the function
	step chan step   // what the function makes of it
	done chan raced  // the end
	sent atomic.Bool // the step may take effect
}

type raced struct {
	keep    bool // see step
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

// add adds calls in front of those that wait for a row, or behind them. It reports whether the race begins with them.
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

// take returns the calls that wait for a row. If there are none, the race is over.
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

// join has an Update take part in the race for a row, and waits for its end.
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

var errPanicked = errors.New("the function has panicked")

// race changes a row for the calls of this handle until none waits.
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

// serve sends a command with the steps of calls that wait for a row. It reports whether the command had no effect; then
// they wait again.
func (c *collection) serve(key replica.Text, turn uint64, xs []*racer) (lost bool) {
	on := []replica.Check{{Key: key}}
	row, _ := c.row(on)
	if err := c.expect(&on[0], row); err != nil {
		c.leave(turn)
		finish(xs, nil, 0, err)
		return false
	}
	xs, steps := c.steps(key, row, xs)
	ops := make([]replica.Op, len(steps)) // without any, the command gives the place up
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

// serveSingly is serve with one command for each call, so that the quota rejects only the calls that exceed it.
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

// steps asks calls for their steps, each on the row as the one before has left it. It returns those that take part. Calls
// that do not fit into one command wait for the next.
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

// finish tells calls how they have ended.
func finish(xs []*racer, steps []step, version Version, err error) {
	for i, x := range xs {
		r := raced{err: err}
		if err == nil {
			r.keep, r.version = steps[i].keep, version
		}
		x.done <- r
	}
}
