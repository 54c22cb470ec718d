package web

import (
	"context"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// tailOutput sends the events of a tail from its own goroutine, so that a slow client does not block the reader of the log.
type tailOutput struct {
	client *subscriber
	sent   chan struct{} // signals that a write has completed; capacity 1

	mu      sync.Mutex // guards client.pending and writing
	writing int        // bytes that are being written
}

// add buffers an event, which has no ID if id is empty, and returns its size. It does not block.
func (o *tailOutput) add(id string, event any) (size int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.client
	s.buffer("")
	text := *s.pending
	if id != "" {
		text = append(append(append(text, "id: "...), id...), '\n')
	}
	text, err = encodeJSON(append(text, "data: "...), event)
	if err != nil {
		return 0, err
	}
	size = len(text) + 1 - len(*s.pending)
	*s.pending = append(text, '\n')
	s.wake()
	return size, nil
}

// unsent returns the number of bytes that are buffered or being written.
func (o *tailOutput) unsent() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.client.pending == nil {
		return o.writing
	}
	return o.writing + len(*o.client.pending)
}

// maxUnsent returns the number of bytes that the tail may buffer without a reservation.
func (o *tailOutput) maxUnsent() int { return 2 * o.client.partSize() }

// awaitRoom waits until less than maxUnsent bytes are unsent. It returns false if ctx is done first.
func (o *tailOutput) awaitRoom(ctx context.Context) bool {
	for o.unsent() >= o.maxUnsent() {
		if !chans.Wait(ctx, o.sent) {
			return false
		}
	}
	return true
}

// run writes the buffered events until ctx is done or a write fails. It sends a comment while there are none.
func (o *tailOutput) run(ctx context.Context) {
	s := o.client
	heartbeat := time.NewTimer(s.commentInterval())
	defer heartbeat.Stop()
	for {
		comment := ""
		select {
		case <-s.wakeup:
		case <-heartbeat.C:
			comment = heartbeatComment
		case <-ctx.Done():
			return
		}
		if err := o.flush(comment); err != nil {
			return
		}
		interval := s.commentInterval()
		if comment != "" && s.heartbeat != 0 {
			interval = backoff.UntilMultiple(interval)
		}
		heartbeat.Reset(interval)
	}
}

// flush writes the buffered events and a comment, which may be empty.
func (o *tailOutput) flush(comment string) error {
	s := o.client
	o.mu.Lock()
	s.buffer(comment)
	output := s.pending
	s.pending, o.writing = nil, len(*output)
	o.mu.Unlock()

	err := writeAndFlush(s.out, *output, s.limits.writeTimeout)
	recycle(output)

	o.mu.Lock()
	o.writing = 0
	o.mu.Unlock()
	chans.Signal(o.sent)
	return err
}
