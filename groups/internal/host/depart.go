package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/node"
)

// departure selects how a member stops.
type parting uint8

const (
	retire parting = iota + 1 // the member will restart, so it keeps its membership
	leave                     // the member exits even if the group does not acknowledge it
	resign                    // the member leaves only if the group acknowledges it
	stay                      // cancels departRequest
)

// ErrLastCopy reports that the last member with the in-memory state of a group has left. Package groups documents it.
var ErrLastCopy = node.ErrLastCopy

// errStillMember is wrapped by the error of a leave request that the group did not acknowledge.
var errStays = errors.New("not acknowledged, this node is still a member")

// errNotLeft is wrapped by the error of a departure from a group that had already failed on this node.
var errNotLeft = errors.New("the group failed on this node, so the other members were not notified")

// handoverTimeout is how long a departure waits for a state handover that makes no progress.
const handOverPause = 2 * time.Second

// depart rejects new calls, finishes the calls in flight, transfers leadership and, depending on how, gives up the
// membership. It returns when that is done or the group has stopped. It also returns when ctx is done, unless another
// member is still receiving the state.
func (g *Group) depart(ctx context.Context, how parting) error {
	g.mu.Lock()
	g.leaving = true
	g.orders.eager = true
	g.mail.in.part = how
	g.kickLocked()
	g.mu.Unlock()
	done := ctx.Done()
	for {
		select {
		case <-g.left:
			return g.departed(how)
		case <-g.over:
			if has(g.left) {
				return g.departed(how)
			}
			return g.notLeft(how)
		case <-done:
		}
		switch {
		case how == resign:
			return g.remain(context.Cause(ctx))
		case g.takenOver():
			done = after(handOverPause)
			continue
		case how == retire:
			g.log.Warn("closed without transferring leadership", "err", context.Cause(ctx))
			return nil
		default:
			g.log.Warn("left the group without an acknowledgement", "err", context.Cause(ctx))
			return fmt.Errorf("groups: leave %s: not acknowledged: %w", g.cfg.label(), context.Cause(ctx))
		}
	}
}

// handoverActive reports whether another member is receiving the state and making progress.
func (g *Group) takenOver() bool {
	at := time.Duration(g.handingOver.Load())
	return at != 0 && g.svc.now()-at < handOverPause
}

func after(d time.Duration) <-chan struct{} {
	c := make(chan struct{})
	time.AfterFunc(d, func() { close(c) })
	return c
}

// checkDataLoss runs after a departure. It returns an error that wraps ErrLastCopy if the remaining members do not have
// the state.
func (g *Group) departed(how parting) error {
	s := g.State()
	switch {
	case how == retire || g.cfg.Engine.Durable || s.Committed == 0:
		return nil
	case g.abandoned:
		g.log.Warn("the last member with the state has left: commands are lost", "commands", s.Committed)
		return fmt.Errorf("groups: close %s: %w: %s lost", g.cfg.label(), ErrLastCopy, humanize.Count(s.Committed, "command"))
	case len(s.Members) == 1 && s.Role == core.RoleLeader:
		g.log.Info("the last member of an in-memory group has left; the state is discarded", "commands", s.Committed)
	}
	return nil
}

// cancelLeave cancels a leave request. It returns nil if the group has acknowledged the request in the meantime.
func (g *Group) remain(cause error) error {
	g.mu.Lock()
	g.mail.in.part = stay
	g.kickLocked()
	g.mu.Unlock()
	select {
	case <-g.left:
		return nil
	case <-g.over:
		return g.notLeft(resign)
	case <-g.stays:
	}
	g.mu.Lock()
	g.leaving = false
	g.mu.Unlock()
	return fmt.Errorf("groups: leave %s: %w: %w", g.cfg.label(), errStays, cause)
}

// notLeftError returns the error for a departure that was interrupted because the group stopped.
func (g *Group) notLeft(how parting) error {
	cause := g.End()
	if how == retire || how == leave && cause == ErrClosed {
		return nil
	}
	what := "not acknowledged"
	if g.cfg.Engine.Durable {
		what = "not left, the log is kept"
	}
	return fmt.Errorf("groups: leave %s: %s: %w: %w", g.cfg.label(), what, errNotLeft, cause)
}

// closedLeaveError returns the result of Leave on a closed group: nil if the member has left, and an error if it has
// kept its membership.
func (g *Group) leftBefore() error {
	if !g.kept {
		return nil
	}
	return fmt.Errorf("groups: leave %s: the group is already closed, so the membership and the log are kept: %w", g.cfg.label(), ErrClosed)
}

// departTimeout limits how long the last Close of a group waits for the departure to be acknowledged. stopGrace is
// added to it. The timeout does not apply while another member is receiving the state.
const departGrace = 4 * time.Second

// claimClose gives the caller the exclusive right to close the group. If another call holds that right, claimClose
// waits for it. It returns false if the group is already closed, if ctx is done, or if onlyUnused is set and the group
// has handles.
func (s *Service) claim(ctx context.Context, m *membership, unused bool) bool {
	for {
		s.mu.Lock()
		gone := m.gone
		switch {
		case m.late || s.groups[m.group.cfg.ID] != m:
			s.mu.Unlock()
			return false
		case !m.last:
			mine := !unused || m.refs == 0
			m.last = mine
			s.mu.Unlock()
			return mine
		}
		s.mu.Unlock()
		select {
		case <-gone:
		case <-ctx.Done():
			return false
		}
	}
}

// abortClose undoes claimClose and leaves the group running.
func (s *Service) unclaim(m *membership) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m.last = false
	close(m.gone)
	m.gone = make(chan struct{})
}

// closeMode returns how the member departs when the application closes the group.
func (g *Group) parts() parting {
	if g.cfg.Engine.Durable {
		return retire
	}
	return leave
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
	s.mu.Unlock()
	if !s.claim(context.Background(), m, true) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), departGrace)
	defer cancel()
	if err := s.leave(ctx, m, g.parts()); errors.Is(err, ErrMachineBusy) || errors.Is(err, ErrLastCopy) {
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
		return true, g.leftBefore()
	}
	if !s.claim(ctx, m, false) {
		if ctx.Err() != nil {
			return false, context.Cause(ctx)
		}
		return true, g.leftBefore()
	}
	err = s.leave(ctx, m, resign)
	return !errors.Is(err, errStays), err
}

// closeGroup departs within ctx, stops the engine and the state machine, closes the bonds, updates the peer entry and
// closes the log. With departRequest, the group keeps running if the departure is not acknowledged. The caller must
// have claimed m or hold the only reference to it. If application code does not return in time, a background goroutine
// finishes the cleanup later.
func (s *Service) leave(ctx context.Context, m *membership, how parting) error {
	g := m.group
	err := g.depart(ctx, how)
	if errors.Is(err, errStays) {
		s.unclaim(m)
		return err
	}
	keep := how == retire || errors.Is(err, errNotLeft)
	g.kept = keep && g.cfg.Engine.Durable
	ended := g.stop(ctx) // before the bonds close, so that the peers learn that this member has stopped
	s.withdraw(g, s.mesh.Remove)
	if !keep {
		s.node.Agent.SetExpectedMembers(g.cfg.ID, nil)
	}
	release := func() {
		if !keep {
			g.forgetLog()
		}
		g.closeLog()
		if !keep {
			g.forgetSnapshots() // after the log, which may depend on them
			g.forgetRest()
		}
	}
	if has(ended) {
		release()
		s.forget(m)
		return err
	}
	s.linger(m, ended, release)
	return errors.Join(err, fmt.Errorf("groups: close %s: %w", g.cfg.label(), ErrMachineBusy))
}

// releaseLater calls release in the background once the application code of a stopped group has returned. The log stays
// open until then.
func (s *Service) linger(m *membership, ended <-chan struct{}, release func()) {
	m.group.log.Warn("group closed, but a state machine call is still running; the log is released when it returns")
	s.mu.Lock()
	m.late = true
	close(m.gone)
	s.mu.Unlock()
	s.inactive(m.group)
	go func() {
		<-ended
		release()
		s.mu.Lock()
		delete(s.groups, m.group.cfg.ID)
		s.mu.Unlock()
		s.metrics.forget(m.group.meter)
		m.group.log.Info("state machine call returned after close; log released")
	}()
}

// withdraw removes a group from the peer entry and closes its bonds.
func (s *Service) withdraw(g *Group, end func(id.ID)) {
	if err := s.node.Agent.RemoveGroups(g.cfg.ID); err != nil {
		s.log.Warn("cannot withdraw a group from the peer entry", "group", g.cfg.label(), "err", err)
	}
	end(g.cfg.ID)
}

func (s *Service) forget(m *membership) {
	s.mu.Lock()
	delete(s.groups, m.group.cfg.ID)
	close(m.gone)
	s.mu.Unlock()
	s.inactive(m.group)
	s.metrics.forget(m.group.meter)
}

// markInactive removes a group from the gauge of active groups.
func (s *Service) inactive(g *Group) { g.inactive.Do(s.metrics.active.Dec) }

// withdrawFailed withdraws a failed group in the background. The membership remains until all handles are closed.
func (s *Service) retire(g *Group) {
	s.inactive(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return
	}
	s.wg.Go(func() { s.withdraw(g, s.mesh.Fail) })
}

// Close departs from all groups within ctx; members with a durable log keep their membership. It waits for all
// goroutines of the service, except those that are blocked in application code; see ErrMachineBusy.
func (s *Service) Close(ctx context.Context) error {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	for _, m := range s.shut() {
		wg.Go(func() {
			<-m.ready
			if m.err != nil {
				return
			}
			if !s.claim(context.Background(), m, false) {
				return
			}
			err := s.leave(ctx, m, m.group.parts())
			// the application did not ask to leave
			if err != nil && (!errors.Is(err, errNotLeft) || errors.Is(err, ErrMachineBusy)) {
				mu.Lock()
				errs = append(errs, err)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	s.snapshots.Close()
	s.mesh.Close()
	s.stopTicker()
	s.wg.Wait()
	s.dismiss()
	return errors.Join(errs...)
}

// Kill stops all groups immediately, without notifying the peers.
func (s *Service) Kill() {
	all := s.shut()
	s.stopTicker()
	s.snapshots.Close()
	s.mesh.Kill()
	var wg sync.WaitGroup
	for _, m := range all {
		wg.Go(func() {
			<-m.ready
			if m.err != nil {
				return
			}
			ended := m.group.kill()
			if !s.claim(context.Background(), m, false) {
				return // the call that closed the group has closed the log
			}
			m.group.kept = m.group.cfg.Engine.Durable
			switch {
			case has(ended):
				m.group.closeLog()
				s.forget(m)
			default:
				s.linger(m, ended, m.group.closeLog)
			}
		})
	}
	wg.Wait()
	s.wg.Wait()
	s.dismiss()
}

// closeWorkers closes the worker pool. It waits for the workers unless one of them is blocked in application code.
func (s *Service) dismiss() {
	s.mu.Lock()
	linger := false
	for _, m := range s.groups {
		linger = linger || m.late
	}
	s.mu.Unlock()
	s.workers.close(!linger)
}

// startClosing rejects further joins and returns all memberships.
func (s *Service) shut() []*membership {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	all := make([]*membership, 0, len(s.groups))
	for _, m := range s.groups {
		all = append(all, m)
	}
	return all
}

const (
	removalPatience = 10 * time.Second
	removalEvery    = 250 * time.Millisecond // the request is repeated in case the leader changes
)

// Remove removes a peer that is disconnected or whose disk is stalled, and waits until this member has applied the
// removal. On error, sent reports whether the request may have reached a leader and may still take effect.
func (g *Group) Remove(ctx context.Context, done <-chan struct{}, peer id.PeerID) (sent bool, err error) {
	late := time.NewTimer(removalPatience)
	defer late.Stop()
	failure := errors.New("there is no healthy quorum without the peer, or the leader is connected to it")
	var history core.HistoryID
	var meant []core.MemberID // the peer's member IDs at the first request in this history; it may rejoin with a new ID
	for {
		s := g.State()
		is, stalled := s.memberships(peer)
		if s.HistoryID != history || !sent || len(meant) == 0 {
			history, meant = s.HistoryID, is
		}
		remains := slices.ContainsFunc(is, func(m core.MemberID) bool { return slices.Contains(meant, m) })
		switch {
		case s.Ended != nil:
			return sent, s.Ended
		case s.bonded(peer) && !stalled && (remains || !sent):
			return sent, errors.New("the peer is connected: a running member must leave on its own")
		case remains || !s.Online: // an offline member may not know all members
		case sent:
			g.log.Info("the member was removed by request", "peer", peer)
			return true, nil
		default:
			return false, errors.New("the peer is not a member")
		}
		_, err := g.Ask(ctx, done, &core.Request{Kind: core.RequestRemove, Peer: peer})
		if _, unanswered := errors.AsType[*Unanswered](err); unanswered {
			return true, err
		}
		again := time.NewTimer(removalEvery)
		if err == nil {
			sent = true
		}
		select {
		case <-again.C:
		case <-s.next:
		case <-late.C:
			if err == nil {
				err = failure
			}
			return sent, err
		case <-done:
			return sent, ErrClosed
		case <-g.over:
			return sent, g.End()
		case <-ctx.Done():
			return sent, context.Cause(ctx)
		}
		again.Stop()
	}
}

// memberIDs returns the member IDs of a peer, and whether its disk is stalled.
func (s *State) memberships(peer id.PeerID) (is []core.MemberID, stalled bool) {
	for i := range s.Members {
		if m := &s.Members[i]; m.Peer == peer {
			is, stalled = append(is, m.ID), stalled || m.Stalled != 0
		}
	}
	return is, stalled
}
