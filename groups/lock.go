package groups

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/host"
)

// machineLock is the read-write lock of a state machine. Unlike with sync.RWMutex, a reader can cancel its wait. It
// supports a single writer goroutine.
type machineLock struct {
	rw sync.RWMutex

	mu      sync.Mutex      // guards waiters
	waiters []chan struct{} // blocked readers; unlock grants the lock by sending on each buffered channel
}

// lock acquires the write lock. It waits for current readers, and blocks new readers until unlock. It returns how long it has waited.
func (l *machineLock) lock() time.Duration {
	if l.rw.TryLock() {
		return 0
	}
	start := time.Now()
	l.rw.Lock()
	return time.Since(start)
}

// unlock releases the write lock and grants the read lock to all waiters, so that the writer cannot starve them.
func (l *machineLock) unlock() {
	l.rw.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, granted := range l.waiters {
		l.rw.RLock() // cannot block, because this goroutine is the only writer
		granted <- struct{}{}
	}
	clear(l.waiters)
	l.waiters = l.waiters[:0]
}

// rlock acquires the read lock. It fails if ctx is done or stopped is closed first.
func (l *machineLock) rlock(ctx context.Context, stopped <-chan struct{}) error {
	if l.rw.TryRLock() {
		return nil
	}
	l.mu.Lock()
	if l.rw.TryRLock() {
		l.mu.Unlock()
		return nil
	}
	// The writer holds the lock or is about to, so it will see this waiter in unlock.
	granted := make(chan struct{}, 1)
	l.waiters = append(l.waiters, granted)
	l.mu.Unlock()
	var err error
	select {
	case <-granted:
		return nil
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-stopped:
		err = host.ErrClosed
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.waiters, granted)
	if i < 0 {
		return nil // unlock granted the lock concurrently
	}
	l.waiters = slices.Delete(l.waiters, i, i+1)
	return err
}

// runlock releases the read lock.
func (l *machineLock) runlock() { l.rw.RUnlock() }
