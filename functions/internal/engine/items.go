package engine

import (
	"context"
	"sync"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/policy/flow"
)

// itemQueue buffers the received items of a stream.
type itemQueue struct {
	sendCredit func(size uint64) // reports the total of consumed bytes, plus the growth of the window, to the handler
	window     *flow.Window      // nil for a handler on this node

	mu       sync.Mutex // guards all following fields
	queue    []item
	buffered uint64        // bytes in the queue, as counted by itemSize
	consumed uint64        // total of consumed bytes
	reported uint64        // consumed at the last credit
	signal   chan struct{} // capacity 1; signals a new item
}

type item struct {
	body     []byte
	response string // see result.response
}

// put appends an item. It returns false if the handler has exceeded the window.
func (q *itemQueue) put(body []byte, response string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.buffered > uint64(q.window.Peak()) {
		return false
	}
	q.buffered += itemSize(body)
	q.queue = append(q.queue, item{body, response})
	chans.Signal(q.signal)
	return true
}

// next removes the first item. It returns false if the queue is empty.
func (q *itemQueue) next() (x item, ok bool) {
	q.mu.Lock()
	if len(q.queue) == 0 {
		q.mu.Unlock()
		return x, false
	}
	x, q.queue[0] = q.queue[0], item{} // the backing array may outlive the item
	q.queue = q.queue[1:]
	q.buffered -= itemSize(x.body)
	q.consumed += itemSize(x.body)
	var credit uint64
	if n := q.consumed - q.reported; n > streamWindow/4 {
		q.reported = q.consumed
		credit = q.consumed + uint64(q.window.Consumed(int(n), int(q.buffered))-streamWindow)
	}
	q.mu.Unlock()
	if credit > 0 {
		q.sendCredit(credit) // the handler keeps the highest total
	}
	return x, true
}

// wait blocks until an item arrives, the stream is complete, or ctx is done.
func (q *itemQueue) wait(ctx context.Context, end <-chan result) (r result, ended bool) {
	select {
	case <-q.signal:
		return r, false
	case r = <-end:
		return r, true
	case <-ctx.Done():
		return r, false
	}
}
