package collections

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// A client with many concurrent writes to a table sends them in batches, which a member proposes with one call of its
// group. Each command keeps its own slot, so it can also be repeated or fenced alone.

const (
	// maxUnbatched is the number of writes in flight from which further writes are batched.
	maxUnbatched = 2
	// maxBatchesInFlight limits the batches that a client sends concurrently. Writes collect in the next batch meanwhile.
	maxBatchesInFlight = 3
	// maxBatchCommands and maxBatchedSize limit the commands of a batch and the size of each, in bytes, so that a batch fits
	// into one call of the group.
	maxBatchCommands = 128
	maxBatchedSize   = 4 << 10
)

// writeBatcher collects the writes of a client. It is safe for concurrent use.
type writeBatcher struct {
	// unbatched is the number of writes in flight that could have been batched.
	unbatched atomic.Int32

	mu sync.Mutex // guards the following fields, and the batches in pending
	// pending holds the batches that have not been sent, oldest first.
	pending []*writeBatch
	senders int
}

// writeBatch is an exchange that several writes share.
type writeBatch struct {
	exchange writeExchange
	sent     bool
	done     chan struct{} // closed when err and the results are set
	err      error
}

// isBatchable reports whether a write may be sent in a batch.
func (cl *client) isBatchable(ctx context.Context, x *writeExchange) bool {
	cmd, v := &x.commands[0], cl.router.View()
	return len(x.commands) == 1 && cl.kind.rows == replica.KindTable && !cl.kind.isLock() &&
		len(cmd.Do) == 1 && len(cmd.If) == 0 && cmd.Do[0].Size() <= maxBatchedSize &&
		v.Online() && v.Route.Local == nil && ctx.Err() == nil && !cl.tracer.Traces(ctx)
}

// sendWithSlots is send for commands with slots.
func (cl *client) sendWithSlots(ctx context.Context, x *writeExchange) error {
	if !cl.isBatchable(ctx, x) {
		return cl.send(ctx, x, callWrite)
	}
	w := &cl.batcher
	if w.unbatched.Add(1) <= maxUnbatched {
		defer w.unbatched.Add(-1)
		return cl.send(ctx, x, callWrite)
	}
	w.unbatched.Add(-1)
	b, i := cl.addToBatch(x.commands[0])
	select {
	case <-b.done:
	case <-ctx.Done():
		w.mu.Lock()
		defer w.mu.Unlock()
		if !b.sent {
			b.exchange.commands[i] = replica.Command{Identity: x.commands[0].Identity}
		}
		return cl.callError(context.Cause(ctx), b.sent)
	}
	if errors.Is(b.err, errBatchRejected) {
		err := cl.send(ctx, x, callWrite)
		if errors.Is(b.err, ErrOutcomeUnknown) && errors.Is(err, ErrNotApplied) {
			return &rejectedRetry{cl.callError(err, true), err}
		}
		return err
	}
	if b.err != nil {
		return b.err
	}
	x.oneResult[0], x.results = b.exchange.results[i], x.oneResult[:]
	return deduplicationError(&x.results[0].Result)
}

// errBatchRejected makes a client send the commands of a batch separately.
var errBatchRejected = errors.New("the commands must be sent separately")

// addToBatch adds a command to the next batch, and returns that batch and the command's index.
func (cl *client) addToBatch(cmd replica.Command) (*writeBatch, int) {
	w := &cl.batcher
	w.mu.Lock()
	if n := len(w.pending); n == 0 || len(w.pending[n-1].exchange.commands) == maxBatchCommands {
		b := &writeBatch{done: make(chan struct{})}
		b.exchange.commands = make([]replica.Command, 0, maxBatchCommands/4)
		w.pending = append(w.pending, b)
	}
	b := w.pending[len(w.pending)-1]
	i := len(b.exchange.commands)
	b.exchange.commands = append(b.exchange.commands, cmd)
	start := i == 0 && w.senders < maxBatchesInFlight
	if start {
		w.senders++
	}
	w.mu.Unlock()
	if start && !cl.background(cl.sendBatches) {
		cl.sendBatches() // the client is being closed, so the calls fail at once
	}
	return b, i
}

// sendBatches sends batches until none is pending.
func (cl *client) sendBatches() {
	for w := &cl.batcher; ; {
		runtime.Gosched() // lets the callers of the previous batch add their next writes
		w.mu.Lock()
		if len(w.pending) == 0 {
			w.senders--
			w.mu.Unlock()
			return
		}
		b := w.pending[0]
		w.pending[0], w.pending, b.sent = nil, w.pending[1:], true
		w.mu.Unlock()
		b.err = cl.send(cl.lifetime, &b.exchange, callWrite)
		if retry, ok := b.err.(*rejectedRetry); ok && !errors.Is(retry, errBatchRejected) && !errors.Is(retry.rejection, ErrWritesLost) { // each caller resolves its own command
			b.err = cl.callError(errBatchRejected, true)
		}
		close(b.done)
	}
}

// reserveForBatch checks that a proxy may execute commands without the steps of member.execute, and reserves
// their growth. The caller must release the reserved bytes.
func (c *member) reserveForBatch(cmds []replica.Command) (reserved int64, err error) {
	growth := int64(0)
	for i := range cmds {
		growth += cmds[i].MaxGrowth()
	}
	switch quota := c.effectiveQuota(); {
	case growth == 0:
		return 0, nil
	case c.kind.rows != replica.KindTable:
	case quota == 0:
		return 0, nil
	case c.instance.usage.reserveEstimate(growth, quota):
		return growth, nil
	}
	return 0, notApplied(errBatchRejected)
}
