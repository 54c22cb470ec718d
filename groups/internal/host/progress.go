package host

import (
	"container/heap"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// Progress tracks the applied index and the callers that are waiting for it. It is safe for concurrent use.
type Progress struct {
	stopped <-chan struct{} // closed when the group has stopped
	state   *stateHolder    // has the cause once stopped is closed
	user    atomic.Uint64   // applied user index that is visible to callers

	mu         sync.Mutex    // guards all following fields
	machine    core.Index    // applied user index of the state machine; less than user only while rebuilding
	rebuilding bool          // the state machine was reset, and callers still see the old state
	epoch      uint64        // see applyQueue.epoch
	raft       uint64        // applied raft index in the current history
	waiters    indexHeap     // callers waiting for a user index
	reads      readHeap      // reads waiting for a raft index
	resetDone  chan struct{} // closed when the state after a reset becomes visible; created on demand
}

// Position returns the applied user index and a channel that is closed when the state after the next reset becomes
// visible, which may decrease the index.
func (p *Progress) Position() (core.Index, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.resetDone == nil {
		p.resetDone = make(chan struct{})
	}
	return p.user.Load(), p.resetDone
}

// Applied returns the user index of the last applied command.
func (p *Progress) Applied() core.Index { return p.user.Load() }

// WaitApplied blocks until the given user index is applied. It fails like Group.WaitState.
func (p *Progress) WaitApplied(ctx context.Context, done <-chan struct{}, index core.Index) error {
	if p.Applied() >= index {
		return nil
	}
	return p.WaitIndexChange(ctx, done, index-1, nil, true)
}

// WaitIndexChange takes the results of Position. It blocks until the state is replaced after a reset or, if forward is
// set, until the applied index exceeds from. It fails like Group.WaitState.
func (p *Progress) WaitIndexChange(ctx context.Context, done <-chan struct{}, from core.Index, resetDone <-chan struct{}, forward bool) error {
	var higher <-chan struct{}
	if forward {
		w := p.addWaiter(from + 1)
		if w == nil {
			return nil
		}
		defer p.removeWaiter(w)
		higher = w.reached
	}
	select {
	case <-higher:
		return nil
	case <-resetDone:
		return nil
	case <-done:
		return ErrClosed
	case <-p.stopped:
		return p.state.current.Load().Err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// machineIndex returns the index of the last command that the state machine has applied.
func (p *Progress) machineIndex() core.Index {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.machine
}

// enterEpoch records that the engine has entered a new history, in which raft indices restart. Entries of the old
// history may still be applied until reset is called. enterEpoch returns the reads that were waiting for indices of the
// old history.
func (p *Progress) enterEpoch(epoch uint64) []*Read {
	p.mu.Lock()
	defer p.mu.Unlock()
	reads := p.reads
	p.epoch, p.raft, p.reads = epoch, 0, nil
	return reads
}

// reset records that the state machine is empty again. Callers see the old state until publish is called or the new
// state reaches the same index.
func (p *Progress) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.machine, p.rebuilding = 0, p.user.Load() > 0
}

// publish makes the state machine's index visible to callers, even if it is lower than before. It returns false if the
// index was already visible.
func (p *Progress) publish() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.rebuilding {
		return false
	}
	p.user.Store(p.machine)
	p.finishRebuildLocked()
	return true
}

// finishRebuildLocked notifies callers that the new state is visible.
func (p *Progress) finishRebuildLocked() {
	p.rebuilding = false
	if p.resetDone != nil {
		close(p.resetDone)
		p.resetDone = nil
	}
}

// indexWaiter is a caller that is waiting for a user index.
type indexWaiter struct {
	index     core.Index
	reached   chan struct{} // closed when index is applied
	heapIndex int           // position in the heap; -1 after removal
}

// advance records that the state machine has applied all commands up to a user index.
func (p *Progress) advance(user core.Index) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.machine = user
	if p.rebuilding && user >= p.user.Load() {
		p.finishRebuildLocked()
	}
	if !p.rebuilding {
		p.user.Store(user)
		for len(p.waiters) > 0 && p.waiters[0].index <= user {
			close(heap.Pop(&p.waiters).(*indexWaiter).reached)
		}
	}
}

// markApplied records that all entries up to a raft index are applied, and completes the reads that were waiting for
// it.
func (p *Progress) markApplied(epoch, raft uint64) {
	p.mu.Lock()
	if epoch == p.epoch {
		p.raft = max(p.raft, raft)
	}
	var ready []*Read
	for len(p.reads) > 0 && p.reads[0].raftIndex <= p.raft {
		ready = append(ready, heap.Pop(&p.reads).(*Read))
	}
	p.mu.Unlock()
	for _, r := range ready {
		r.complete(true, nil)
	}
}

// expire fails the waiting reads that started at or before the given time.
func (p *Progress) expire(before time.Duration, cause error) {
	p.mu.Lock()
	var expired []*Read
	for _, v := range slices.Backward(p.reads) {
		if v.start <= before {
			expired = append(expired, v)
		}
	}
	if len(expired) > 0 {
		p.reads = slices.DeleteFunc(p.reads, func(r *Read) bool { return r.start <= before })
		heap.Init(&p.reads)
	}
	p.mu.Unlock()
	for _, r := range expired {
		r.complete(false, cause)
	}
}

// addWaiter registers a waiter for a user index. It returns nil if the index is already applied.
func (p *Progress) addWaiter(index core.Index) *indexWaiter {
	if p.user.Load() >= index {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.user.Load() >= index {
		return nil
	}
	w := &indexWaiter{index: index, reached: make(chan struct{})}
	heap.Push(&p.waiters, w)
	return w
}

// removeWaiter unregisters a waiter.
func (p *Progress) removeWaiter(w *indexWaiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.heapIndex >= 0 {
		heap.Remove(&p.waiters, w.heapIndex)
	}
}

// serve completes the read once the given raft index is applied.
func (p *Progress) serve(r *Read, raft uint64) {
	p.mu.Lock()
	if p.raft < raft {
		r.raftIndex = raft
		heap.Push(&p.reads, r)
		p.mu.Unlock()
		return
	}
	p.mu.Unlock()
	r.complete(true, nil)
}

type indexHeap []*indexWaiter

func (h indexHeap) Len() int           { return len(h) }
func (h indexHeap) Less(i, j int) bool { return h[i].index < h[j].index }
func (h indexHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *indexHeap) Push(x any) {
	w := x.(*indexWaiter)
	w.heapIndex = len(*h)
	*h = append(*h, w)
}

func (h *indexHeap) Pop() any {
	old := *h
	w := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	w.heapIndex = -1
	return w
}

type readHeap []*Read

func (h readHeap) Len() int           { return len(h) }
func (h readHeap) Less(i, j int) bool { return h[i].raftIndex < h[j].raftIndex }
func (h readHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *readHeap) Push(x any)        { *h = append(*h, x.(*Read)) }

func (h *readHeap) Pop() any {
	old := *h
	r := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return r
}
