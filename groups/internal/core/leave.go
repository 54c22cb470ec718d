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
	leaveEvery  = 300 * time.Millisecond // between two leave requests
	leaveDrain  = 1 * time.Second        // for this member's calls in flight to finish
	leaveGiveUp = 3 * time.Second        // without progress
	heirGiveUp  = 10 * time.Second       // without progress, while a successor is catching up
	leaveMost   = 10 * time.Minute       // for the whole departure
	absentFor   = 10 * time.Minute       // for a member that was removed for silence to return for the state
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
type leaving struct {
	part
	asked   bool          // a departure is in progress or complete
	keep    bool          // started by Shutdown: finish calls and transfer leadership only
	patient bool          // started by RequestLeave: never give up
	done    bool          // the group has confirmed the removal
	told    bool          // Output.Left has been set
	since   time.Duration // start of the departure
	last    time.Duration // time of the last attempt
	own     uint64        // commit index at which this member's calls had finished, or zero

	progress uint64        // last value from successorProgress; meaningful only for comparison
	moved    time.Duration // time at which progress last increased

	absent map[id.PeerID]time.Duration // peers that were removed for silence, with the time of removal
}

// leaveStep is the next action of a departure.
type leaveStep uint8

const (
	leaveWait    leaveStep = iota
	leaveAsk               // transfer leadership or ask to be removed
	leaveEnd               // finish the departure
	leaveAbandon           // finish the departure without confirmation
)

// departureState is the input from which the next leaveStep is computed.
type situation struct {
	member   bool   // this member is in a history
	alone    bool   // no other member exists, is about to join, or may return
	deserted bool   // no other member exists, and no peer is connected
	drained  bool   // this member has no calls in flight
	replaced bool   // no leadership transfer is needed or possible
	passes   bool   // a spare is about to take over this member's vote
	heir     bool   // a remaining member is connected, but none has caught up
	progress uint64 // see successorProgress
	reads    bool   // a remaining member is restoring a snapshot
}

// Leave implements Engine.
func (r *Replica) Leave(now time.Duration) {
	r.advance(now)
	r.leaving.start(false, false)
}

// Shutdown implements Engine.
func (r *Replica) Shutdown(now time.Duration) {
	r.advance(now)
	r.leaving.start(true, false)
}

// RequestLeave implements Engine.
func (r *Replica) RequestLeave(now time.Duration) {
	r.advance(now)
	r.leaving.start(false, true)
}

// CancelLeave implements Engine.
func (r *Replica) CancelLeave(now time.Duration) {
	r.advance(now)
	if r.ended || r.fatal != nil || !r.leaving.stay() {
		return
	}
	r.changes.due()
	r.guard(r.hellos.announce)
}

// start starts a departure and announces it to all peers.
func (v *leaving) start(keep, patient bool) {
	if !v.begin(keep, patient) {
		return
	}
	v.r.changes.due()
	v.r.guard(func() {
		v.r.hellos.announce()
		v.tick()
	})
}

// activate initializes a departure. It returns false if a departure is already active.
func (v *leaving) begin(keep, patient bool) bool {
	if v.asked {
		return false
	}
	*v = leaving{part: v.part, absent: v.absent, asked: true, keep: keep, patient: patient, since: v.now, moved: v.now, last: v.now - leaveEvery}
	v.statusChanged()
	return true
}

// cancel cancels the departure. It returns false if the departure is complete or was not started by RequestLeave.
func (v *leaving) stay() bool {
	if v.asked && !v.patient || v.told {
		return false
	}
	*v = leaving{part: v.part, absent: v.absent}
	v.out.LeaveCanceled = true
	v.statusChanged()
	return true
}

func (v *leaving) idle() bool { return !v.asked }

// isLeaving reports whether this member is giving up its membership.
func (v *leaving) goes() bool { return v.asked && !v.keep }

// isShuttingDown reports whether this member is shutting down and keeping its membership.
func (v *leaving) closes() bool { return v.asked && v.keep }

// confirm records that the group has removed this member.
func (v *leaving) agreed() { v.done = v.asked }

// finish reports to the driver that the departure is complete. The member keeps responding until it is stopped.
func (v *leaving) end() { v.told, v.out.Left = true, true }

// next returns the next step.
func (v *leaving) next(s *situation) leaveStep {
	switch {
	case !v.asked || v.told:
		return leaveWait
	case v.done && !v.keep, !s.member:
		return leaveEnd
	case v.keep && (s.drained && s.replaced && !s.passes || v.now-v.since >= leaveGiveUp):
		return leaveEnd
	case v.keep && !s.drained:
		return leaveWait
	case !v.keep && s.alone:
		return leaveEnd
	case !v.keep && !v.patient && v.givesUp(s):
		return leaveAbandon
	case !s.drained && v.now-v.since < leaveDrain:
		return leaveWait // calls that are not in the log when the member is removed are lost
	case v.now-v.last < leaveEvery:
		return leaveWait
	}
	v.last = v.now
	return leaveAsk
}

// timedOut reports whether the member has waited long enough for confirmation.
func (v *leaving) givesUp(s *situation) bool {
	limit := leaveGiveUp
	if s.heir {
		limit = heirGiveUp
		if s.progress > v.progress || s.reads {
			v.progress, v.moved = max(v.progress, s.progress), v.now
		}
		v.out.HandingOver = true
	}
	return v.now-v.moved >= limit || v.now-v.since >= leaveMost || s.deserted
}

// tick takes the next step of a departure.
func (v *leaving) tick() {
	if v.idle() || v.told {
		return
	}
	s := v.situation()
	switch v.next(&s) {
	case leaveAbandon:
		v.out.Abandoned = (v.missed() || v.stayers()) && !v.heldElsewhere()
		for _, p := range v.bonded() {
			v.send(p, &wire.Left{HistoryID: v.historyID, Member: v.self})
		}
		v.end()
	case leaveEnd:
		v.end()
	case leaveAsk:
		if v.isLeader() {
			v.handOver()
		} else if to, ok := v.reachableLeader(); ok && v.goes() {
			v.send(to, &wire.Leave{HistoryID: v.historyID, Member: v.self})
		}
	}
}

// state returns the input for next.
func (v *leaving) situation() (s situation) {
	if v.rn == nil {
		return s
	}
	s.member, s.drained, s.replaced, s.passes = true, v.r.session.Idle(), v.replaced(), v.passesVote()
	if v.own == 0 && s.drained {
		v.own = v.commits
	}
	if v.table.Len() == 1 {
		s.alone = v.table.Get(v.self) != nil && !v.expecting() && !v.missed()
		s.deserted = len(v.bonded()) == 0
	}
	there, progress, reads := v.heirs()
	s.heir, s.progress, s.reads = there && !v.heldElsewhere(), progress, reads
	return s
}

// anyPeerStaying reports whether a connected peer is not leaving. If all members leave, the end of the group is
// intended.
func (v *leaving) stayers() bool {
	return len(v.bondedIf(func(p *peer) bool { return p.hello == nil || !p.hello.Leaving })) > 0
}

// successorProgress reports whether the leader has remaining members that could succeed it, their combined progress in
// entries and bytes, and whether any of them is restoring a fetched snapshot.
func (v *leaving) heirs() (there bool, progress uint64, restoring bool) {
	if !v.isLeader() {
		return false, 0, false
	}
	v.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		row := v.table.Get(m)
		if m == v.self || row == nil || v.preference(row) == member.Observer || !v.bondedWith(row.Peer) || v.departing(row) {
			return
		}
		there = true
		progress += p.Match
		if x := v.r.receivers.sent[m]; x != nil {
			progress += x.done
			restoring = restoring || x.total > 0 && x.done == x.total
		}
	})
	return there || v.expecting(), progress, restoring
}

// replicatedElsewhere reports whether a connected, remaining member has all commands that this member has. A departing
// leader ignores the entries that were committed after its own calls finished: those calls came from other members,
// which have the entries by the time the calls complete.
func (v *leaving) heldElsewhere() bool {
	if v.index == 0 {
		return true
	}
	if v.isLeader() {
		held, least := false, v.commits
		if v.own > 0 {
			least = min(least, v.own)
		}
		v.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
			row := v.table.Get(m)
			held = held || m != v.self && row != nil && v.bondedWith(row.Peer) && !v.departing(row) && p.Match >= least
		})
		return held
	}
	return len(v.bondedIf(func(p *peer) bool {
		h := p.hello
		return h != nil && h.HistoryID == v.historyID && !h.Leaving && !h.Joining && (h.Commands >= v.index || v.lead == h.Member)
	})) > 0
}

// recordAbsent records a member that was removed for silence, because it may return for the state. Removals that are
// replayed while this member catches up are ignored.
func (v *leaving) noteAbsent(row *member.Row) {
	if !v.r.online() || row.Peer == v.cfg.Self || v.bondedWith(row.Peer) || v.departing(row) || v.provenDead(row) != "" {
		return
	}
	if v.absent == nil {
		v.absent = make(map[id.PeerID]time.Duration)
	}
	v.absent[row.Peer] = v.now
}

// awaitsAbsent reports whether a member was recently removed for silence and has not reconnected.
func (v *leaving) missed() bool {
	maps.DeleteFunc(v.absent, func(who id.PeerID, at time.Duration) bool { return v.bondedWith(who) || v.now-at >= absentFor })
	return len(v.absent) > 0 && v.index > 0
}

// expectsJoin reports whether a connected peer is unjoined and so is about to join this history.
func (v *leaving) expecting() bool {
	return len(v.bondedIf(func(p *peer) bool {
		return p.hello == nil || p.hello.HistoryID.IsZero() && !p.hello.Leaving
	})) > 0
}

// transferDone reports whether no leadership transfer is needed or possible: this member is not the leader, or no other
// voter remains.
func (v *leaving) replaced() bool { return !v.isLeader() || !v.voterStays() }

// anyVoterStaying reports whether another connected voter is not shutting down.
func (v *leaving) voterStays() bool {
	return slices.ContainsFunc(v.table.All(), func(row *member.Row) bool {
		return row.Voter && row.ID != v.self && v.bondedWith(row.Peer) && !v.closing(row)
	})
}

// awaitsSpare reports whether this member, which is shutting down, must wait until a spare has taken over its vote. The
// leader makes that change if its release supports the Closing condition.
func (v *leaving) passesVote() bool {
	if !v.closes() || !v.isVoter() {
		return false
	}
	if !v.isLeader() {
		leader, ok := v.reachableLeader()
		if p := v.peers[leader]; ok && (p == nil || p.condition == 0) || !ok && v.now-v.r.leadAt >= v.cfg.ElectionTimeout {
			return false
		}
		if n := len(v.conf.Voters); n > member.Target(n, v.policy.MaxVoters) {
			return v.voterStays() // a spare was promoted, and this member is about to be demoted
		}
	}
	return slices.ContainsFunc(v.table.All(), v.spare)
}

// isSpare reports whether a member can take over this member's vote. Its Joining flag counts only once it has
// acknowledged the hello that announced the shutdown, because an earlier flag may be stale.
func (v *leaving) spare(row *member.Row) bool {
	p := v.peers[row.Peer]
	if row.Voter || v.preference(row) == member.Observer || v.cfg.Durable && !row.Durable || p == nil || !p.up || p.hello == nil {
		return false
	}
	h := p.hello
	return h.Member == row.ID && !h.Leaving && h.Condition&(wire.Closing|wire.Stalled) == 0 && !(h.Joining && p.heard == v.r.hellos.version)
}

// transferLeadership transfers leadership to the best other voter. If there is none, it triggers a membership plan,
// which promotes a learner because it no longer counts this member. Raft aborts the transfer after an election timeout.
func (v *leaving) handOver() {
	best, _ := member.Successor(v.r.watching.states(0))
	if best == 0 {
		v.r.changes.due()
		return
	}
	v.rn.TransferLeader(best)
}

// departing reports whether a member has asked to be removed or has left without confirmation. It still counts toward
// the quorum while it is connected.
func (v *leaving) departing(row *member.Row) bool {
	if row.ID == v.self {
		return v.goes()
	}
	p := v.peers[row.Peer]
	says := p != nil && p.hello != nil && p.hello.Member == row.ID && p.hello.Leaving
	return says || v.r.changes.quitting[row.ID] || v.leavers[row.ID]
}
