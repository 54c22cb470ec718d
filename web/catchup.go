package web

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

// A subscriber that catches up holds a batch of changes from the member, and copies of the current change.
const (
	// freeBacklog is the number of bytes that a subscriber may read without a reservation.
	freeBacklog = 64 << 10
	// catchUpMemory is the memory for a batch of changes.
	catchUpMemory = 512 << 10
	// eventCopies is the memory for an event, as a multiple of its size.
	eventCopies = 3
	// maxReplaced is the number of overwritten or removed bytes that a catch-up may keep alive while the node's memory is full.
	maxReplaced = 1 << 20
)

// errAwaitMemory interrupts a catch-up that the budget has no room for, or that holds too much replaced data.
var errAwaitMemory = errors.New("the subscriber must wait for memory")

// replacedBytes estimates the size of the data that a change overwrites or removes.
func (c *change) replacedBytes() int64 {
	if c.kind == collections.Cleared || c.kind == collections.Reset {
		return maxReplaced
	}
	return int64(len(c.key) + len(c.old))
}

// catchUpWriter writes the events that a subscription has read for itself, and reserves memory once they are large.
type catchUpWriter struct {
	sub    *subscription
	sent   int          // bytes
	size   int          // bytes that memory covers
	memory *reservation // nil until sent exceeds freeBacklog

	replaced       *atomic.Int64 // see collectionWatch.replaced
	replacedBefore int64         // its value when the current read started
}

// catchUpWithinBudget calls read, which sends events with write. If write has failed for lack of memory, it waits for the
// memory and calls read again, which continues as after a reconnection.
func catchUpWithinBudget(sub *subscription, replaced *atomic.Int64, read func(write func(event) error) error) error {
	w := &catchUpWriter{sub: sub, replaced: replaced}
	defer func() {
		if w.memory != nil {
			w.memory.release()
		}
	}()
	for {
		w.replacedBefore = replaced.Load()
		if err := read(w.write); !errors.Is(err, errAwaitMemory) {
			return err
		}
		if err := w.awaitMemory(); err != nil {
			return err
		}
	}
}

func (w *catchUpWriter) write(e event) error {
	w.sent += len(e.body)
	size := catchUpMemory + eventCopies*len(e.body)
	switch {
	case w.sent <= freeBacklog:
	case w.memory == nil:
		w.memory, w.size = w.sub.client.memory.request(forSubscribers, size), size
		if !w.memory.isGranted() {
			return errAwaitMemory
		}
	case w.sub.client.nodeMemory.Full() && w.replaced.Load()-w.replacedBefore >= maxReplaced:
		return errAwaitMemory // A reset reads an immutable copy of the collection, which a new read releases.
	case size > w.size:
		w.size = size
		w.memory.resize(size)
	}
	return w.sub.write(e)
}

// awaitMemory sends heartbeats until the reservation is granted.
func (w *catchUpWriter) awaitMemory() error {
	s := w.sub.client
	for {
		if err := s.flush(); err != nil {
			return err
		}
		select {
		case <-w.memory.granted:
			return nil
		case <-time.After(s.commentInterval()):
			s.buffer(heartbeatComment)
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		}
	}
}
