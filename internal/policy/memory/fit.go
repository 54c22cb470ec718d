package memory

import (
	"math"
	"sync/atomic"
)

// Fits reports whether the live heap can grow by a number of bytes before the memory is full. Up to 1/256 of the limit always
// fits. Fits runs a garbage collection before it returns false, so the caller must not call it often.
func (b *Budget) Fits(bytes int64) bool {
	if b == nil || bytes <= b.Limit().Bytes/alwaysFitsDivisor {
		return true
	}
	fits := func() bool {
		s := b.Limit().Process.Sample()
		capacity, _ := b.Limit().capacity(s)
		return s.Live+bytes <= capacity
	}
	if fits() {
		return true
	}
	b.Limit().Process.Collect()
	return fits()
}

// AddUnread changes the number of bytes that the snapshots being restored have yet to bring into memory, and returns the new
// total. The groups of a node restore their snapshots concurrently, so the total must fit.
func (b *Budget) AddUnread(delta int64) int64 {
	if b == nil {
		return 0
	}
	return b.unread.Add(delta)
}

// SharedBuffer divides the size of one buffer equally among its current users. It is safe for concurrent use. A nil
// SharedBuffer has no limit.
type SharedBuffer struct {
	bytes int64
	users atomic.Int64
}

// NewSharedBuffer returns a buffer of the largest size that [Limit.Buffer] allows.
func (l Limit) NewSharedBuffer() *SharedBuffer {
	if l.Bytes == 0 {
		return nil
	}
	return &SharedBuffer{bytes: int64(l.Buffer(math.MaxInt))}
}

// AddUsers changes the number of users by delta.
func (s *SharedBuffer) AddUsers(delta int64) {
	if s != nil {
		s.users.Add(delta)
	}
}

// Share returns the size in bytes that one user may fill.
func (s *SharedBuffer) Share() int64 {
	if s == nil {
		return math.MaxInt64
	}
	return s.bytes / max(s.users.Load(), 1)
}
