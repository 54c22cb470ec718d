package host

import (
	"context"
	"errors"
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
