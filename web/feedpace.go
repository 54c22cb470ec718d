package web

import (
	"context"
	"time"
)

// The items of a stream cannot be fetched again, so its feed is filled at the pace of the fastest subscriber, and the policy of
// the producer decides whether items are dropped. The pace of the slowest would let one client slow down all others.

// pace tracks the events of a feed that no subscriber has read. It is guarded by feed.mu.
type pace struct {
	readTo      uint64        // sequence number of the first such event
	unreadBytes int           // size of their bodies
	stalled     bool          // awaitRoom has timed out, and nothing has been read since
	progress    chan struct{} // signals that a subscriber has read or left; capacity 1
}

// unreadFraction is the inverse of the part of a feed that such events may fill. The rest is for the slower subscribers.
const unreadFraction = 4

// markReadLocked records that the buffered events before the sequence number end are read or dropped.
func (f *feed) markReadLocked(end uint64) {
	p := &f.pace
	for p.readTo = max(p.readTo, f.first); p.readTo < end; p.readTo++ {
		p.unreadBytes -= len(f.events[p.readTo-f.first].body)
	}
}

// awaitRoom waits until an event of the given size displaces none that the fastest subscriber needs. It returns early if ctx is
// done, or if no subscriber reads for the timeout. Only one goroutine may call it.
func (f *feed) awaitRoom(ctx context.Context, size int, timeout time.Duration) {
	for !f.hasRoom(size) {
		select {
		case <-f.pace.progress:
		case <-ctx.Done():
			return
		case <-time.After(timeout):
			f.mu.Lock()
			f.pace.stalled = true
			f.mu.Unlock()
		}
	}
}

func (f *feed) hasRoom(size int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	unread := int(f.first + uint64(len(f.events)) - f.pace.readTo)
	bytes := int64(f.pace.unreadBytes + size + eventOverhead*unread)
	fits := unread < f.maxEvents/unreadFraction && bytes <= min(int64(f.maxBytes), f.account.Share())/unreadFraction
	abandoned := f.pace.stalled || len(f.subscribers) == 0 // A subscriber that has left may never return.
	return fits || unread == 0 || abandoned
}
