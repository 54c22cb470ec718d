package groups

import (
	"context"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/groups/internal/host"
)

// machineLock is the read-write lock of a state machine. Unlike with sync.RWMutex, a reader can cancel its wait. It
// supports a single writer goroutine.
type machineLock struct {
	rw sync.RWMutex

	mu    sync.Mutex      // guards waiters
	queue []chan struct{} // blocked readers; unlock grants the lock by sending on each buffered channel
}

// lock acquires the write lock. It waits for current readers, and blocks new readers until unlock.
func (l *machineLock) lock() { l.rw.Lock() }

// unlock releases the write lock and grants the read lock to all waiters, so that the writer cannot starve them.
func (l *machineLock) unlock() {
	l.rw.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, has := range l.queue {
		l.rw.RLock() // cannot block, because this goroutine is the only writer
		has <- struct{}{}
	}
	clear(l.queue)
	l.queue = l.queue[:0]
}

// rlock acquires the read lock. It fails if ctx is done or stopped is closed first.
func (l *machineLock) rlock(ctx context.Context, over <-chan struct{}) error {
	if l.rw.TryRLock() {
		return nil
	}
	l.mu.Lock()
	if l.rw.TryRLock() {
		l.mu.Unlock()
		return nil
	}
	// The writer holds the lock or is about to, so it will see this waiter in unlock.
	has := make(chan struct{}, 1)
	l.queue = append(l.queue, has)
	l.mu.Unlock()
	var err error
	select {
	case <-has:
		return nil
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-over:
		err = host.ErrClosed
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.queue, has)
	if i < 0 {
		return nil // unlock granted the lock concurrently
	}
	l.queue = slices.Delete(l.queue, i, i+1)
	return err
}

// runlock releases the read lock.
func (l *machineLock) runlock() { l.rw.RUnlock() }
