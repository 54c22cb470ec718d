package host

import (
	"container/heap"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

// ErrUnconfirmed reports that no leader confirmed a strong read in time.
var ErrUnconfirmed = errors.New("no leader confirmed the read")

// Call is an Execute or Feed in flight. Its owner sets Count, Payload, Types and Feed of the embedded core.Call, passes
// it to [Group.Do], and then reads the outcome.
//
// The waiting caller and the engine both reference the Call, and the first side to finish sets the outcome. The caller
// may reuse the Call only if Do returned true.
type Call struct {
	core.Call

	// Upkeep is set by the owner.
	Upkeep overload.Upkeep

	// Results receives the state machine's results, and Rejected its reason for rejecting the call. Only the applier
	// and the owner access them.
	Results  any
	Rejected error

	// The following fields hold the outcome. They are valid after Do returns.
	First   core.Index   // user index of the first command, if Failure is zero
	Failure core.Failure // zero if the call was applied locally, or appended for a Feed
	Cause   error        // details of Failure; may be nil

	done      chan struct{} // buffered; receives a value once the outcome is set
	completed atomic.Bool   // the goroutine that sets this flag sets the outcome

	// abortCause is the reason why the driver aborted the call, or nil. Group.mu guards it until the call has left the
	// window.
	abortCause error

	// Group.mu guards the following fields.
	size   int                   // bytes counted in the window
	link   **Call                // the pointer to this call in the window's list, or nil
	next   *Call                 // the next call in that list
	flight overload.Flight       // set while the call is in the window
	entry  overload.Entry[*Call] // the deadline, and the place in the window's queue
}

// inWindow reports whether the window counts the call as in flight.
func (c *Call) inWindow() bool { return c.link != nil }

// NewCall returns a new Call.
func NewCall() *Call {
	c := &Call{done: make(chan struct{}, 1)}
	c.Host = c
	return c
}

// reset prepares the call for reuse.
func (c *Call) reset() {
	c.Call = core.Call{Count: c.Count, Payload: c.Payload, Types: c.Types, Feed: c.Feed, Trace: c.Trace, Host: c}
	c.First, c.Failure, c.Cause, c.Rejected, c.abortCause = 0, 0, nil, nil, nil
	c.completed.Store(false)
}

// complete sets the outcome and wakes the caller. It returns false if the call is already complete.
func (c *Call) complete(first core.Index, failure core.Failure, cause error) bool {
	if !c.completed.CompareAndSwap(false, true) {
		return false
	}
	c.First, c.Failure, c.Cause = first, failure, cause
	c.done <- struct{}{}
	return true
}

// Do submits the call and waits for its outcome. On a stuck member it waits for at most Config.Patience. If ctx is done
// first, the call is canceled if it has not been sent, and continues without its caller otherwise; Failure
// distinguishes the two cases. Do reports whether the Call may be reused, which is false as long as the engine may
// reference it.
func (g *Group) Do(ctx context.Context, c *Call) (reusable bool) {
	c.reset()
	g.batcher.callers.Add(1)
	defer g.batcher.callers.Add(-1)
	c.entry.Call = overload.Call{}
	// A Feed does not wait for the state machine, so its backlog does not make the Feed late. Holding back upkeep would waste earlier work.
	if deadline, ok := ctx.Deadline(); ok && !bool(c.Upkeep) && !c.Feed {
		c.entry.Deadline = deadline.Sub(g.svc.start)
	}
	g.submit(c)
	if ctx.Done() == nil {
		<-c.done
	} else {
		if !chans.Wait(ctx, c.done) {
			g.cancel(c)
			// The loop responds immediately in any state of the group, unless it is blocked.
			for !chans.WaitFor(Tick, c.done) {
				if g.watchdog.unresponsive() {
					c.complete(0, core.FailedUnknown, nil)
				}
			}
			if c.Failure != 0 && c.Cause == nil {
				c.Cause = context.Cause(ctx)
			}
			// The loop or a pending cancellation may still reference the call.
			return false
		}
	}
	// A Feed completes before it is committed, and until then the engine may have to resend it.
	return c.Failure == 0 && !c.Feed && c.abortCause == nil
}

// Read is a strong read in flight.
type Read struct {
	core.Read
	Span *Span // nil if the read is not traced

	ok        bool          // whether the read was confirmed
	cause     error         // reason why ok is false; nil if unknown
	start     time.Duration // time at which the read started
	raftIndex uint64        // index that must be applied before the read is served
	round     uint64        // direct round that waits for the caller to resume; zero if none
	done      chan struct{} // buffered; receives a value once the outcome is set
	completed atomic.Bool   // the goroutine that sets this flag sets the outcome
}

// NewRead returns a new Read.
func NewRead() *Read {
	r := &Read{done: make(chan struct{}, 1)}
	r.Host = r
	return r
}

// complete sets the outcome and wakes the caller, unless the read is already complete.
func (r *Read) complete(ok bool, cause error) {
	if r.completed.CompareAndSwap(false, true) {
		r.ok, r.cause = ok, cause
		r.done <- struct{}{}
	}
}

// unconfirmedError returns the error for a read that was not confirmed.
func (g *Group) unconfirmedError() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.leaving || g.cause != nil {
		return g.closedErrorLocked()
	}
	return ErrUnconfirmed
}

// AwaitRead blocks until the local state can serve a linearizable read that starts now. It returns [ErrUnconfirmed] if
// no leader confirms the read within Config.Patience, and [transfer.ErrStuck] if this member cannot catch up. If the
// group stops or ctx is done, it returns the cause. reusable reports whether r may be reused.
func (g *Group) AwaitRead(ctx context.Context, r *Read) (reusable bool, err error) {
	r.ok, r.cause, r.raftIndex, r.round, r.start = false, nil, 0, 0, g.svc.now()
	r.completed.Store(false)
	r.DirectTimedOut = false
	g.batcher.callers.Add(1)
	defer g.batcher.callers.Add(-1)
	abort := g.read(r)
	select {
	case <-r.done:
		if r.round != 0 {
			g.direct.callerResumed(r.round)
		}
		if !r.ok && r.cause != nil {
			return true, r.cause
		}
		if !r.ok {
			return true, g.unconfirmedError()
		}
		return true, nil
	case <-ctx.Done():
		return false, context.Cause(ctx)
	case <-abort:
		return false, g.watchdog.abortError()
	}
}

// progress tracks the applied index and the callers that are waiting for it.
type progress struct {
	user atomic.Uint64 // applied user index that is visible to callers

	mu         sync.Mutex    // guards all following fields
	machine    core.Index    // applied user index of the state machine; less than user only while rebuilding
	rebuilding bool          // the state machine was reset, and callers still see the old state
	epoch      uint64        // see applyQueue.epoch
	raft       uint64        // applied raft index in the current history
	waiters    indexHeap     // callers waiting for a user index
	reads      readHeap      // reads waiting for a raft index
	resetDone  chan struct{} // closed when the state after a reset becomes visible; created on demand
}

// position returns the applied user index and a channel that is closed when the state after the next reset becomes
// visible.
func (p *progress) position() (core.Index, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.resetDone == nil {
		p.resetDone = make(chan struct{})
	}
	return p.user.Load(), p.resetDone
}

// enterEpoch records that the engine has entered a new history, in which raft indices restart. Entries of the old
// history may still be applied until reset is called. enterEpoch returns the reads that were waiting for indices of the
// old history.
func (p *progress) enterEpoch(epoch uint64) []*Read {
	p.mu.Lock()
	defer p.mu.Unlock()
	reads := p.reads
	p.epoch, p.raft, p.reads = epoch, 0, nil
	return reads
}

// reset records that the state machine is empty again. Callers see the old state until publish is called or the new
// state reaches the same index.
func (p *progress) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.machine, p.rebuilding = 0, p.user.Load() > 0
}

// publish makes the state machine's index visible to callers, even if it is lower than before. It returns false if the
// index was already visible.
func (p *progress) publish() bool {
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
func (p *progress) finishRebuildLocked() {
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
func (p *progress) advance(user core.Index) {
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
func (p *progress) markApplied(epoch, raft uint64) {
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
func (p *progress) expire(before time.Duration, cause error) {
	p.mu.Lock()
	var expired []*Read
	for i := len(p.reads) - 1; i >= 0; i-- {
		if p.reads[i].start <= before {
			expired = append(expired, p.reads[i])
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
func (p *progress) addWaiter(index core.Index) *indexWaiter {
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
func (p *progress) removeWaiter(w *indexWaiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.heapIndex >= 0 {
		heap.Remove(&p.waiters, w.heapIndex)
	}
}

// serve completes the read once the given raft index is applied.
func (p *progress) serve(r *Read, raft uint64) {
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
