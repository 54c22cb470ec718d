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
		ctx, span = c.Tracer.Start(ctx, "update "+c.Name, trace.SpanKindInternal, trace.WithAttributes(c.Attributes("update")...))
		defer span.End()
	}
	x := &updateCall{ctx: ctx, row: make(chan exchange.Reply), step: make(chan updateStep, 1), done: make(chan updateResult, 1)}
	if c.updates.add(key, false, x) && !c.Background(func() { c.runUpdates(key) }) {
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

// runUpdates applies the batched calls for a row until no call is waiting.
func (c *Collection) runUpdates(key replica.Text) {
	turn, queued := c.BeginTurn(), false
	defer func() { c.EndTurn(turn) }()
	for {
		if queued {
			_ = c.Backend.AwaitTurn(c.Lifetime, &replica.Command{If: []replica.Check{{Key: key}}, Turn: turn}) // the command reports the error
		}
		calls := c.updates.drain(key)
		if len(calls) == 0 {
			if queued {
				c.AbandonTurn(QueuedTurn{Turn: turn})
			}
			return
		}
		queued = c.commitUpdates(key, turn, calls)
		if !queued {
			c.EndTurn(turn)
			turn = c.BeginTurn()
		}
	}
}

// commitUpdates sends one command with the steps of the calls. It reports whether the command lost a conflict, in which
// case the calls are queued again.
func (c *Collection) commitUpdates(key replica.Text, turn uint64, calls []*updateCall) (lost bool) {
	checks := []replica.Check{{Key: key}}
	row, _, err := c.Backend.ReadRow(c.Lifetime, checks)
	if err == nil {
		if p := panics.Catch(func() { err = c.expectRow(&checks[0], row) }); p != nil {
			c.ReportDecoderPanic(p)
			err = fault.NotApplied(p)
		}
	}
	if err != nil {
		c.AbandonTurn(QueuedTurn{Turn: turn})
		finishUpdates(calls, nil, 0, err)
		return false
	}
	calls, steps := c.collectSteps(key, row, calls)
	ops := make([]replica.Op, len(steps)) // a command without operations leaves the wait queue
	for i := range steps {
		ops[i] = steps[i].op
	}
	cmd := c.Command(ops...)
	cmd.If, cmd.Turn = checks, turn
	res, version, err := c.Apply(c.batchContext(calls), cmd)
	if err == nil && res.Conflicted() {
		for _, x := range calls {
			x.sent.Store(false)
		}
		c.updates.add(key, true, calls...)
		return true
	}
	mayConcernSome := errors.Is(err, fault.ErrQuotaExceeded) || fault.IsFull(err) || errors.Is(err, fault.ErrTypeMismatch)
	if len(calls) > 1 && mayConcernSome {
		return c.commitUpdatesSingly(key, turn, calls)
	}
	if err != nil {
		c.AbandonTurn(QueuedTurn{Turn: turn})
	}
	finishUpdates(calls, steps, version, err)
	return false
}

// commitUpdatesSingly is like commitUpdates with one command per call, so that only the calls fail that need more space
// or would lose fields.
func (c *Collection) commitUpdatesSingly(key replica.Text, turn uint64, calls []*updateCall) (lost bool) {
	for _, x := range calls {
		x.sent.Store(false)
	}
	for i := range calls {
		if c.commitUpdates(key, turn, calls[i:i+1]) {
			c.updates.add(key, false, calls[i+1:]...)
			return true
		}
	}
	return false
}

// collectSteps runs the function of each call on the row that the previous call produced. It returns the calls that are
// part of the command, and their steps. Calls that do not fit into the command are queued again.
func (c *Collection) collectSteps(key replica.Text, row exchange.Reply, calls []*updateCall) (in []*updateCall, steps []updateStep) {
	size := len(row.Value.Data)
	for i, x := range calls {
		select {
		case x.row <- row:
		case <-x.ctx.Done():
			continue
		}
		var s updateStep
		select {
		case s = <-x.step:
		case <-c.Lifetime.Done():
			s.err = fault.NotApplied(groups.ErrClosed)
		}
		if s.err != nil {
			finishUpdates([]*updateCall{x}, nil, 0, s.err)
			continue
		}
		size += s.op.Size() + opOverhead
		if size > batchSize && len(in) > 0 {
			x.sent.Store(false)
			c.updates.add(key, true, calls[i:]...)
			break
		}
		in, steps, row = append(in, x), append(steps, s), c.rowAfter(&s)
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
