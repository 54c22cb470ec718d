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

// Limits of a departure that ends whatever the others say.
const (
	leaveEvery  = 300 * time.Millisecond // between two requests
	leaveDrain  = 1 * time.Second        // own calls under way are waited for before a departure
	leaveGiveUp = 3 * time.Second        // without progress
	heirGiveUp  = 10 * time.Second       // without progress, while a member that stays could take over
	leaveMost   = 10 * time.Minute       // in all
	absentFor   = 10 * time.Minute       // a member that was removed for its silence may come back for its state
)

// leaving is a departure. A leader first hands over, since a leader that removes itself leaves the others
// without one for an election timeout, or for good if there are only two; then it is removed by its successor like any
// other member, and stays until it hears that it was. One that is alone takes in first who is about to join, and waits
// until one of them has the state: what it had acknowledged would be lost.
//
// Example: b leads and leaves, then a does (testdata/example_leaving.txt).
//
//	b -> c     MsgTimeoutNow  take over
//	c -> a, b  MsgVote        c is elected; b has said in its hello that it leaves
//	c          log            remove b
//	c -> b     Left           the driver of b may stop it
//	a -> c     Leave          a does not lead: it asks
//	c          log            remove a
//	c -> a     Left
//
// Leave is repeated every 0.3 s. If Left is lost, the next Leave is answered with another one. A member that hears
// nothing for three seconds gives up and ends without consent, unless it resigns: then it asks until it has that.
type leaving struct {
	part
	asked   bool          // a departure is under way, or has ended
	keep    bool          // the membership stays: only the calls and the leadership end
	patient bool          // Resign: it goes only with the consent of the others
	done    bool          // the others have agreed
	told    bool          // Output.Left was set
	since   time.Duration // the departure began
	last    time.Duration // step taken
	own     uint64        // raft index that was committed once this member's own calls had ended, zero before

	progress uint64        // of the members that stay, in entries and bytes, see heirs; only compared with itself
	moved    time.Duration // last progress

	absent map[id.PeerID]time.Duration // peers that were removed while they were away without having left, and when
}

// leaveStep is what a departure needs next.
type leaveStep uint8

const (
	leaveWait    leaveStep = iota
	leaveAsk               // hand leadership over, or ask to be taken out
	leaveEnd               // it is over
	leaveAbandon           // it is over without the consent of the others
)

// situation is what the next step of a departure depends on.
type situation struct {
	member   bool   // of a history
	alone    bool   // no other member is left, is about to join, or may come back
	deserted bool   // no other member is left, and no peer is connected
	drained  bool   // none of this member's calls is under way
	replaced bool   // handing over would gain nothing
	passes   bool   // a spare is about to have this member's vote
	heir     bool   // a member that stays is there, and none has all that this one has
	progress uint64 // of such members, see heirs
	reads    bool   // one of them is reading the state in
}

// Leave implements Engine.
func (r *Replica) Leave(now time.Duration) {
	r.advance(now)
	r.leaving.start(false, false)
}

// Retire implements Engine.
func (r *Replica) Shutdown(now time.Duration) {
	r.advance(now)
	r.leaving.start(true, false)
}

// Resign implements Engine.
func (r *Replica) RequestLeave(now time.Duration) {
	r.advance(now)
	r.leaving.start(false, true)
}

// Stay implements Engine.
func (r *Replica) CancelLeave(now time.Duration) {
	r.advance(now)
	if r.ended || r.fatal != nil || !r.leaving.stay() {
		return
	}
	r.changes.due()
	r.guard(r.hellos.announce)
}

// start begins a departure and tells all peers.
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

// begin starts a departure. It returns false if one is under way.
func (v *leaving) begin(keep, patient bool) bool {
	if v.asked {
		return false
	}
	*v = leaving{part: v.part, absent: v.absent, asked: true, keep: keep, patient: patient, since: v.now, moved: v.now, last: v.now - leaveEvery}
	v.statusChanged()
	return true
}

// stay takes the wish to leave back. It returns false if that is too late, or the departure does not wait for consent.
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

// goes reports whether the member gives up its membership.
func (v *leaving) goes() bool { return v.asked && !v.keep }

// closes reports whether the member keeps its membership, and its process ends.
func (v *leaving) closes() bool { return v.asked && v.keep }

// agreed notes that the others have taken this member out, or that it need not wait for that.
func (v *leaving) agreed() { v.done = v.asked }

// end reports the end of the departure. The member keeps answering until it is stopped.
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
		return leaveWait // a session ends with its member, and what it has not brought into the log by then
	case v.now-v.last < leaveEvery:
		return leaveWait
	}
	v.last = v.now
	return leaveAsk
}

// givesUp reports whether the member has waited long enough for the consent of the others.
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

// situation says what the next step depends on.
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

// stayers reports whether a peer is there that does not leave. If all leave, the end of the group is what is wanted.
func (v *leaving) stayers() bool {
	return len(v.bondedIf(func(p *peer) bool { return p.hello == nil || !p.hello.Leaving })) > 0
}

// heirs reports whether a leader sees members that stay and could take over, how far all of them have got, and whether
// one of them has all of the state and is reading it in.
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

// heldElsewhere reports whether a member that is there, and stays, has all commands that this one has. What others send
// to a leader that leaves they have themselves when they hear that it is done, so it does not matter if they lag behind
// that.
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

// noteAbsent remembers a member that is removed because it fell silent: it may come back for the state. What a member
// finds in the log while it catches up is of the past.
func (v *leaving) noteAbsent(row *member.Row) {
	if !v.r.online() || row.Peer == v.cfg.Self || v.bondedWith(row.Peer) || v.departing(row) || v.provenDead(row) != "" {
		return
	}
	if v.absent == nil {
		v.absent = make(map[id.PeerID]time.Duration)
	}
	v.absent[row.Peer] = v.now
}

// missed reports whether a member was removed for its silence a short while ago and has not been seen since.
func (v *leaving) missed() bool {
	maps.DeleteFunc(v.absent, func(who id.PeerID, at time.Duration) bool { return v.bondedWith(who) || v.now-at >= absentFor })
	return len(v.absent) > 0 && v.index > 0
}

// expecting reports whether a peer is there that has no history yet, and so is about to ask for this one.
func (v *leaving) expecting() bool {
	return len(v.bondedIf(func(p *peer) bool {
		return p.hello == nil || p.hello.HistoryID.IsZero() && !p.hello.Leaving
	})) > 0
}

// replaced reports whether handing over would gain nothing: this member does not lead, or no other voter is there that
// stays.
func (v *leaving) replaced() bool { return !v.isLeader() || !v.voterStays() }

// voterStays reports whether another voter is there that does not close.
func (v *leaving) voterStays() bool {
	return slices.ContainsFunc(v.table.All(), func(row *member.Row) bool {
		return row.Voter && row.ID != v.self && v.bondedWith(row.Peer) && !v.closing(row)
	})
}

// passesVote reports whether this member, which closes, waits until a spare has its vote. The leader sees to that, if
// its program knows of members that close.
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
			return v.voterStays() // a spare has a vote, and this member is to lose its own
		}
	}
	return slices.ContainsFunc(v.table.All(), v.spare)
}

// spare reports whether a member can take the vote of this one, which closes. That it has yet to join counts only once
// it has heard of that: what it said before may be long past.
func (v *leaving) spare(row *member.Row) bool {
	p := v.peers[row.Peer]
	if row.Voter || v.preference(row) == member.Observer || v.cfg.Durable && !row.Durable || p == nil || !p.up || p.hello == nil {
		return false
	}
	h := p.hello
	return h.Member == row.ID && !h.Leaving && h.Condition&(wire.Closing|wire.Stalled) == 0 && !(h.Joining && p.heard == v.r.hellos.version)
}

// handOver makes the best other voter the leader. If there is none a learner is made a voter first, which the plan does
// since it no longer counts this member. The library gives up by itself when the successor does not take over within an
// election timeout.
func (v *leaving) handOver() {
	best, _ := member.Successor(v.r.watching.states(0))
	if best == 0 {
		v.r.changes.due()
		return
	}
	v.rn.TransferLeader(best)
}

// departing reports whether a member wants to be taken out, or has stopped waiting for that. As long as it is there all
// the same, it counts.
func (v *leaving) departing(row *member.Row) bool {
	if row.ID == v.self {
		return v.goes()
	}
	p := v.peers[row.Peer]
	says := p != nil && p.hello != nil && p.hello.Member == row.ID && p.hello.Leaving
	return says || v.r.changes.quitting[row.ID] || v.leavers[row.ID]
}
