package core

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Timeouts and intervals of a departure.
const (
	leaveRetryInterval = 300 * time.Millisecond // between two leave requests
	drainTimeout       = 1 * time.Second        // for this member's calls in flight to finish
	leaveTimeout       = 3 * time.Second        // without progress
	successorTimeout   = 10 * time.Second       // without progress, while a successor is catching up
	maxLeaveDuration   = 10 * time.Minute       // for the whole departure
	absentTimeout      = 10 * time.Minute       // for a member that was removed for silence to return for the state
)

// departure removes this member from the group or shuts it down gracefully.
//
// A leader first transfers leadership, because a leader that removes itself leaves the group leaderless for an election
// timeout, or permanently if there are only two members. Its successor then removes it like any other member, and it
// keeps running until it is notified. A sole member first admits the peers that are about to join and waits until one
// of them has the state, because its acknowledged commands would otherwise be lost.
//
// Example: the leader b leaves, and then a leaves (testdata/example_leaving.txt).
//
//	b -> c     MsgTimeoutNow  transfers leadership
//	c -> a, b  MsgVote        c is elected; b has announced its departure in a hello
//	c          log            remove b
//	c -> b     Left           b's driver may stop it
//	a -> c     Leave          a is a follower, so it asks the leader
//	c          log            remove a
//	c -> a     Left
//
// Leave is repeated every 0.3 s. If Left is lost, the leader resends it in response to the next Leave. A member that
// gets no response for three seconds leaves without confirmation, unless the departure was started by RequestLeave.
type departure struct {
	component
	active         bool          // a departure is in progress or complete
	keepMembership bool          // started by Shutdown: finish calls and transfer leadership only
	mustConfirm    bool          // started by RequestLeave: never give up
	confirmed      bool          // the group has confirmed the removal
	reported       bool          // Output.Left has been set
	since          time.Duration // start of the departure
	lastAttempt    time.Duration // time of the last attempt
	drainedAt      uint64        // commit index at which this member's calls had finished, or zero

	progress   uint64        // last value from successorProgress; meaningful only for comparison
	progressAt time.Duration // time at which progress last increased

	absent map[id.PeerID]time.Duration // peers that were removed for silence, with the time of removal
}

// leaveStep is the next action of a departure.
type leaveStep uint8

const (
	leaveWait    leaveStep = iota
	leaveRequest           // transfer leadership or ask to be removed
	leaveFinish            // finish the departure
	leaveAbandon           // finish the departure without confirmation
)

// departureState is the input from which the next leaveStep is computed.
type departureState struct {
	member       bool   // this member is in a history
	alone        bool   // no other member exists, is about to join, or may return
	isolated     bool   // no other member exists, and no peer is connected
	drained      bool   // this member has no calls in flight
	transferDone bool   // no leadership transfer is needed or possible
	awaitsSpare  bool   // a spare is about to take over this member's vote
	hasSuccessor bool   // a remaining member is connected, but none has caught up
	progress     uint64 // see successorProgress
	restoring    bool   // a remaining member is restoring a snapshot
}

// Leave implements Engine.
func (r *Replica) Leave(now time.Duration) {
	r.advance(now)
	r.departure.start(false, false)
}

// Shutdown implements Engine.
func (r *Replica) Shutdown(now time.Duration) {
	r.advance(now)
	r.departure.start(true, false)
}

// RequestLeave implements Engine.
func (r *Replica) RequestLeave(now time.Duration) {
	r.advance(now)
	r.departure.start(false, true)
}

// CancelLeave implements Engine.
func (r *Replica) CancelLeave(now time.Duration) {
	r.advance(now)
	if r.stopped || r.fatal != nil || !r.departure.cancel() {
		return
	}
	r.confChanger.schedulePlan()
	r.guard(r.hellos.announce)
}

// start starts a departure and announces it to all peers.
func (v *departure) start(keep, mustConfirm bool) {
	if !v.activate(keep, mustConfirm) {
		return
	}
	v.r.confChanger.schedulePlan()
	v.r.guard(func() {
		v.r.hellos.announce()
		v.tick()
	})
}

// activate initializes a departure. It returns false if a departure is already active.
func (v *departure) activate(keep, mustConfirm bool) bool {
	if v.active {
		return false
	}
	*v = departure{component: v.component, absent: v.absent, active: true, keepMembership: keep, mustConfirm: mustConfirm, since: v.now, progressAt: v.now, lastAttempt: v.now - leaveRetryInterval}
	v.statusChanged()
	return true
}

// cancel cancels the departure. It returns false if the departure is complete or was not started by RequestLeave.
func (v *departure) cancel() bool {
	if v.active && !v.mustConfirm || v.reported {
		return false
	}
	*v = departure{component: v.component, absent: v.absent}
	v.out.LeaveCanceled = true
	v.statusChanged()
	return true
}

func (v *departure) idle() bool { return !v.active }

// isLeaving reports whether this member is giving up its membership.
func (v *departure) isLeaving() bool { return v.active && !v.keepMembership }

// isShuttingDown reports whether this member is shutting down and keeping its membership.
func (v *departure) isShuttingDown() bool { return v.active && v.keepMembership }

// confirm records that the group has removed this member.
func (v *departure) confirm() { v.confirmed = v.active }

// finish reports to the driver that the departure is complete. The member keeps responding until it is stopped.
func (v *departure) finish() { v.reported, v.out.Left = true, true }

// next returns the next step.
func (v *departure) next(s *departureState) leaveStep {
	switch {
	case !v.active || v.reported:
		return leaveWait
	case v.confirmed && !v.keepMembership, !s.member:
		return leaveFinish
	case v.keepMembership && (s.drained && s.transferDone && !s.awaitsSpare || v.now-v.since >= leaveTimeout):
		return leaveFinish
	case v.keepMembership && !s.drained:
		return leaveWait
	case !v.keepMembership && s.alone:
		return leaveFinish
	case !v.keepMembership && !v.mustConfirm && v.timedOut(s):
		return leaveAbandon
	case !s.drained && v.now-v.since < drainTimeout:
		return leaveWait // calls that are not in the log when the member is removed are lost
	case v.now-v.lastAttempt < leaveRetryInterval:
		return leaveWait
	}
	v.lastAttempt = v.now
	return leaveRequest
}

// timedOut reports whether the member has waited long enough for confirmation.
func (v *departure) timedOut(s *departureState) bool {
	limit := leaveTimeout
	if s.hasSuccessor {
		limit = successorTimeout
		if s.progress > v.progress || s.restoring {
			v.progress, v.progressAt = max(v.progress, s.progress), v.now
		}
		v.out.HandingOver = true
	}
	return v.now-v.progressAt >= limit || v.now-v.since >= maxLeaveDuration || s.isolated
}

// tick takes the next step of a departure.
func (v *departure) tick() {
	if v.idle() || v.reported {
		return
	}
	s := v.state()
	switch v.next(&s) {
	case leaveAbandon:
		v.out.Abandoned = (v.awaitsAbsent() || v.anyPeerStaying()) && !v.replicatedElsewhere()
		for _, p := range v.bonded() {
			v.send(p, &wire.Left{HistoryID: v.historyID, Member: v.self})
		}
		v.finish()
	case leaveFinish:
		v.finish()
	case leaveRequest:
		if v.isLeader() {
			v.transferLeadership()
		} else if to, ok := v.reachableLeader(); ok && v.isLeaving() {
			v.send(to, &wire.Leave{HistoryID: v.historyID, Member: v.self})
		}
	}
}

// state returns the input for next.
func (v *departure) state() (s departureState) {
	if v.rn == nil {
		return s
	}
	s.member, s.drained, s.transferDone, s.awaitsSpare = true, v.r.session.Idle(), v.transferDone(), v.awaitsSpare()
	if v.drainedAt == 0 && s.drained {
		v.drainedAt = v.commitIndex
	}
	if v.table.Len() == 1 {
		s.alone = v.table.Get(v.self) != nil && !v.expectsJoin() && !v.awaitsAbsent()
		s.isolated = len(v.bonded()) == 0
	}
	found, progress, restoring := v.successorProgress()
	s.hasSuccessor, s.progress, s.restoring = found && !v.replicatedElsewhere(), progress, restoring
	return s
}

// anyPeerStaying reports whether a connected peer is not leaving. If all members leave, the end of the group is
// intended.
func (v *departure) anyPeerStaying() bool {
	return len(v.bondedIf(func(p *peer) bool { return p.hello == nil || !p.hello.Leaving })) > 0
}

// successorProgress reports whether the leader has remaining members that could succeed it, their combined progress in
// entries and bytes, and whether any of them is restoring a fetched snapshot.
func (v *departure) successorProgress() (found bool, progress uint64, restoring bool) {
	if !v.isLeader() {
		return false, 0, false
	}
	v.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		row := v.table.Get(m)
		if m == v.self || row == nil || v.preference(row) == member.Observer || !v.bondedWith(row.Peer) || v.departing(row) {
			return
		}
		found = true
		progress += p.Match
		if x := v.r.sender.sent[m]; x != nil {
			progress += x.done
			restoring = restoring || x.total > 0 && x.done == x.total
		}
	})
	return found || v.expectsJoin(), progress, restoring
}

// replicatedElsewhere reports whether a connected, remaining member has all commands that this member has. A departing
// leader ignores the entries that were committed after its own calls finished: those calls came from other members,
// which have the entries by the time the calls complete.
func (v *departure) replicatedElsewhere() bool {
	if v.userIndex == 0 {
		return true
	}
	if v.isLeader() {
		found, minIndex := false, v.commitIndex
		if v.drainedAt > 0 {
			minIndex = min(minIndex, v.drainedAt)
		}
		v.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
			row := v.table.Get(m)
			found = found || m != v.self && row != nil && v.bondedWith(row.Peer) && !v.departing(row) && p.Match >= minIndex
		})
		return found
	}
	return len(v.bondedIf(func(p *peer) bool {
		h := p.hello
		return h != nil && h.HistoryID == v.historyID && !h.Leaving && !h.Joining && (h.Commands >= v.userIndex || v.lead == h.Member)
	})) > 0
}

// recordAbsent records a member that was removed for silence, because it may return for the state. Removals that are
// replayed while this member catches up are ignored.
func (v *departure) recordAbsent(row *member.Row) {
	if !v.r.online() || row.Peer == v.cfg.Self || v.bondedWith(row.Peer) || v.departing(row) || v.provenDead(row) != "" {
		return
	}
	if v.absent == nil {
		v.absent = make(map[id.PeerID]time.Duration)
	}
	v.absent[row.Peer] = v.now
}

// awaitsAbsent reports whether a member was recently removed for silence and has not reconnected.
func (v *departure) awaitsAbsent() bool {
	maps.DeleteFunc(v.absent, func(who id.PeerID, at time.Duration) bool { return v.bondedWith(who) || v.now-at >= absentTimeout })
	return len(v.absent) > 0 && v.userIndex > 0
}

// expectsJoin reports whether a connected peer is unjoined and so is about to join this history.
func (v *departure) expectsJoin() bool {
	return len(v.bondedIf(func(p *peer) bool {
		return p.hello == nil || p.hello.HistoryID.IsZero() && !p.hello.Leaving
	})) > 0
}

// transferDone reports whether no leadership transfer is needed or possible: this member is not the leader, or no other
// voter remains.
func (v *departure) transferDone() bool { return !v.isLeader() || !v.anyVoterStaying() }

// anyVoterStaying reports whether another connected voter is not shutting down.
func (v *departure) anyVoterStaying() bool {
	return slices.ContainsFunc(v.table.All(), func(row *member.Row) bool {
		return row.Voter && row.ID != v.self && v.bondedWith(row.Peer) && !v.isClosing(row)
	})
}

// awaitsSpare reports whether this member, which is shutting down, must wait until a spare has taken over its vote. The
// leader makes that change if its release supports the Closing condition.
func (v *departure) awaitsSpare() bool {
	if !v.isShuttingDown() || !v.isVoter() {
		return false
	}
	if !v.isLeader() {
		leader, ok := v.reachableLeader()
		if p := v.peers[leader]; ok && (p == nil || p.condition == 0) || !ok && v.now-v.r.leaderChangedAt >= v.cfg.ElectionTimeout {
			return false
		}
		if n := len(v.conf.Voters); n > member.Target(n, v.policy.MaxVoters) {
			return v.anyVoterStaying() // a spare was promoted, and this member is about to be demoted
		}
	}
	return slices.ContainsFunc(v.table.All(), v.isSpare)
}

// isSpare reports whether a member can take over this member's vote. Its Joining flag counts only once it has
// acknowledged the hello that announced the shutdown, because an earlier flag may be stale.
func (v *departure) isSpare(row *member.Row) bool {
	p := v.peers[row.Peer]
	if row.Voter || v.preference(row) == member.Observer || v.cfg.Durable && !row.Durable || p == nil || !p.up || p.hello == nil {
		return false
	}
	h := p.hello
	return h.Member == row.ID && !h.Leaving && h.Condition&(wire.Closing|wire.Stalled) == 0 && !(h.Joining && p.ackedVersion == v.r.hellos.version)
}

// transferLeadership transfers leadership to the best other voter. If there is none, it triggers a membership plan,
// which promotes a learner because it no longer counts this member. Raft aborts the transfer after an election timeout.
func (v *departure) transferLeadership() {
	best, _ := member.Successor(v.r.monitor.states(0))
	if best == 0 {
		v.r.confChanger.schedulePlan()
		return
	}
	v.rn.TransferLeader(best)
}

// departing reports whether a member has asked to be removed or has left without confirmation. It still counts toward
// the quorum while it is connected.
func (v *departure) departing(row *member.Row) bool {
	if row.ID == v.self {
		return v.isLeaving()
	}
	p := v.peers[row.Peer]
	announced := p != nil && p.hello != nil && p.hello.Member == row.ID && p.hello.Leaving
	return announced || v.r.confChanger.leaving[row.ID] || v.departed[row.ID]
}
