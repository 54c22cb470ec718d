package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/node"
)

// departTimeout limits how long the last Close of a group waits for the departure to be acknowledged. stopGrace and
// round trips are added to it. The timeout does not apply while another member is receiving the state.
const departTimeout = 4 * time.Second

// membershipState is the stage of closing that a membership has reached. Service.mu guards it.
type membershipState uint8

const (
	membershipOpen      membershipState = iota
	membershipClosing                   // one call is closing the group; a Leave that is not acknowledged reopens it
	membershipLingering                 // the group has stopped, but its application code or its store has not released the log
	membershipRemoved
)

func (m *membership) setStateLocked(state membershipState) {
	m.state = state
	close(m.changed)
	m.changed = make(chan struct{})
}

// setState changes the state of a membership that the caller has claimed.
func (s *Service) setState(m *membership, state membershipState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if state == membershipRemoved {
		delete(s.groups, m.group.cfg.ID)
	}
	m.setStateLocked(state)
}

// isBeingClosed reports whether a call is closing the group or has closed it. It returns false for a lingering group, which may
// stay for an unlimited time.
func (s *Service) isBeingClosed(g *Group) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.groups[g.cfg.ID]
	return m == nil || m.group != g || m.state == membershipClosing
}

// tryClaim returns the state in which it found m. If that is membershipOpen, the caller now has the exclusive right to close
// the group. changed is closed at the next change of the state.
func (s *Service) tryClaim(m *membership) (found membershipState, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found = m.state
	if found == membershipOpen {
		m.setStateLocked(membershipClosing)
	}
	return found, m.changed
}

// claim is like tryClaim, but waits while another call is closing the group. Once ctx is done, it interrupts a Leave that the
// store blocks. Any other Leave ends by its own deadline, and may be transferring the last copy of the state.
func (s *Service) claim(ctx context.Context, m *membership) (found membershipState, waited bool) {
	for g := m.group; ; waited = true {
		state, changed := s.tryClaim(m)
		if state != membershipClosing {
			return state, waited
		}
		if !chans.WaitGrace(ctx, Tick, changed) && (g.State().Blocked != 0 || g.Err() != nil) {
			g.leaver.setOverdue()
		}
	}
}

// claimAndClose closes a group after any Leave in progress. The wait for that Leave extends the deadline of ctx, unless the
// store is blocked.
func (s *Service) claimAndClose(ctx context.Context, m *membership) error {
	g, start := m.group, time.Now()
	switch found, waited := s.claim(ctx, m); {
	case found == membershipLingering && waited:
		return fmt.Errorf("groups: close %s: %w", g.cfg.label(), g.busyError())
	case found != membershipOpen:
		return nil
	}
	if g.leaver.overdue.Err() == nil {
		var cancel context.CancelFunc
		ctx, cancel = extendDeadline(ctx, time.Since(start))
		defer cancel()
	}
	return s.closeGroup(ctx, m, g.leaver.closeMode())
}

// extendDeadline returns a context whose deadline, if it has one, is later by d.
func extendDeadline(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithDeadline(context.WithoutCancel(ctx), deadline.Add(d))
	}
	return context.WithCancel(ctx)
}

// busyError returns the reason why a stopped group has not released its log.
func (g *Group) busyError() error {
	switch {
	case g.applyPending():
		return ErrMachineBusy
	case g.supervisor.closing.Load():
		return errInstanceOpen
	default:
		return storeBusyError{}
	}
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
	err := s.claimAndClose(ctx, m)
	if errors.Is(err, ErrMachineBusy) || errors.Is(err, ErrLastCopy) {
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
	found, changed := s.tryClaim(m)
	for found == membershipClosing {
		if !chans.Wait(ctx, changed) {
			return false, context.Cause(ctx)
		}
		found, changed = s.tryClaim(m)
	}
	if found != membershipOpen {
		return true, g.leaver.closedError()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(g.leaver.overdue, func() { cancel(ErrClosed) })()
	err = s.closeGroup(ctx, m, departRequest)
	return !errors.Is(err, errStillMember), err
}

// closeGroup departs within ctx, waits for the functions of Lead, stops the engine and the state machine, closes the bonds, updates the peer entry and
// closes the log. With departRequest, the group keeps running if the departure is not acknowledged. The caller must
// have claimed m or hold the only reference to it. If application code or the store does not return in time, a
// background goroutine finishes the cleanup later.
func (s *Service) closeGroup(ctx context.Context, m *membership, how departure) error {
	g := m.group
	err := g.leaver.depart(ctx, how)
	if errors.Is(err, errStillMember) {
		s.setState(m, membershipOpen)
		return err
	}
	var cancel context.CancelFunc
	if how == departRequest {
		g.leads.Load().awaitFunctions(g.leaver.overdue, g.State()) // the member has left, so the deadline of Leave no longer applies
		ctx, cancel = context.WithCancel(ctx)
	} else { // the functions have their own limit
		ctx, cancel = extendDeadline(ctx, g.leads.Load().awaitFunctions(context.Background(), g.State()))
	}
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
		g.supervisor.closeMachine() // last, because it waits for the views of backups in progress
	})
	if chans.Ready(exited) && chans.WaitGrace(ctx, storeGrace, released) {
		s.removeMembership(m)
		return nil
	}
	defer s.removeLater(m, released)
	err := g.busyError()
	switch err {
	case errInstanceOpen:
		g.log.Warn("group closed, but its state machine is not closed yet", "err", err)
	case ErrMachineBusy:
		g.log.Warn("group closed, but a state machine call is still running; the log is released when it returns")
	default:
		g.log.Warn("group closed, but its log is not released yet", "err", err)
	}
	return err
}

// removeLater removes the membership of a stopped group in the background, once its log is released.
func (s *Service) removeLater(m *membership, released <-chan struct{}) {
	s.setState(m, membershipLingering)
	s.markInactive(m.group)
	go func() {
		<-released
		s.removeMembership(m)
		m.group.log.Info("the blocked call has returned after close; log released")
	}()
}

// awaitRemoval waits for up to releaseTimeout until a lingering membership is removed. It does not wait for a state machine.
func (s *Service) awaitRemoval(g *Group, removed <-chan struct{}) error {
	if g.applyPending() {
		return ErrMachineBusy
	}
	select {
	case <-removed:
		return nil
	case <-s.ctx.Done():
		return ErrClosed
	case <-time.After(releaseTimeout):
		return g.busyError()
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
	s.markInactive(m.group)
	s.metrics.unregister(m.group.metrics)
	s.setState(m, membershipRemoved)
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

// meshGrace is how long a closing service waits after its deadline for the mesh, which flushes its links and waits for ticket
// validators.
const meshGrace = 2 * time.Second

var _ node.SelfTimed = (*Service)(nil)

// SelfTimed implements node.SelfTimed, because Close may be transferring the last copy of a group's state.
func (*Service) SelfTimed() {}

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
			err := s.claimAndClose(ctx, m)
			// Ignore errNotLeft, because the application did not ask to leave.
			if err != nil && (!errors.Is(err, errNotLeft) || errors.Is(err, ErrMachineBusy)) {
				errs[i] = err
			}
		})
	}
	wg.Wait()
	served := chans.Go(s.snapshots.Close)
	chans.WaitGrace(ctx, meshGrace, s.node.StartCloseStep("the links of groups", func() error {
		s.mesh.Close()
		return nil
	}))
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
			if found, _ := s.claim(ctx, m); found != membershipOpen {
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

func (s *Service) isClosing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closing
}

// startClosing rejects further joins and returns all memberships.
func (s *Service) startClosing() []*membership {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	return slices.Collect(maps.Values(s.groups))
}
