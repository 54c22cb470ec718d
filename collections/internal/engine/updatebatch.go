package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// updateBatcher batches the Update calls of one handle on contended rows. All calls that are waiting for a row are
// applied with one command, and the nodes take turns through the wait queue. A row therefore supports many writers, and
// no node starves.
type updateBatcher struct {
	// count is len(rows). It can be read without mu.
	count atomic.Int32
	mu    sync.Mutex
	// rows holds the waiting calls by key, and is guarded by mu. A key is present while a goroutine serves its row.
	rows map[replica.Text][]*updateCall
}

// updateCall is a batched call of Update. Its function runs in the caller's goroutine.
type updateCall struct {
	ctx  context.Context
	row  chan exchange.Reply // delivers the current row to the caller
	step chan updateStep     // delivers the function's result to the batch
	done chan updateResult   // delivers the final result to the caller
	sent atomic.Bool         // set while the step may take effect
}

type updateResult struct {
	keep    bool // see updateStep.keep
	version groups.Index
	err     error
}

func (b *updateBatcher) has(key replica.Text) bool {
	if b.count.Load() == 0 {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	_, ok := b.rows[key]
	return ok
}

// add queues calls for a row, at the front or at the back. It reports whether the caller must start a goroutine for the
// row.
func (b *updateBatcher) add(key replica.Text, front bool, calls ...*updateCall) (first bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	waiting, running := b.rows[key]
	if b.rows == nil {
		b.rows = make(map[replica.Text][]*updateCall)
	}
	if front {
		calls, waiting = waiting, calls
	}
	b.rows[key] = append(waiting, calls...)
	if !running {
		b.count.Add(1)
	}
	return !running
}

// drain removes and returns the calls that are waiting for a row. If there are none, it unregisters the row.
func (b *updateBatcher) drain(key replica.Text) []*updateCall {
	b.mu.Lock()
	defer b.mu.Unlock()
	waiting := b.rows[key]
	b.rows[key] = nil
	if len(waiting) == 0 {
		delete(b.rows, key)
		b.count.Add(-1)
	}
	return waiting
}

// batchUpdate adds an Update to the batch for a row and waits for its result.
func (c *Collection) batchUpdate(ctx context.Context, key replica.Text, change func(exchange.Reply) updateStep) (keep bool, version groups.Index, err error) {
	if c.Tracer.Traces(ctx) {
		var span trace.Span
		ctx, span = c.Tracer.Start(ctx, "update "+c.Name, trace.SpanKindInternal, trace.WithAttributes(c.Spans().Attributes("update")...))
		defer span.End()
	}
	x := &updateCall{ctx: ctx, row: make(chan exchange.Reply), step: make(chan updateStep, 1), done: make(chan updateResult, 1)}
	if c.updates.add(key, false, x) && !c.Lifetime.TryGo(func() { (&rowUpdater{coll: c, key: key}).run() }) {
		finishUpdates(c.updates.drain(key), nil, 0, fault.NotApplied(groups.ErrClosed))
	}
	for {
		select {
		case row := <-x.row:
			x.sent.Store(true)
			func() {
				s := updateStep{err: errPanicked}
				defer func() { x.step <- s }()
				s = change(row)
			}()
		case r := <-x.done:
			return r.keep, r.version, r.err
		case <-ctx.Done():
			outcome := groups.ErrNotApplied
			if x.sent.Load() {
				outcome = groups.ErrOutcomeUnknown
			}
			return false, 0, fmt.Errorf("collections: %w: %w", outcome, sentinel.Nested(context.Cause(ctx), outcome))
		}
	}
}

var errPanicked = errors.New("the update function panicked")

// rowUpdater is the goroutine that applies the batched calls for one row.
type rowUpdater struct {
	coll *Collection
	key  replica.Text
	// turn is the place of the next command in the wait queue. It is replaced unless a command loses a conflict.
	turn uint64
}

// run applies the calls until none is waiting.
func (u *rowUpdater) run() {
	c, queued := u.coll, false
	u.turn = c.BeginTurn()
	defer func() { c.Local.EndTurn(u.turn) }()
	for {
		if queued {
			_ = c.Backend.AwaitTurn(c.Lifetime.Context, &replica.Command{If: []replica.Check{{Key: u.key}}, Turn: u.turn}) // the command reports the error
		}
		calls := c.updates.drain(u.key)
		if len(calls) == 0 {
			if queued {
				c.AbandonTurn(QueuedTurn{Turn: u.turn})
			}
			return
		}
		queued = u.commit(calls)
		if !queued {
			c.Local.EndTurn(u.turn)
			u.turn = c.BeginTurn()
		}
	}
}

// commit sends one command with the steps of the calls. It reports whether the command lost a conflict, in which
// case the calls are queued again.
func (u *rowUpdater) commit(calls []*updateCall) (lost bool) {
	c := u.coll
	checks := []replica.Check{{Key: u.key}}
	row, _, err := c.Backend.ReadRow(c.Lifetime.Context, checks)
	if err == nil {
		if p := panics.Catch(func() { err = expectRow(c.Types, &checks[0], row) }); p != nil {
			c.Coder.ReportDecoderPanic(p)
			err = fault.NotApplied(p)
		}
	}
	if err != nil {
		c.AbandonTurn(QueuedTurn{Turn: u.turn})
		finishUpdates(calls, nil, 0, err)
		return false
	}
	calls, steps := u.collectSteps(row, calls)
	ops := make([]replica.Op, len(steps)) // a command without operations leaves the wait queue
	for i := range steps {
		ops[i] = steps[i].op
	}
	cmd := c.Coder.Command(ops...)
	cmd.If, cmd.Turn = checks, u.turn
	res, version, err := c.Apply(batchContext(c.Lifetime.Context, c.Tracer, calls), cmd)
	if err == nil && res.Conflicted() {
		for _, x := range calls {
			x.sent.Store(false)
		}
		c.updates.add(u.key, true, calls...)
		return true
	}
	mayConcernSome := errors.Is(err, fault.ErrQuotaExceeded) || fault.IsFull(err) || errors.Is(err, fault.ErrTypeMismatch)
	if len(calls) > 1 && mayConcernSome {
		return u.commitSingly(calls)
	}
	if err != nil {
		c.AbandonTurn(QueuedTurn{Turn: u.turn})
	}
	finishUpdates(calls, steps, version, err)
	return false
}

// commitSingly is like commit with one command per call, so that only the calls fail that need more space
// or would lose fields.
func (u *rowUpdater) commitSingly(calls []*updateCall) (lost bool) {
	for _, x := range calls {
		x.sent.Store(false)
	}
	for i := range calls {
		if u.commit(calls[i : i+1]) {
			u.coll.updates.add(u.key, false, calls[i+1:]...)
			return true
		}
	}
	return false
}

// collectSteps runs the function of each call on the row that the previous call produced. It returns the calls that are
// part of the command, and their steps. Calls that do not fit into the command are queued again.
func (u *rowUpdater) collectSteps(row exchange.Reply, calls []*updateCall) (in []*updateCall, steps []updateStep) {
	c, size := u.coll, len(row.Value.Data)
	for i, x := range calls {
		select {
		case x.row <- row:
		case <-x.ctx.Done():
			continue
		}
		var s updateStep
		select {
		case s = <-x.step:
		case <-c.Lifetime.Context.Done():
			s.err = fault.NotApplied(groups.ErrClosed)
		}
		if s.err != nil {
			finishUpdates([]*updateCall{x}, nil, 0, s.err)
			continue
		}
		size += s.op.Size() + opOverhead
		if size > batchSize && len(in) > 0 {
			x.sent.Store(false)
			c.updates.add(u.key, true, calls[i:]...)
			break
		}
		in, steps, row = append(in, x), append(steps, s), rowAfter(c.Types, &s)
	}
	return in, steps
}

// finishUpdates delivers the result to each call.
func finishUpdates(calls []*updateCall, steps []updateStep, version groups.Index, err error) {
	for i, x := range calls {
		r := updateResult{err: err}
		if err == nil {
			r.keep, r.version = steps[i].keep, version
		}
		x.done <- r
	}
}
