package web

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// memoryUse is a purpose for which a client's request holds memory.
type memoryUse int

const (
	forBodies        memoryUse = iota // large request bodies and their conversion
	forMediumResults                  // like forResults below largeResult, so that these do not queue behind larger ones
	forResults                        // decoded lists, pages and large responses
	forSubscribers                    // the backlogs that subscribers are reading
	forWaitingBodies                  // like forBodies, for function calls and long polls, which wait for other requests
	memoryUses
)

// budget limits the memory that requests and subscribers hold beyond their small, fixed buffers. It grants each use at most
// half of the limit, so that one kind of client cannot block the others. It is safe for concurrent use.
//
// Only the holder of memory forBodies may wait for a second reservation, and only for a result, so waiting cannot deadlock.
type budget struct {
	limit int // bytes
	slack int // bytes; see hardLimit
	// readAhead counts the bytes that uploads have read without a reservation. They do not count toward limit, because
	// they would block the reservations that free them, and may take half as much again.
	readAhead atomic.Int64

	mu      sync.Mutex
	used    [memoryUses]int
	waiting [memoryUses][]*reservation // in the order of their requests
}

// reservation is a claim on memory of a budget. Its owner must call release, even if it was never granted.
type reservation struct {
	budget  *budget
	use     memoryUse
	granted chan struct{} // closed once the memory is available
	// size is the number of bytes, and held is set while they count as used. Both are guarded by budget.mu.
	size int
	held bool
}

// request asks for size bytes, or for the whole share of the use if that is less. It does not block. The requests of one
// use are granted in order.
func (b *budget) request(use memoryUse, size int) *reservation {
	r := &reservation{budget: b, use: use, size: min(size, b.limit/2), granted: make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting[use] = append(b.waiting[use], r)
	b.grantLocked()
	return r
}

// reserve is like request, but waits until the memory is available. It fails with errNoMemory at the deadline of ctx.
func (b *budget) reserve(ctx context.Context, use memoryUse, size int) (*reservation, error) {
	r := b.request(use, size)
	if err := r.wait(ctx); err != nil {
		return nil, err
	}
	return r, nil
}

// wait blocks until the memory is available. When ctx is done, it withdraws the request and fails like reserve.
func (r *reservation) wait(ctx context.Context) error {
	if r.isGranted() || chans.Wait(ctx, r.granted) {
		return nil
	}
	r.release()
	if ctx.Err() == context.DeadlineExceeded {
		return r.budget.errNoMemory()
	}
	return context.Cause(ctx)
}

// charge accounts for memory that is already allocated. It may exceed the limit.
func (b *budget) charge(use memoryUse, size int) *reservation {
	r := &reservation{budget: b, use: use, held: true}
	r.resize(size)
	return r
}

// usage returns the number of bytes that some uses hold.
func (b *budget) usage(uses ...memoryUse) (total int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, use := range uses {
		total += b.used[use]
	}
	return total
}

// hardLimit replaces limit for the decisions that reject a request instead of delaying it.
func (b *budget) hardLimit() int { return b.limit + b.slack }

// errNoMemory returns the error for a request that the budget has no room for.
func (b *budget) errNoMemory() *problem {
	return errorf(functions.ResourceExhausted, "too many large requests and responses in flight: they share %d MiB of memory; "+
		"retry later, or raise the server's memory limit if it is below 1 GiB", b.limit>>20)
}

// grantLocked grants the waiting requests that fit.
func (b *budget) grantLocked() {
	total := 0
	for _, n := range b.used {
		total += n
	}
	for use, queue := range b.waiting {
		for len(queue) > 0 && queue[0].size <= min(b.limit/2-b.used[use], b.limit-total) {
			r := queue[0]
			queue[0], queue = nil, queue[1:]
			b.used[use] += r.size
			total += r.size
			r.held = true
			close(r.granted)
		}
		b.waiting[use] = queue
	}
}

// isGranted reports whether the memory of a request is available.
func (r *reservation) isGranted() bool { return chans.Ready(r.granted) }

// resize sets the size of a granted reservation to the memory that is in use. It may exceed the limit.
func (r *reservation) resize(size int) {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used[r.use] += size - r.size
	r.size = size
	b.grantLocked()
}

// release returns the memory, or withdraws the request. It may be called repeatedly.
func (r *reservation) release() {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.held {
		b.used[r.use] -= r.size
	} else {
		b.waiting[r.use] = slices.DeleteFunc(b.waiting[r.use], func(other *reservation) bool { return other == r })
	}
	r.size = 0
	b.grantLocked()
}
