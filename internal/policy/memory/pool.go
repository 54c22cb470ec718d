package memory

import (
	"math"
	"sync"
	"sync/atomic"
)

// allowance is the number of bytes that each account may hold even if its pool is exhausted, so that no queue can stop another.
const allowance = 64 << 10

// Pool limits the total size of many queues of data in transit. Each queue can exceed the limit by 64 KiB and one message.
// It is safe for concurrent use. A nil Pool has no limit.
type Pool struct {
	size int64
	used atomic.Int64 // the bytes that the accounts hold beyond their allowances
}

// NewPool returns a pool with the size of a number of buffers; see [Limit.Buffer]. It returns nil if there is no limit.
func (l Limit) NewPool(buffers int) *Pool {
	if l.Bytes == 0 {
		return nil
	}
	return &Pool{size: int64(buffers) * int64(l.Buffer(math.MaxInt))}
}

// Account counts the bytes of one queue in a [Pool]. It is safe for concurrent use. A nil Account is never full.
type Account struct {
	pool *Pool

	mu     sync.Mutex // guards the following fields
	held   int
	closed bool
}

// NewAccount opens an account, which the caller must close. It returns nil if p is nil.
func (p *Pool) NewAccount() *Account {
	if p == nil {
		return nil
	}
	return &Account{pool: p}
}

// Add records that the queue has grown by a number of bytes, which may be negative. It has no effect after Close.
func (a *Account) Add(bytes int) {
	if a == nil || bytes == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.closed {
		a.setLocked(a.held + bytes)
	}
}

func (a *Account) setLocked(held int) {
	if growth := max(held, allowance) - max(a.held, allowance); growth != 0 {
		a.pool.used.Add(int64(growth))
	}
	a.held = held
}

// Full reports whether the queue must drain before it accepts another message. An empty queue is never full.
func (a *Account) Full() bool {
	if a == nil || a.pool.used.Load() < a.pool.size {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.held >= allowance
}

// Close returns the bytes of the account to the pool. It is idempotent.
func (a *Account) Close() {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.setLocked(0)
	a.closed = true
}
