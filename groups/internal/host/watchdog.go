package host

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/status"
)

// The limits of the watchdog are numbers of ticks during one step of the loop.
const (
	unresponsiveTicks = 3                           // canceled calls stop waiting for the loop
	blockedTicks      = int(3 * time.Second / Tick) // the member goes offline
)

// blockedReason explains status.CodeMemberBlocked.
const blockedReason = "this member is blocked, probably in a call of its store that waits for the disk"

// errBlocked is the cause with which calls fail once the loop has been blocked for Config.Patience.
var errBlocked = fmt.Errorf("%w: %s", transfer.ErrStuck, blockedReason)

// watchdog acts for a loop that is blocked. The engine calls its logstore.Log synchronously, so a read of old entries or a
// full write queue blocks the loop while the disk hangs.
//
// The watchdog runs on the node's ticker. It counts ticks instead of time, because a paused process has no ticks and an
// overloaded node has fewer. It counts only during a step, and not while the loop waits for a worker.
//
// Group.mu guards the fields.
type watchdog struct {
	g        *Group
	stepping bool          // the loop is in a step
	ticks    int           // ticks during that step
	since    time.Duration // time at which the loop blocked; zero unless the watchdog has taken the member offline

	// abort is closed when callers must stop waiting for the loop, because it has been blocked for Config.Patience or
	// because the group has stopped. resume replaces a closed channel.
	abort chan struct{}
}

// tickLocked is called for each tick of an active group.
func (w *watchdog) tickLocked(now time.Duration) {
	if !w.stepping {
		return
	}
	w.ticks++
	if w.ticks < blockedTicks {
		return
	}
	if w.since == 0 {
		w.blockLocked(now)
	}
	w.g.metrics.blocked.Set(int64((now - w.since).Seconds()))
	if before := now - w.g.cfg.Engine.Patience; w.since <= before {
		w.abortLocked()
		w.expireCallsLocked(before)
	}
}

// blockLocked takes the member offline.
func (w *watchdog) blockLocked(now time.Duration) {
	g := w.g
	w.since = now - time.Duration(blockedTicks)*Tick
	g.mailbox.setLoopBlocked(true)
	before, _ := g.state.update(func(s *State) {
		unmasked := s.Status
		s.Blocked = w.since
		s.setStatus(&unmasked)
		g.metrics.updateStatus(&unmasked, &s.Status)
		g.metrics.lagging.Set(0)
	})
	if !before.Leader.IsZero() {
		g.Events.emit(Event{Kind: LeaderChanged})
	}
	if before.Online {
		g.Events.emit(Event{Kind: WentOffline, Reason: blockedReason})
	}
	g.roles.wg.Go(func() { g.log.Warn(blockedReason, "code", status.CodeMemberBlocked) }) // a warning waits for the handler
}

// expireCallsLocked fails the calls that were made at or before the given time. Calls in flight stay in the window until
// the engine has finished them.
func (w *watchdog) expireCallsLocked(before time.Duration) {
	window := &w.g.mailbox.window
	for _, c := range window.olderThan(before) {
		c.complete(0, core.FailedUnknown, errBlocked)
	}
	for _, c := range window.expire(before) {
		w.g.metrics.countOutcome(FailedStuck)
		c.complete(0, FailedStuck, errBlocked)
	}
}

func (w *watchdog) abortLocked() {
	if !chans.Ready(w.abort) {
		close(w.abort)
	}
}

// aborted returns the current abort channel.
func (w *watchdog) aborted() <-chan struct{} {
	w.g.mu.Lock()
	defer w.g.mu.Unlock()
	return w.abort
}

// abortError returns the reason why abort was closed.
func (w *watchdog) abortError() error {
	if err := w.g.State().Err; err != nil {
		return err
	}
	return errBlocked
}

// unresponsive reports whether the loop cannot be expected to respond to a cancellation soon.
func (w *watchdog) unresponsive() bool {
	w.g.mu.Lock()
	defer w.g.mu.Unlock()
	return w.ticks >= unresponsiveTicks
}

// resume ends the blocked state, unless the current step has blocked too. The loop calls it after the step that follows a
// blocked step, and publishes the result unless it is nil. The engine has then handled the messages that it had missed.
func (w *watchdog) resume() *core.Status {
	g := w.g
	g.mu.Lock()
	defer g.mu.Unlock()
	if w.ticks >= blockedTicks || g.cause != nil {
		return nil
	}
	w.since, w.ticks = 0, 0
	if chans.Ready(w.abort) {
		w.abort = make(chan struct{})
	}
	g.mailbox.setLoopBlocked(false)
	g.mailbox.window.lastProgress = g.svc.now()
	g.admitQueuedLocked()
	g.metrics.blocked.Set(0)
	before, _ := g.state.update(func(s *State) { s.Blocked, s.unmasked = 0, nil })
	return before.unmasked
}

// setStatus sets the engine's status. While the loop is blocked, it masks what the member can no longer confirm.
func (s *State) setStatus(engine *core.Status) {
	s.Status = *engine
	if s.Blocked == 0 {
		return
	}
	s.unmasked = new(*engine)
	if s.Online {
		s.Since = s.Blocked
	}
	if s.Role == core.RoleLeader {
		s.Role = core.RoleFollower
	}
	s.Online, s.Leader, s.Lag = false, id.PeerID{}, core.NotLagging
	s.Code, s.Reason = status.CodeMemberBlocked, blockedReason
}

// describeBlocked explains why a member with a blocked loop is offline.
func (s *State) describeBlocked(now time.Duration) string {
	return blockedReason + "; no progress for " + humanize.Duration(now-s.Blocked)
}
