package web

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

// maxReplaced is the number of overwritten or removed bytes that a catch-up may keep alive while the node's memory is full.
const maxReplaced = 1 << 20

// replacedBytes estimates the size of the data that a change overwrites or removes.
func (c *change) replacedBytes() int64 {
	if c.kind == collections.Cleared || c.kind == collections.Reset {
		return maxReplaced
	}
	return int64(len(c.key) + len(c.old))
}

// catchUpWithinBudget calls read, which sends events with write. If read has failed for lack of memory, it waits for the
// memory and calls read again, which continues as after a reconnection.
func catchUpWithinBudget(sub *subscription, replaced *atomic.Int64, read func(write func(event) error) error) error {
	s := sub.client
	defer s.results.release()
	for {
		before := replaced.Load()
		err := read(func(e event) error {
			isLarge := s.results.rewind() != nil // A subscriber holds one batch of changes at a time.
			if isLarge && s.nodeMemory.Full() && replaced.Load()-before >= maxReplaced {
				return errAwaitMemory // A reset reads an immutable copy of the collection, which a new read releases.
			}
			return sub.write(e)
		})
		if !errors.Is(err, errAwaitMemory) {
			return err
		}
		if err := s.awaitMemory(s.results.rewind()); err != nil {
			return err
		}
	}
}

// awaitMemory sends heartbeats until a reservation is granted.
func (s *subscriber) awaitMemory(memory *reservation) error {
	for {
		if err := s.flush(); err != nil {
			return err
		}
		select {
		case <-memory.granted:
			return nil
		case <-time.After(s.commentInterval()):
			s.buffer(heartbeatComment)
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		}
	}
}
