package engine

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// Undelivered reads the items that were not added to any consumer's queue. It buffers as many items as a consumer's
// queue, and then drops the oldest with a warning.
type Undelivered struct {
	sink *Sink
	wake chan struct{} // capacity 1; signals a new item or closing

	mu     sync.Mutex // guards all following fields
	queue  [][]byte
	closed bool
	warned bool // a drop has been logged since the queue was last empty
}

// Undelivered returns a reader for the undelivered items that are sent after this call.
func (s *Sink) Undelivered() *Undelivered {
	u := &Undelivered{sink: s, wake: make(chan struct{}, 1)}
	s.fanMu.Lock()
	defer s.fanMu.Unlock()
	if s.subsClosed {
		u.closed = true
	} else {
		s.readers = append(s.readers, u)
	}
	return u
}

func (u *Undelivered) push(framed []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return
	}
	if len(u.queue) >= u.sink.cfg.Queue.Items {
		u.queue[0] = nil
		u.queue = u.queue[1:]
		if !u.warned {
			u.warned = true
			u.sink.svc.log.Warn("the reader of Undelivered is too slow, so it misses the oldest items", "stream", u.sink.cfg.Name, "limit", u.sink.cfg.Queue.Items)
		}
	}
	u.queue = append(u.queue, bytes.Clone(framed))
	chans.Signal(u.wake)
}

// Next blocks until an item is available and returns it with its length prefix. It returns false if ctx is done, or if
// the reader is closed and empty.
func (u *Undelivered) Next(ctx context.Context) ([]byte, bool) {
	for ctx.Err() == nil {
		u.mu.Lock()
		if len(u.queue) > 0 {
			item := u.queue[0]
			u.queue[0] = nil
			u.queue = u.queue[1:]
			u.warned = u.warned && len(u.queue) > 0
			u.mu.Unlock()
			return item, true
		}
		closed := u.closed
		u.mu.Unlock()
		if closed {
			return nil, false
		}
		chans.Wait(ctx, u.wake)
	}
	return nil, false
}

// Close detaches the reader from its sink.
func (u *Undelivered) Close() {
	u.sink.fanMu.Lock()
	u.sink.readers = slices.DeleteFunc(u.sink.readers, func(o *Undelivered) bool { return o == u })
	u.sink.fanMu.Unlock()
	u.markClosed()
}

func (u *Undelivered) markClosed() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.closed = true
	chans.Signal(u.wake)
}

func (s *Sink) closeReaders() {
	s.fanMu.Lock()
	readers := s.readers
	s.readers = nil
	s.fanMu.Unlock()
	for _, u := range readers {
		u.markClosed()
	}
}
