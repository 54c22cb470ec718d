package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/chans"
	"github.com/mosaik-go/mosaik/internal/humanize"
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
	// receive the state. It is zero if that never happened.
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

// departTimeout limits how long the last Close of a group waits for the departure to be acknowledged. stopGrace and
// round trips are added to it. The timeout does not apply while another member is receiving the state.
const departTimeout = 4 * time.Second

// claimClose gives the caller the exclusive right to close the group. If another call holds that right, claimClose
// waits for it. It returns false if the group is already closed or if ctx is done.
func (s *Service) claimClose(ctx context.Context, m *membership) bool {
	for {
		s.mu.Lock()
		closed := m.closed
		switch {
		case m.lingering != nil || s.groups[m.group.cfg.ID] != m:
			s.mu.Unlock()
			return false
		case !m.closing:
			m.closing = true
			s.mu.Unlock()
			return true
		}
		s.mu.Unlock()
		if !chans.Wait(ctx, closed) {
			return false
		}
	}
}

// forceClaim is like claimClose, but does not give up. Once ctx is done, it interrupts a Leave that the store blocks. Any other
// Leave ends by its own deadline, and may be transferring the last copy of the state.
func (s *Service) forceClaim(ctx context.Context, m *membership) bool {
	for {
		poll, cancel := context.WithTimeout(context.Background(), Tick)
		claimed, timedOut := s.claimClose(poll, m), poll.Err() != nil
		cancel()
		if claimed || !timedOut {
			return claimed
		}
		if g := m.group; ctx.Err() != nil && (g.State().Blocked != 0 || g.Err() != nil) {
			g.leaver.setOverdue()
		}
	}
}

// abortClose undoes claimClose and leaves the group running.
func (s *Service) abortClose(m *membership) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m.closing = false
	close(m.closed)
	m.closed = make(chan struct{})
}

// Release releases the reference from one Join. Releasing the last reference leaves the group, or shuts the member down
// if its log is durable. Release waits for that for up to departTimeout, or longer while another member is receiving
// the state. The only errors are ErrMachineBusy and ErrLastCopy.
func (s *Service) Release(g *Group) error {
	s.mu.Lock()
	m := s.groups[g.cfg.ID]
	if m == nil || m.group != g {
		s.mu.Unlock()
		return nil
	}
	m.refs--
	inUse := m.refs > 0
	s.mu.Unlock()
	if inUse {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), g.changeTimeout(departTimeout, 0))
	defer cancel()
	if !s.forceClaim(ctx, m) {
		return nil
	}
	if g.leaver.overdue.Err() == nil { // the wait for a Leave does not shorten this departure
		ctx, cancel = context.WithTimeout(context.Background(), g.changeTimeout(departTimeout, 0))
		defer cancel()
	}
	if err := s.closeGroup(ctx, m, g.leaver.closeMode()); errors.Is(err, ErrMachineBusy) || errors.Is(err, ErrLastCopy) {
		return err
	}
	return nil
}

// Leave leaves the group on behalf of all handles and deletes a durable log. If the group does not acknowledge the
// departure before ctx is done, Leave returns an error and the node remains a member. gone reports whether the group is
// closed on this node.
//
// If the group has failed, Leave closes it, keeps the log and returns an error. The other members were not notified,
// and the log may hold the only copy of acknowledged commands.
func (s *Service) Leave(ctx context.Context, g *Group) (gone bool, err error) {
	s.mu.Lock()
	m := s.groups[g.cfg.ID]
	s.mu.Unlock()
	if m == nil || m.group != g {
		return true, g.leaver.closedError()
	}
	if !s.claimClose(ctx, m) {
		if ctx.Err() != nil {
			return false, context.Cause(ctx)
		}
		return true, g.leaver.closedError()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(g.leaver.overdue, func() { cancel(ErrClosed) })()
	err = s.closeGroup(ctx, m, departRequest)
	return !errors.Is(err, errStillMember), err
}

// closeGroup departs within ctx, stops the engine and the state machine, closes the bonds, updates the peer entry and
// closes the log. With departRequest, the group keeps running if the departure is not acknowledged. The caller must
// have claimed m or hold the only reference to it. If application code or the store does not return in time, a
// background goroutine finishes the cleanup later.
func (s *Service) closeGroup(ctx context.Context, m *membership, how departure) error {
	g := m.group
	err := g.leaver.depart(ctx, how)
	if errors.Is(err, errStillMember) {
		s.abortClose(m)
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if errors.Is(err, errBlocked) {
		cancel() // the loop will not exit soon
	}
	keep := how == departShutdown || errors.Is(err, errNotLeft)
	g.leaver.membershipKept = keep && g.cfg.Engine.Durable
	exited := g.stop(ctx) // before the bonds close, so that the peers learn that this member has stopped
	s.withdraw(g, s.mesh.Remove)
	if !keep {
		s.node.Agent.SetExpectedMembers(g.cfg.ID, nil)
	}
	release := g.store.delete
	if keep {
		release = g.store.closeLog
	}
	if how == departRequest && err == nil { // the deadline of Leave does not apply to the deletion of the log
		ctx, cancel = context.WithTimeout(g.leaver.overdue, releaseTimeout)
		defer cancel()
	}
	busy := s.releaseLog(ctx, m, exited, release)
	if busy != nil {
		return errors.Join(err, fmt.Errorf("groups: close %s: %w", g.cfg.label(), busy))
	}
	return err
}

// storeGrace is how long a closing group or service waits for its store after its deadline.
const storeGrace = 2 * time.Second

// releaseTimeout is how long Leave and Join wait for a slow store to release the log of a stopped group.
const releaseTimeout = 30 * time.Second

// releaseLog calls release once the goroutines of a stopped group have exited, and then removes the membership. If they
// are still running, or if release takes longer than ctx and storeGrace, it returns an error that wraps ErrMachineBusy
// and finishes in the background.
func (s *Service) releaseLog(ctx context.Context, m *membership, exited <-chan struct{}, release func()) error {
	g := m.group
	released := chans.Go(func() {
		<-exited
		g.snapshots.Wait() // for the snapshots that terminate has released
		release()
	})
	if chans.Ready(exited) && chans.WaitGrace(ctx, storeGrace, released) {
		s.removeMembership(m)
		return nil
	}
	defer s.removeLater(m, released)
	if g.applyPending() {
		g.log.Warn("group closed, but a state machine call is still running; the log is released when it returns")
		return ErrMachineBusy
	}
	g.log.Warn("group closed, but its log is not released yet", "err", storeBusyError{})
	return storeBusyError{}
}

// removeLater removes the membership of a stopped group in the background, once its log is released.
func (s *Service) removeLater(m *membership, released <-chan struct{}) {
	s.mu.Lock()
	m.lingering = make(chan struct{})
	close(m.closed)
	s.mu.Unlock()
	s.markInactive(m.group)
	go func() {
		defer close(m.lingering)
		<-released
		s.mu.Lock()
		delete(s.groups, m.group.cfg.ID)
		s.mu.Unlock()
		s.metrics.unregister(m.group.metrics)
		m.group.log.Info("the blocked call has returned after close; log released")
	}()
}

// awaitRemoval waits for up to releaseTimeout until a lingering membership is removed. It does not wait for a state machine.
func (s *Service) awaitRemoval(m *membership) error {
	if m.group.applyPending() {
		return ErrMachineBusy
	}
	select {
	case <-m.lingering:
		return nil
	case <-s.ctx.Done():
		return ErrClosed
	case <-time.After(releaseTimeout):
		return storeBusyError{}
	}
}

// withdraw removes a group from the peer entry and closes its bonds.
func (s *Service) withdraw(g *Group, closeBonds func(id.ID)) {
	if err := s.node.Agent.RemoveGroups(g.cfg.ID); err != nil {
		s.log.Warn("cannot withdraw a group from the peer entry", "group", g.cfg.label(), "err", err)
	}
	closeBonds(g.cfg.ID)
}

func (s *Service) removeMembership(m *membership) {
	s.mu.Lock()
	delete(s.groups, m.group.cfg.ID)
	close(m.closed)
	s.mu.Unlock()
	s.markInactive(m.group)
	s.metrics.unregister(m.group.metrics)
}

// markInactive removes a group from the gauge of active groups.
func (s *Service) markInactive(g *Group) { g.inactiveOnce.Do(s.metrics.active.Dec) }

// withdrawFailed withdraws a failed group in the background. The membership remains until all handles are closed.
func (s *Service) withdrawFailed(g *Group) {
	s.markInactive(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return
	}
	s.wg.Go(func() { s.withdraw(g, s.mesh.Fail) })
}

// Close departs from all groups within ctx; members with a durable log keep their membership. It waits for all
// goroutines of the service, except those that are blocked in application code or in a store; see ErrMachineBusy.
func (s *Service) Close(ctx context.Context) error {
	var wg sync.WaitGroup
	all := s.startClosing()
	errs := make([]error, len(all))
	for i, m := range all {
		wg.Go(func() {
			if !chans.WaitGrace(ctx, storeGrace, m.ready) { // a late Join closes its group itself
				errs[i] = fmt.Errorf("groups: close: a Join is still in progress: %w", storeBusyError{})
				return
			}
			if m.err != nil {
				return
			}
			if !s.forceClaim(ctx, m) {
				return
			}
			err := s.closeGroup(ctx, m, m.group.leaver.closeMode())
			// Ignore errNotLeft, because the application did not ask to leave.
			if err != nil && (!errors.Is(err, errNotLeft) || errors.Is(err, ErrMachineBusy)) {
				errs[i] = err
			}
		})
	}
	wg.Wait()
	served := chans.Go(s.snapshots.Close)
	s.mesh.Close()
	s.stopTicker()
	s.awaitBackground(ctx, served)
	return errors.Join(errs...)
}

// Kill stops all groups immediately, without notifying the peers.
func (s *Service) Kill() {
	all := s.startClosing()
	s.stopTicker()
	ctx, cancel := context.WithTimeout(context.Background(), departTimeout)
	defer cancel()
	served := chans.Go(s.snapshots.Close)
	s.mesh.Kill()
	var wg sync.WaitGroup
	for _, m := range all {
		wg.Go(func() {
			<-m.ready
			if m.err != nil {
				return
			}
			exited := m.group.kill()
			if !s.forceClaim(ctx, m) {
				return // the call that closed the group has closed the log
			}
			m.group.leaver.membershipKept = m.group.cfg.Engine.Durable
			_ = s.releaseLog(ctx, m, exited, m.group.store.closeLog) // it logs the error
		})
	}
	wg.Wait()
	s.awaitBackground(ctx, served)
}

// awaitBackground waits for the background tasks and for the snapshot server, which closes served. Both use the store, so
// it waits at most until storeGrace after ctx is done. It also closes the worker pool, and waits for the workers unless a
// group is blocked.
func (s *Service) awaitBackground(ctx context.Context, served <-chan struct{}) {
	exited := chans.Go(func() {
		<-served
		s.wg.Wait()
	})
	grace, blocked := storeGrace, s.countGroups() > 0
	if blocked {
		grace = Tick // that group has used up the grace period
	}
	if !chans.WaitGrace(ctx, grace, exited) {
		s.log.Warn("a background task is still using the store; closing without waiting for the disk")
	}
	s.workers.close(!blocked)
}

// startClosing rejects further joins and returns all memberships.
func (s *Service) startClosing() []*membership {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	return slices.Collect(maps.Values(s.groups))
}

const (
	removeTimeout       = 10 * time.Second
	removeRetryInterval = 250 * time.Millisecond // the request is repeated in case the leader changes
)

// Remove removes a peer that is disconnected or whose disk is stalled, and waits until this member has applied the
// removal. On error, sent reports whether the request may have reached a leader and may still take effect.
func (g *Group) Remove(ctx context.Context, done <-chan struct{}, peer id.PeerID) (sent bool, err error) {
	timeout := time.NewTimer(g.changeTimeout(removeTimeout, g.State().QuorumSync))
	defer timeout.Stop()
	failure := errors.New("there is no healthy quorum without the peer, or the leader is connected to it")
	var history core.HistoryID
	var targets []core.MemberID // the peer's member IDs at the first request in this history; it may rejoin with a new ID
	for {
		s := g.State()
		ids, stalled := s.memberIDs(peer)
		if s.HistoryID != history || !sent || len(targets) == 0 {
			history, targets = s.HistoryID, ids
		}
		remains := slices.ContainsFunc(ids, func(m core.MemberID) bool { return slices.Contains(targets, m) })
		switch {
		case s.Err != nil:
			return sent, s.Err
		case s.bonded(peer) && !stalled && (remains || !sent):
			return sent, errors.New("the peer is connected: a running member must leave on its own")
		case remains || !s.Online: // an offline member may not know all members
		case sent:
			g.log.Info("the member was removed by request", "peer", peer)
			return true, nil
		default:
			return false, errors.New("the peer is not a member")
		}
		_, err := g.Request(ctx, done, &core.Request{Kind: core.RequestRemove, Peer: peer})
		if _, noResponse := errors.AsType[*NoResponseError](err); noResponse {
			return true, err
		}
		retry := time.NewTimer(removeRetryInterval)
		if err == nil {
			sent = true
		}
		select {
		case <-retry.C:
		case <-s.next:
		case <-timeout.C:
			if err == nil {
				err = failure
			}
			return sent, err
		case <-done:
			return sent, ErrClosed
		case <-g.done:
			return sent, g.Err()
		case <-ctx.Done():
			return sent, context.Cause(ctx)
		}
		retry.Stop()
	}
}

// memberIDs returns the member IDs of a peer, and whether its disk is stalled.
func (s *State) memberIDs(peer id.PeerID) (ids []core.MemberID, stalled bool) {
	for i := range s.Members {
		if m := &s.Members[i]; m.Peer == peer {
			ids, stalled = append(ids, m.ID), stalled || m.Stalled != 0
		}
	}
	return ids, stalled
}
