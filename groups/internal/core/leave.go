package core

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// Timeouts and intervals of a departure. On a slow link, round trips are added to the short timeouts.
const (
	leaveRetryInterval = 300 * time.Millisecond // between two leave requests
	drainTimeout       = 1 * time.Second        // for this member's calls in flight to finish
	leaveTimeout       = 3 * time.Second        // without progress
	maxLeaveSyncs      = 800 * time.Millisecond // added for slow disks; the driver waits only a little longer
	successorTimeout   = 10 * time.Second       // without progress, while the remaining members need this one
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
	forked         bool          // a recovery has chosen this member's log since the start of the departure
	since          time.Duration // start of the departure
	lastAttempt    time.Duration // time of the last attempt
	lastHello      uint64        // version of the last hello before the departure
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
	holdsVote    bool   // see departure.holdsVote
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
	if r.halted() || !r.departure.cancel() {
		return
	}
	r.confChanger.schedulePlan()
	r.guard(r.hellos.announce)
}

// start starts a departure and announces it to all peers.
func (d *departure) start(keep, mustConfirm bool) {
	if !d.activate(keep, mustConfirm) {
		return
	}
	d.r.confChanger.schedulePlan()
	d.r.guard(func() {
		d.r.hellos.announce()
		d.tick()
	})
}

// activate initializes a departure. It returns false if a departure is already active.
func (d *departure) activate(keep, mustConfirm bool) bool {
	if d.active {
		return false
	}
	*d = departure{component: d.component, absent: d.absent, active: true, keepMembership: keep,
		mustConfirm: mustConfirm, since: d.now, progressAt: d.now, lastAttempt: d.now - leaveRetryInterval, lastHello: d.r.hellos.version}
	d.statusChanged()
	return true
}

// cancel cancels the departure. It returns false if the departure is complete or was not started by RequestLeave.
func (d *departure) cancel() bool {
	if (d.active && !d.mustConfirm) || d.reported {
		return false
	}
	*d = departure{component: d.component, absent: d.absent}
	d.out.LeaveCanceled = true
	d.statusChanged()
	return true
}

func (d *departure) idle() bool { return !d.active }

// isLeaving reports whether this member is giving up its membership.
func (d *departure) isLeaving() bool { return d.active && !d.keepMembership }

// isShuttingDown reports whether this member is shutting down and keeping its membership.
func (d *departure) isShuttingDown() bool { return d.active && d.keepMembership }

// mayStop reports whether the departure can end at any time, without waiting for another member.
func (d *departure) mayStop() bool { return d.active && (!d.mustConfirm || d.confirmed || d.reported) }

// confirm records that the group has removed this member.
func (d *departure) confirm() { d.confirmed = d.active }

// finish reports to the driver that the departure is complete. The member keeps responding until it is stopped.
func (d *departure) finish() { d.reported, d.out.Left = true, true }

// next returns the next step.
func (d *departure) next(s *departureState) leaveStep {
	// After these steps, the group does not notice that this member stops.
	handedOver := s.drained && s.transferDone && !s.awaitsSpare
	switch {
	case !d.active || d.reported:
		return leaveWait
	case d.isLeaving() && d.confirmed, !s.member:
		return leaveFinish
	case d.isShuttingDown() && (handedOver || d.now-d.since >= d.timeout(leaveTimeout)):
		return leaveFinish // the member keeps its membership and its log, so it may stop without completing the handover
	case d.isShuttingDown() && !s.drained:
		return leaveWait // a leadership transfer would delay the calls in flight
	case d.isLeaving() && s.alone:
		return leaveFinish // no member can confirm the removal or take over the state
	case d.isLeaving() && !d.mustConfirm && d.timedOut(s):
		return leaveAbandon
	case !s.drained && d.now-d.since < d.responseTimeout(drainTimeout):
		return leaveWait // calls that are not in the log when the member is removed are lost
	case d.now-d.lastAttempt < leaveRetryInterval:
		return leaveWait
	}
	d.lastAttempt = d.now
	return leaveRequest
}

// timeout extends a fixed time by the round trips and the writes for a departure.
func (d *departure) timeout(fixed time.Duration) time.Duration {
	return fixed + timeouts.GroupChange.For(d.groupLatency()) + min(timeouts.GroupChange.ForDisk(0, d.r.quorumSync()), maxLeaveSyncs)
}

// timedOut reports whether the member has waited long enough for confirmation.
func (d *departure) timedOut(s *departureState) bool {
	limit := leaveTimeout
	if s.hasSuccessor || s.holdsVote {
		// Leaving now could cost the group its state or its quorum, so the member waits longer, and starts again after any progress.
		limit = successorTimeout
		// The restore of a snapshot and the transfer of a large entry do not show in s.progress.
		if s.progress > d.progress || s.restoring || slices.ContainsFunc(d.bonded(), d.transferring) {
			d.progress, d.progressAt = max(d.progress, s.progress), d.now
		}
		d.out.HandingOver = true
	}
	// A successor that never finishes must not block the departure forever. An isolated member has no peer to wait for.
	return d.now-d.progressAt >= d.timeout(limit) || d.now-d.since >= maxLeaveDuration || s.isolated
}

// tick takes the next step of a departure.
func (d *departure) tick() {
	if d.idle() || d.reported {
		return
	}
	s := d.state()
	switch d.next(&s) {
	case leaveAbandon:
		// The state is abandoned only if some peer still wants it and no other member has it.
		d.out.Abandoned = (d.awaitsAbsent() || d.anyPeerStaying()) && !d.replicatedElsewhere()
		for _, p := range d.bonded() {
			d.send(p, &wire.Left{HistoryID: d.historyID, Member: d.self})
		}
		d.finish()
	case leaveFinish:
		d.finish()
	case leaveRequest:
		// A lost voter that would leave the remaining voters without a quorum is removed before the transfer. A leader that only
		// shuts down keeps its membership, so it transfers leadership at once.
		if d.isLeader() && d.isLeaving() && slices.ContainsFunc(d.table.All(), d.r.monitor.blocksDeparture) {
			d.r.confChanger.schedulePlan() // the successor may not know for how long that voter has been lost
		} else if d.isLeader() {
			d.transferLeadership()
		} else if to, ok := d.reachableLeader(); ok && d.isLeaving() {
			d.send(to, &wire.Leave{HistoryID: d.historyID, Member: d.self})
		}
	}
}

// state returns the input for next.
func (d *departure) state() (s departureState) {
	if !d.inHistory() {
		return s
	}
	s.member = true
	s.drained = d.r.session.Idle()
	s.transferDone = d.transferDone()
	s.awaitsSpare = d.awaitsSpare()
	if d.drainedAt == 0 && s.drained {
		d.drainedAt = d.commitIndex
	}
	if d.table.Len() == 1 {
		// The table of a member that is still joining lists another member as the only one. The table of a new fork does not list the
		// other survivors yet, and they may lack the end of this member's log.
		hasOthers := d.joining() || d.forked
		s.alone = !hasOthers && !d.expectsJoin() && !d.awaitsAbsent()
		s.isolated = len(d.bonded()) == 0
	}
	found, progress, restoring := d.successorProgress()
	s.hasSuccessor = found && !d.replicatedElsewhere()
	s.holdsVote = d.holdsVote()
	s.progress = progress
	s.restoring = restoring
	return s
}

// holdsVote reports whether this member votes in a quorum that can still remove it, and of which another voter stays. That removal
// can take an election and the demotion of a crashed voter, and the group may never have a quorum again without it. A leader that is alive
// gets only leaveTimeout, so that it cannot delay the departure without limit.
func (d *departure) holdsVote() bool {
	if d.leaderResponds() && d.now-max(d.since, d.r.leaderChangedAt) >= d.timeout(leaveTimeout) {
		return false
	}
	voters, staying := 1, false
	for p := range d.r.workingVoters {
		// Only a response since the start of the departure shows that the voter is still alive.
		if p.introduced() && p.ackedVersion > d.lastHello {
			voters++
			staying = staying || !p.hello.Leaving
		}
	}
	return d.isVoter() && staying && voters > len(d.conf.Voters)/2
}

// leaderResponds reports whether this member leads, or has a leader that has acknowledged the departure and is not silent.
func (d *departure) leaderResponds() bool {
	if d.isLeader() {
		return true
	}
	p := d.peers[d.leaderPeer()]
	acknowledged := p != nil && p.ackedVersion > d.lastHello
	return acknowledged && d.r.election.silence() < 2*d.leaderHeartbeat()
}

// anyPeerStaying reports whether a connected peer is not leaving. If all members leave, the end of the group is
// intended.
func (d *departure) anyPeerStaying() bool {
	return len(d.bondedIf(func(p *peer) bool { return !p.introduced() || !p.hello.Leaving })) > 0
}

// remains reports whether row, which may be nil, is another member that is connected and is not leaving.
func (d *departure) remains(row *member.Row) bool {
	if row == nil || row.ID == d.self {
		return false
	}
	return d.bondedWith(row.Peer) && !d.departing(row)
}

// successorProgress reports whether the leader has remaining members that could succeed it, their combined progress in
// entries and bytes, and whether any of them is restoring a fetched snapshot.
func (d *departure) successorProgress() (found bool, progress uint64, restoring bool) {
	if !d.isLeader() {
		return false, 0, false
	}
	d.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		row := d.table.Get(m)
		if !d.remains(row) || d.preference(row) == member.Observer { // an observer never becomes the leader
			return
		}
		found = true
		progress += p.Match
		if x := d.r.sender.sent[m]; x != nil {
			progress += x.done
			// A member that has fetched the whole snapshot reports no further progress until it has restored it.
			// total is zero while the size of the snapshot is unknown.
			restoring = restoring || (x.total > 0 && x.done == x.total)
		}
	})
	return found || d.expectsJoin(), progress, restoring
}

// replicatedElsewhere reports whether a connected, remaining member has all commands that this member has. A departing
// leader ignores the entries that were committed after its own calls finished: those calls came from other members,
// which have the entries by the time the calls complete.
func (d *departure) replicatedElsewhere() bool {
	if d.userIndex == 0 {
		return true
	}
	if d.isLeader() {
		found, minIndex := false, d.commitIndex
		if d.drainedAt > 0 {
			minIndex = min(minIndex, d.drainedAt)
		}
		d.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
			found = found || (d.remains(d.table.Get(m)) && p.Match >= minIndex)
		})
		return found
	}
	return len(d.bondedIf(func(p *peer) bool {
		h := p.hello
		if !p.announcesHistory(d.historyID) || h.Leaving || h.Joining {
			return false // the peer is not a full member that stays
		}
		// The leader has all committed commands, even if its last hello predates them.
		return h.Commands >= d.userIndex || d.lead == h.Member
	})) > 0
}

// recordAbsent records a member that was removed for silence, because it may return for the state. Removals that are
// replayed while this member catches up are ignored.
func (d *departure) recordAbsent(row *member.Row) {
	if !d.r.online() {
		return
	}
	if row.Peer == d.cfg.Self || d.bondedWith(row.Peer) {
		return // its node is present
	}
	if d.departing(row) || d.provenDead(row) != "" {
		return // it was removed because it left or died, so it is not expected back
	}
	if d.absent == nil {
		d.absent = make(map[id.PeerID]time.Duration)
	}
	d.absent[row.Peer] = min(d.now, d.r.monitor.lostAt(row)) // a third voter may have been lost long before its removal
}

// awaitsAbsent reports whether a member was recently removed for silence and has not reconnected. Such a member has no use
// for the state of a fenced group.
func (d *departure) awaitsAbsent() bool {
	maps.DeleteFunc(d.absent, func(peerID id.PeerID, at time.Duration) bool {
		return d.bondedWith(peerID) || d.now-at >= absentTimeout
	})
	// Without commands, there is no state to hand over.
	return len(d.absent) > 0 && d.userIndex > 0 && !d.fenced()
}

// expectsJoin reports whether a connected peer is unjoined and so is about to join this history.
func (d *departure) expectsJoin() bool {
	return len(d.bondedIf(func(p *peer) bool {
		// A peer that has not sent its hello yet may be unjoined.
		return !p.introduced() || (p.unjoined() && !p.hello.Leaving)
	})) > 0
}

// transferDone reports whether no leadership transfer is needed or possible: this member is not the leader, or no other
// voter remains.
func (d *departure) transferDone() bool { return !d.isLeader() || !d.anyVoterStaying() }

// anyVoterStaying reports whether another connected voter is not shutting down.
func (d *departure) anyVoterStaying() bool {
	return slices.ContainsFunc(d.table.All(), func(row *member.Row) bool {
		otherVoter := row.Voter && row.ID != d.self
		return otherVoter && d.bondedWith(row.Peer) && !d.isClosing(row)
	})
}

// awaitsSpare reports whether this member, which is shutting down, must wait until it has lost its vote to a spare,
// or as a voter beyond the expected members. If the leader does not make that change, the wait ends after leaveTimeout.
func (d *departure) awaitsSpare() bool {
	if !d.isShuttingDown() {
		return false
	}
	if !d.isVoter() {
		// The other voters may need this member's vote until its demotion has settled; see voterChange. A removed member receives no
		// further entries, so it would not see the change settle.
		return d.r.voterChange.reportsVote() && !d.r.voterChange.removesSelf()
	}
	if !d.isLeader() {
		leader, ok := d.reachableLeader()
		// The known leader may be on this node, which has no entry in peers. This member does not lead, so no leader
		// can move its vote then.
		if ok && !d.peers[leader].hasSentHello() {
			return false
		}
		if !ok && d.now-d.r.leaderChangedAt >= d.r.election.timeout() {
			return false // only a leader can move the vote, and an election would have finished by now
		}
		if n := len(d.conf.Voters); n > member.TargetVoters(n, d.r.confChanger.voterLimit()) {
			return d.anyVoterStaying() // the group has a voter too many, so this member is about to be demoted
		}
	}
	return slices.ContainsFunc(d.table.All(), d.isSpare)
}

// isSpare reports whether a member can take over this member's vote. Its Joining flag counts only once it has
// acknowledged the hello that announced the shutdown, because an earlier flag may be stale.
func (d *departure) isSpare(row *member.Row) bool {
	p := d.peers[row.Peer]
	switch {
	case row.Voter || d.preference(row) == member.Observer:
		return false
	case d.cfg.Durable && !row.Durable: // a voter on disk waits only for a spare on disk
		return false
	case !p.introduced() || p.hello.Member != row.ID: // the member is disconnected, or its node has returned under another ID
		return false
	}
	h := p.hello
	unavailable := h.Leaving || h.Condition&(wire.Closing|wire.Stalled) != 0
	stillJoining := h.Joining && p.ackedVersion == d.r.hellos.version
	return !unavailable && !stillJoining
}

// transferLeadership transfers leadership to the best other voter. If there is none, it triggers a membership plan,
// which promotes a learner because it no longer counts this member. Raft aborts the transfer after an election timeout.
func (d *departure) transferLeadership() {
	states, current := d.r.monitor.states(0), d.rn.BasicStatus().LeadTransferee
	if c := &d.r.confChanger; c.pending { // a voter that is being demoted would depose this leader, and then lose the election
		states = slices.DeleteFunc(states, func(s member.State) bool { return s.ID == c.pendingMember })
	}
	best, _ := member.Successor(states)
	if i := slices.IndexFunc(states, func(s member.State) bool { return s.ID == current }); i >= 0 {
		if same, _ := member.Successor(states[i : i+1]); same != 0 && d.r.quorumSync() > 0 {
			best = same // on slow disks, the longest log alternates, and two successors would split the vote
		}
	}
	if best == 0 {
		d.r.confChanger.schedulePlan()
		return
	}
	if current == best {
		d.repeatTimeoutNow(best)
		return
	}
	d.rn.TransferLeader(best)
}

// repeatTimeoutNow asks the target of the transfer in progress again to campaign. Raft asks only once, and the target ignores
// that if it has not applied the latest configuration change yet.
func (d *departure) repeatTimeoutNow(target uint64) {
	last, err := d.log.LastIndex()
	d.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		// A target that lacks entries could lose the election. Raft sends the request itself once the target has caught up.
		if m == target && err == nil && p.Match == last {
			d.r.sendRaft(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: new(d.self), To: &target, Term: new(d.term)})
		}
	})
}

// departing reports whether a member has asked to be removed or has left without confirmation. It still counts toward
// the quorum while it is connected.
func (d *departure) departing(row *member.Row) bool {
	if row.ID == d.self {
		return d.isLeaving()
	}
	p := d.peers[row.Peer]
	// A hello with another member ID does not apply to this member, although it comes from the same node.
	announced := p.introduced() && p.hello.Member == row.ID && p.hello.Leaving
	// The leader also learns of a departure from a Leave request, and every member from a Left message.
	return announced || d.r.confChanger.leaving[row.ID] || d.departed[row.ID]
}
