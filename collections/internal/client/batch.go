package client

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
)

// A client with many concurrent writes to a table or appends to a log sends them in batches, which a member proposes with one
// call of its group. Each command keeps its own identity, so it can also be repeated or fenced alone.

const (
	// maxUnbatched is the number of writes in flight from which further writes are batched.
	maxUnbatched = 2
	// maxBatchesInFlight limits the batches that a client sends concurrently. Writes collect in the next batch meanwhile.
	maxBatchesInFlight = 3
	// maxSenders is the higher limit for batches that are due. They would form a queue that ignores deadlines. The limit grows
	// for a distant client, but the bytes in flight stay within maxSendingBytes.
	maxSenders      = maxBatchesInFlight + maxClientCalls/maxBatchCommands
	maxSendingBytes = maxSenders * maxBatchCommands * maxBatchedSize
	// batchesPerRTT limits how long a batch of a distant client collects writes. Without the limit, the last batch of a burst
	// would wait for the responses to the others, which doubles the latency of its writes.
	batchesPerRTT = 4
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
	// sendingBytes is the total size of the batches in flight.
	sendingBytes int
}

// writeBatch is an exchange that several writes share.
type writeBatch struct {
	exchange exchange.Write
	size     int // of the commands when they were added, in bytes
	// due is set once the batch is full or its timer has fired. Only a distant client sets a timer.
	due   bool
	timer *time.Timer
	sent  bool
	done  chan struct{} // closed when err and the results are set
	err   error
}

// isBatchable reports whether a write with an identity may be sent in a batch.
func (cl *Client) isBatchable(ctx context.Context, x *exchange.Write) bool {
	cmd, v := &x.Commands[0], cl.router.View()
	if len(x.Commands) != 1 || len(cmd.Do) != 1 || len(cmd.If) != 0 || cmd.Do[0].Size() > maxBatchedSize {
		return false
	}
	isAppend := cmd.Do[0].Act == replica.Append && cmd.Identity.IsPlain()
	isRowWrite := cl.Kind.Rows == replica.KindTable && !cl.Kind.IsLock() && isOwnSlot(cmd.Identity)
	isRowWrite = isRowWrite && !tracing.Forwarded(ctx).Sampled() // a batch has no trace context, whereas an append stores its own
	return (isAppend || isRowWrite) && v.Online() && v.Route.Local == nil && ctx.Err() == nil && !cl.Tracer.Traces(ctx)
}

// isOwnSlot reports whether the client has assigned an identity itself.
func isOwnSlot(o *replica.Identity) bool { return o.Mode == replica.BySlot && !o.IsCallerSlot() }

// sendIdentified is send for commands with identities.
func (cl *Client) sendIdentified(ctx context.Context, x *exchange.Write) error {
	if !cl.isBatchable(ctx, x) {
		return cl.Send(ctx, x, exchange.CallWrite)
	}
	w := &cl.batcher
	if w.unbatched.Add(1) <= maxUnbatched {
		defer w.unbatched.Add(-1)
		return cl.Send(ctx, x, exchange.CallWrite)
	}
	w.unbatched.Add(-1)
	b, i := cl.addToBatch(x.Commands[0])
	select {
	case <-b.done:
	case <-ctx.Done():
		w.mu.Lock()
		defer w.mu.Unlock()
		if !b.sent {
			b.exchange.Commands[i] = withdrawn(x.Commands[0].Identity)
		}
		return cl.CallError(context.Cause(ctx), b.sent)
	}
	if errors.Is(b.err, fault.ErrBatchRejected) {
		err := cl.Send(ctx, x, exchange.CallWrite)
		if errors.Is(b.err, groups.ErrOutcomeUnknown) && errors.Is(err, groups.ErrNotApplied) {
			return &rejectedRetry{cl.CallError(err, true), err}
		}
		return err
	}
	if b.err != nil {
		return b.err
	}
	x.OneResult[0], x.Results = b.exchange.Results[i], x.OneResult[:]
	return fault.DeduplicationError(&x.Results[0].Result)
}

// withdrawn returns a command without effect that replaces a command in a batch. It uses up the sequence number of a slot, but
// not a key or a number of the caller.
func withdrawn(o *replica.Identity) replica.Command {
	if !isOwnSlot(o) {
		return replica.Command{}
	}
	return replica.Command{Identity: o}
}

// addToBatch adds a command to the next batch, and returns that batch and the command's index.
func (cl *Client) addToBatch(cmd replica.Command) (*writeBatch, int) {
	w := &cl.batcher
	w.mu.Lock()
	if n := len(w.pending); n == 0 || len(w.pending[n-1].exchange.Commands) == maxBatchCommands {
		b := &writeBatch{done: make(chan struct{})}
		b.exchange.Commands = make([]replica.Command, 0, maxBatchCommands/4)
		if rtt := cl.memberRTT(); rtt > nearRTT {
			b.timer = time.AfterFunc(rtt/batchesPerRTT, func() { cl.flushBatch(b) })
		}
		w.pending = append(w.pending, b)
	}
	b := w.pending[len(w.pending)-1]
	i := len(b.exchange.Commands)
	b.exchange.Commands = append(b.exchange.Commands, cmd)
	b.size += commandSize(&cmd)
	start := false
	switch {
	case i == 0 && w.senders < maxBatchesInFlight:
		w.senders++
		start = true
	case i == maxBatchCommands-1:
		start = w.markDue(b, cl.memberRTT())
	}
	w.mu.Unlock()
	if start {
		cl.startSender()
	}
	return b, i
}

// flushBatch sends a batch that is not full, as soon as the limits allow it.
func (cl *Client) flushBatch(b *writeBatch) {
	w := &cl.batcher
	w.mu.Lock()
	start := !b.sent && w.markDue(b, cl.memberRTT())
	w.mu.Unlock()
	if start {
		cl.startSender()
	}
}

// markDue marks a pending batch as due, and reports whether it has counted a new sender, which the caller must start. The caller
// must hold w.mu.
func (w *writeBatcher) markDue(b *writeBatch, rtt time.Duration) (start bool) {
	b.due = true
	start = w.senders < scaleLimit(maxSenders, rtt)
	if start {
		w.senders++
	}
	return start
}

// startSender runs sendBatches for a sender that has been counted.
func (cl *Client) startSender() {
	if !cl.Lifetime.TryGo(cl.sendBatches) {
		cl.sendBatches() // the client is being closed, so the calls fail at once
	}
}

// takeBatch removes the next batch from pending. It returns nil and stops counting the sender if no batch may be sent now. Another
// sender then remains for any pending batches.
func (w *writeBatcher) takeBatch() *writeBatch {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.pending) == 0 || (w.senders > maxBatchesInFlight && !w.pending[0].due) || w.sendingBytes+w.pending[0].size > maxSendingBytes {
		w.senders--
		return nil
	}
	b := w.pending[0]
	w.pending[0], w.pending, b.sent = nil, w.pending[1:], true
	w.sendingBytes += b.size
	if b.timer != nil {
		b.timer.Stop()
	}
	return b
}

// sendBatches sends batches until none is pending, or the next one must wait.
func (cl *Client) sendBatches() {
	for w := &cl.batcher; ; {
		runtime.Gosched() // lets the callers of the previous batch add their next writes
		b := w.takeBatch()
		if b == nil {
			return
		}
		b.err = cl.Send(cl.Lifetime.Context, &b.exchange, exchange.CallWrite)
		if retry, ok := b.err.(*rejectedRetry); ok && !errors.Is(retry, fault.ErrBatchRejected) && !errors.Is(retry.rejection, fault.ErrWritesLost) { // each caller resolves its own command
			b.err = cl.CallError(fault.ErrBatchRejected, true)
		}
		w.mu.Lock()
		w.sendingBytes -= b.size
		w.mu.Unlock()
		close(b.done)
	}
}
