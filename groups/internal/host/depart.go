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

// parting is how a member goes.
type parting uint8

const (
	retire parting = iota + 1 // it will be back as itself: the membership stays
	leave                     // its process ends, whatever the others say
	resign                    // it goes if the others agree
	stay                      // it takes that wish back
)

// ErrLastCopy reports that the last member that had the state of a group in memory is gone. Package groups documents it.
var ErrLastCopy = node.ErrLastCopy

// errStays is wrapped by the error of a resign that the others did not agree to: the member is one still.
var errStays = errors.New("not acknowledged, this node is still a member")

// errNotLeft is wrapped by the error of a departure that came after the group had ended on this node.
var errNotLeft = errors.New("the group failed on this node, so the others were not told")

// handOverPause is how long the engine may say nothing of a member that takes the state over before that counts as over.
const handOverPause = 2 * time.Second

// depart takes no new calls, lets those under way end, gives up leadership and, as how says, membership. It returns when
// that is done or the group is over, or when ctx has ended and no other member is taking the state over.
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

// takenOver reports whether another member is about to have the state, and makes progress.
func (g *Group) takenOver() bool {
	at := time.Duration(g.handingOver.Load())
	return at != 0 && g.svc.now()-at < handOverPause
}

func after(d time.Duration) <-chan struct{} {
	c := make(chan struct{})
	time.AfterFunc(d, func() { close(c) })
	return c
}

// departed looks at what a departure leaves behind.
func (g *Group) departed(how parting) error {
	s := g.State()
	switch {
	case how == retire || g.cfg.Engine.Durable || s.Committed == 0:
		return nil
	case g.abandoned:
		g.log.Warn("the last member that had the state has left: commands are lost", "commands", s.Committed)
		return fmt.Errorf("groups: close %s: %w: %s lost", g.cfg.label(), ErrLastCopy, humanize.Count(s.Committed, "command"))
	case len(s.Members) == 1 && s.Role == core.RoleLeader:
		g.log.Info("the group ends with its last member; it was in memory", "commands", s.Committed)
	}
	return nil
}

// remain takes the wish to leave back. The others may have agreed meanwhile.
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

// notLeft says why a group that is over has not been left.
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

// leftBefore returns nil if the group, which is out of service, was left, and an error if the membership stays.
func (g *Group) leftBefore() error {
	if !g.kept {
		return nil
	}
	return fmt.Errorf("groups: leave %s: the group was closed before, the membership and the log are kept: %w", g.cfg.label(), ErrClosed)
}

// departGrace bounds how long the last Close of a group waits for the others to acknowledge the departure; stopGrace
// comes on top. It does not count while a member that stays takes the state over.
const departGrace = 4 * time.Second

// claim makes the caller the one that takes the group out of service. If another call is at it, claim waits for the end
// of that. It returns false if the group is out of service, if unused is set and there are handles, or if ctx has
// ended.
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

// unclaim gives that up: the group stays in service.
func (s *Service) unclaim(m *membership) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m.last = false
	close(m.gone)
	m.gone = make(chan struct{})
}

// parts returns how the member goes when the program is through with it.
func (g *Group) parts() parting {
	if g.cfg.Engine.Durable {
		return retire
	}
	return leave
}

// Release gives back what one Join took. The last one departs from the group, or, if its log is durable, stops in a way
// that it can come back from, and waits for that: for a few seconds, or while a member that stays is taking the state
// over. The only errors are ErrMachineBusy and ErrLastCopy.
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

// Leave departs from the group for all handles, and forgets a durable log. If the others do not agree before ctx ends it
// returns an error, and this node is a member still. A group that has failed is closed: its log may be the only one that
// holds what was acknowledged, and the others were not told, so that stays and an error says it. gone reports whether
// the group is out of service.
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

// leave takes the group out of service: departure within ctx, then engine and machine, bonds, entry, log. A member that
// resigns stays if the others do not agree. The caller has claimed m, or nothing else can reach it. If the program's own
// code does not return in time the rest is done once it does, by a goroutine that outlives the call.
func (s *Service) leave(ctx context.Context, m *membership, how parting) error {
	g := m.group
	err := g.depart(ctx, how)
	if errors.Is(err, errStays) {
		s.unclaim(m)
		return err
	}
	keep := how == retire || errors.Is(err, errNotLeft)
	g.kept = keep && g.cfg.Engine.Durable
	ended := g.stop(ctx) // before the bonds end, so that the others hear that this member is gone for good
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
			g.forgetSnapshots() // which the log may need while it exists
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

// linger leaves a group that is over to itself until the program's own code returns. Its log stays open until then.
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

// withdraw ends the bonds of a group and takes it off the peer entry.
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

// inactive counts a group no more among those that the node takes part in.
func (s *Service) inactive(g *Group) { g.inactive.Do(s.metrics.active.Dec) }

// retire withdraws a group that failed; its membership stays until its handles are closed. It does not block.
func (s *Service) retire(g *Group) {
	s.inactive(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return
	}
	s.wg.Go(func() { s.withdraw(g, s.mesh.Fail) })
}

// Close departs from all groups, or stops those with a durable log, within ctx and waits for everything the service
// started, except for code of the program that does not return; see ErrMachineBusy.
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
			if err != nil && (!errors.Is(err, errNotLeft) || errors.Is(err, ErrMachineBusy)) { // the program did not ask to leave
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

// Kill stops everything at once.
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
				return // the call that took it out of service closed the log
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

// dismiss ends the workers, once no group has work for them but those that the program's own code keeps.
func (s *Service) dismiss() {
	s.mu.Lock()
	linger := false
	for _, m := range s.groups {
		linger = linger || m.late
	}
	s.mu.Unlock()
	s.workers.close(!linger)
}

// shut refuses further joins and returns the memberships there are.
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
	removalEvery    = 250 * time.Millisecond // the leader is asked again, which it may have to be when it changes
)

// Remove has the group take out a peer that is not connected, or whose disk is stalled, and waits until this member sees
// that it has. If it fails, sent says that a leader may have been asked, so that it may still happen.
func (g *Group) Remove(ctx context.Context, done <-chan struct{}, peer id.PeerID) (sent bool, err error) {
	late := time.NewTimer(removalPatience)
	defer late.Stop()
	failure := errors.New("no majority of the voters is healthy without the peer, or the leader is connected to it")
	var history core.HistoryID
	var meant []core.MemberID // what the peer was when the leader was first asked in this history: it may join again at once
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
			return sent, errors.New("the peer is connected: a live member leaves by itself")
		case remains || !s.Online: // one that has just moved or is catching up does not know all members
		case sent:
			g.log.Info("the member was removed by request", "peer", peer)
			return true, nil
		default:
			return false, errors.New("the peer is no member")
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

// memberships returns as which members the group has a peer, and whether its disk is stalled.
func (s *State) memberships(peer id.PeerID) (is []core.MemberID, stalled bool) {
	for i := range s.Members {
		if m := &s.Members[i]; m.Peer == peer {
			is, stalled = append(is, m.ID), stalled || m.Stalled != 0
		}
	}
	return is, stalled
}
