package host

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/node"
)

// departure selects how a member stops.
type departure uint8

const (
	departShutdown departure = iota + 1 // the member will restart, so it keeps its membership
	departExit                          // the member exits even if the group does not acknowledge it
	departRequest                       // the member leaves only if the group acknowledges it
	departCancel                        // cancels departRequest
)

// ErrLastCopy reports that the last member with the in-memory state of a group has left. Package groups documents it.
var ErrLastCopy = node.ErrLastCopy

// errStillMember is wrapped by the error of a leave request that the group did not acknowledge.
var errStillMember = errors.New("not acknowledged, this node is still a member")

// errNotLeft is wrapped by the error of a departure from a group that had already failed on this node.
var errNotLeft = errors.New("the group failed on this node, so the other members were not notified")

// handoverTimeout is how long a departure waits for a state handover that makes no progress.
const handoverTimeout = 2 * time.Second

// leaver runs the departure of a member. The goroutine that closes the group waits in depart, and the loop reports the
// engine's progress with handleOutput.
type leaver struct {
	g              *Group
	left           chan struct{} // closed when the engine reports that the departure is complete
	abandoned      bool          // no other member has the state; written before left is closed
	canceled       chan struct{} // buffered; signaled when a leave request is canceled
	membershipKept bool          // the membership and the log are kept; written before the group is closed

	// overdue is done once a Close has waited for a blocked departure until its own deadline. It interrupts Leave.
	overdue    context.Context
	setOverdue context.CancelFunc

	// lastHandover is the time at which the engine last reported that a departure is waiting for another member to
	// receive the state or the vote. It is zero if that never happened.
	lastHandover atomic.Int64
}

// handleOutput records what a flush reports about the departure. Only the loop calls it.
func (lv *leaver) handleOutput(out *core.Output) {
	if out.HandingOver {
		lv.lastHandover.Store(int64(lv.g.svc.now()))
	}
	if out.Left && !chans.Ready(lv.left) {
		lv.abandoned = out.Abandoned
		close(lv.left)
	}
	if out.LeaveCanceled {
		lv.canceled <- struct{}{}
	}
}

// depart rejects new calls, finishes the calls in flight, transfers leadership and, depending on how, gives up the
// membership. It returns when that is done or the group has stopped. It also returns when ctx is done, unless another
// member is still receiving the state. A leave request is also canceled if the loop stays blocked.
func (lv *leaver) depart(ctx context.Context, how departure) error {
	lv.g.mu.Lock()
	lv.g.leaving = true
	lv.g.applyQueue.eager = true
	lv.g.mailbox.in.departure = how
	lv.g.roles.startLoopLocked()
	lv.g.mu.Unlock()
	var abort <-chan struct{}
	if how == departRequest {
		abort = lv.g.watchdog.aborted()
	}
	done := ctx.Done()
	for {
		select {
		case <-lv.left:
			return lv.checkDataLoss(how)
		case <-lv.g.done:
			if chans.Ready(lv.left) {
				return lv.checkDataLoss(how)
			}
			return lv.notLeftError(how)
		case <-abort:
			if lv.g.Err() == nil {
				return lv.cancel(errBlocked)
			}
			abort = nil
			continue
		case <-done:
		}
		switch {
		case how == departRequest:
			return lv.cancel(context.Cause(ctx))
		case lv.handoverActive():
			done = after(handoverTimeout)
			continue
		case how == departShutdown:
			lv.g.log.Warn("closed without transferring leadership", "err", context.Cause(ctx))
			return nil
		default:
			lv.g.log.Warn("left the group without an acknowledgment", "err", context.Cause(ctx))
			return fmt.Errorf("groups: leave %s: not acknowledged: %w", lv.g.cfg.label(), context.Cause(ctx))
		}
	}
}

// handoverActive reports whether another member is receiving the state and making progress.
func (lv *leaver) handoverActive() bool {
	at := time.Duration(lv.lastHandover.Load())
	return at != 0 && lv.g.svc.now()-at < handoverTimeout
}

func after(d time.Duration) <-chan struct{} {
	c := make(chan struct{})
	time.AfterFunc(d, func() { close(c) })
	return c
}

// checkDataLoss runs after a departure. It returns an error that wraps ErrLastCopy if the remaining members do not have
// the state.
func (lv *leaver) checkDataLoss(how departure) error {
	s := lv.g.State()
	switch {
	case how == departShutdown || lv.g.cfg.Engine.Durable || s.Committed == 0:
		return nil
	case lv.abandoned:
		lv.g.log.Warn("the last member with the state has left: commands are lost", "commands", s.Committed)
		return fmt.Errorf("groups: close %s: %w: %s lost", lv.g.cfg.label(), ErrLastCopy, humanize.Count(s.Committed, "command"))
	case len(s.Members) == 1 && s.Role == core.RoleLeader:
		lv.g.log.Info("the last member of an in-memory group has left; the state is discarded", "commands", s.Committed)
	}
	return nil
}

// cancel cancels a leave request. It returns nil if the group has acknowledged the request in the meantime. If the loop
// has received the request and stays blocked, the request can neither finish nor be canceled, so the group fails.
func (lv *leaver) cancel(cause error) error {
	var abort <-chan struct{}
	lv.g.post(func(b *batch) {
		if b.departure == departRequest && lv.g.watchdog.stepping { // the loop is busy, and has not received the request
			b.departure = 0
			chans.Signal(lv.canceled)
			return
		}
		b.departure, abort = departCancel, lv.g.watchdog.abort
	})
	for canceled := false; !canceled; {
		select {
		case <-lv.left:
			return nil
		case <-lv.g.done:
			return lv.notLeftError(departRequest)
		case <-lv.canceled:
			canceled = true
		case <-time.After(Tick):
			if chans.Ready(abort) || lv.overdue.Err() != nil && lv.g.watchdog.unresponsive() {
				lv.g.fail(errBlocked)
			}
		}
	}
	lv.g.mu.Lock()
	lv.g.leaving = false
	lv.g.mu.Unlock()
	return fmt.Errorf("groups: leave %s: %w: %w", lv.g.cfg.label(), errStillMember, cause)
}

// notLeftError returns the error for a departure that was interrupted because the group stopped.
func (lv *leaver) notLeftError(how departure) error {
	cause := lv.g.Err()
	if how == departShutdown || how == departExit && cause == ErrClosed {
		return nil
	}
	what := "not acknowledged"
	if lv.g.cfg.Engine.Durable {
		what = "not left, the log is kept"
	}
	return fmt.Errorf("groups: leave %s: %s: %w: %w", lv.g.cfg.label(), what, errNotLeft, cause)
}

// closedError returns the result of Leave on a closed group: nil if the member has left, and an error if it has
// kept its membership.
func (lv *leaver) closedError() error {
	if !lv.membershipKept {
		return nil
	}
	return fmt.Errorf("groups: leave %s: the group is already closed, so the membership and the log are kept: %w", lv.g.cfg.label(), ErrClosed)
}

// closeMode returns how the member departs when the application closes the group.
func (lv *leaver) closeMode() departure {
	if lv.g.cfg.Engine.Durable {
		return departShutdown
	}
	return departExit
}
