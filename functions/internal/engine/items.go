package engine

import (
	"context"
	"sync"
)

// itemQueue buffers the received items of a stream.
type items struct {
	took func(size uint64) // reports the total of consumed bytes to the handler

	mu    sync.Mutex // guards all following fields
	queue []item
	held  uint64        // bytes in the queue, as counted by itemSize
	taken uint64        // total of consumed bytes
	told  uint64        // the total that was last reported
	come  chan struct{} // capacity 1; signals a new item
}

type item struct {
	body     []byte
	response string // see result.response
}

// put appends an item. It returns false if the handler has exceeded the window.
func (q *items) put(body []byte, response string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.held > window {
		return false
	}
	q.held += itemSize(body)
	q.queue = append(q.queue, item{body, response})
	select {
	case q.come <- struct{}{}:
	default:
	}
	return true
}

// next removes the first item. It returns false if the queue is empty.
func (q *items) next() (x item, ok bool) {
	q.mu.Lock()
	if len(q.queue) == 0 {
		q.mu.Unlock()
		return x, false
	}
	x, q.queue[0] = q.queue[0], item{} // the backing array may outlive the item
	q.queue = q.queue[1:]
	q.held -= itemSize(x.body)
	q.taken += itemSize(x.body)
	tell := q.taken-q.told > window/4
	if tell {
		q.told = q.taken
	}
	taken := q.taken
	q.mu.Unlock()
	if tell {
		q.took(taken)
	}
	return x, true
}

// wait blocks until an item arrives, the stream is complete, or ctx is done.
func (q *items) wait(ctx context.Context, end <-chan result) (r result, ended bool) {
	select {
	case <-q.come:
		return r, false
	case r = <-end:
		return r, true
	case <-ctx.Done():
		return r, false
	}
}
