package transfer

import (
	"context"
	"errors"
	"fmt"
)

// cursor reads chunks from a view that is too large to store. It writes the view to a chunkWriter, which blocks after
// each requested chunk until the next request. Chunks must be read in increasing order; an earlier chunk needs a new
// cursor.
type cursor struct {
	next     int // the lowest chunk that can still be read
	requests chan chunkRequest
	chunks   chan []byte
	done     chan struct{} // closed when the view's WriteTo has returned
	err      error         // error from the view; valid after done is closed
	cancel   context.CancelFunc
}

// chunkRequest is a request for a chunk, with the buffer to append it to.
type chunkRequest struct {
	chunk int
	dst   []byte
}

var errViewTooShort = errors.New("groups: the view ended before the chunk")

// newCursor starts writing a view in chunks of the given size. The view must not be released before close returns.
// guard is [Driver.Guard].
func newCursor(guard func(func()) error, view View, size int) *cursor {
	ctx, cancel := context.WithCancel(context.Background())
	c := &cursor{requests: make(chan chunkRequest), chunks: make(chan []byte), done: make(chan struct{}), cancel: cancel}
	go func() {
		defer close(c.done)
		w := &chunkWriter{ctx: ctx, c: c, size: size}
		if !w.wait() {
			c.err = ctx.Err()
			return
		}
		if p := guard(func() { _, c.err = view.WriteTo(w) }); p != nil {
			c.err = p
		}
		if c.err == nil && !w.finish() {
			c.err = errViewTooShort
		}
	}()
	return c
}

// read appends a chunk to dst. The chunk must not be below next.
func (c *cursor) read(chunk int, dst []byte) ([]byte, error) {
	c.next = chunk + 1
	select {
	case c.requests <- chunkRequest{chunk, dst}:
	case <-c.done:
		return nil, c.failure()
	}
	select {
	case b := <-c.chunks:
		return b, nil
	case <-c.done:
		return nil, c.failure()
	}
}

func (c *cursor) failure() error {
	if c.err == nil {
		return errViewTooShort
	}
	return fmt.Errorf("groups: write a view: %w", c.err)
}

// close stops the writer and waits for it.
func (c *cursor) close() {
	c.cancel()
	<-c.done
}

// chunkWriter extracts the requested chunks from the data that is written to it.
type chunkWriter struct {
	ctx     context.Context
	c       *cursor
	size    int
	pos     int64
	request chunkRequest
	pending bool // whether request is waiting for its response
}

func (w *chunkWriter) Write(p []byte) (int, error) {
	n := 0
	for n < len(p) {
		if !w.pending && !w.wait() {
			return n, w.ctx.Err()
		}
		at, off := int(w.pos/int64(w.size)), int(w.pos%int64(w.size))
		k := min(len(p)-n, w.size-off)
		if at == w.request.chunk {
			w.request.dst = append(w.request.dst, p[n:n+k]...)
		} else if at < w.request.chunk {
			// Skip all data before the requested chunk at once.
			k = int(min(int64(len(p)-n), int64(w.request.chunk)*int64(w.size)-w.pos))
		}
		n += k
		w.pos += int64(k)
		if at == w.request.chunk && off+k == w.size && !w.respond() {
			return n, w.ctx.Err()
		}
	}
	return n, nil
}

// wait waits for the next request. It returns false if the cursor is closed.
func (w *chunkWriter) wait() bool {
	select {
	case w.request = <-w.c.requests:
		w.pending = true
		return true
	case <-w.ctx.Done():
		return false
	}
}

// respond delivers the requested chunk. It returns false if the cursor is closed.
func (w *chunkWriter) respond() bool {
	w.pending = false
	select {
	case w.c.chunks <- w.request.dst:
		return true
	case <-w.ctx.Done():
		return false
	}
}

// finish delivers the last chunk, which may be smaller than the others. It returns false if a request remains pending.
func (w *chunkWriter) finish() bool {
	off := int(w.pos % int64(w.size))
	return !w.pending || off > 0 && int(w.pos/int64(w.size)) == w.request.chunk && w.respond()
}
