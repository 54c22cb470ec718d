package core

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// helloEvery is how often hellos are repeated to peers that have not heard the latest, and requests to join.
const helloEvery = 500 * time.Millisecond

// hellos is what peers tell each other: who they are, of which history they are part, and how far they know its log.
//
// Example: c leaves, which a and b should know.
//
//	c -> a, b  Hello 7    version 7 of what c says: it leaves
//	a -> c     Hello 4    a has heard 7
//	b -> c     Hello 2    so has b
//
// If the Hello to b is lost, b has not said that it heard 7, and c repeats it every half second. One that is overtaken
// by a later version is ignored.
type hellos struct {
	part
	version  uint64         // of this member's hello; grows with each change that others act on; never zero
	said     wire.Condition // in that version
	repeated time.Duration  // hellos were last repeated
}

// PeerUp implements Engine.
func (r *Replica) PeerUp(now time.Duration, who id.PeerID, commands string) {
	r.advance(now)
	p := r.peers[who]
	if p == nil {
		p = new(peer)
		r.peers[who] = p
	}
	r.bonds++
	*p = peer{up: true, bond: r.bonds, since: r.now, seen: r.now, commands: commands, condition: p.condition, wish: p.wish}
	r.membersChanged()
	if r.ended {
		return
	}
	r.hellos.tell(who, false)
	if r.rn == nil {
		return
	}
	r.recovering.returned(who)
	// What was under way to the member is lost, and it may be in a new life that has to hear what is committed: an
	// append tells it, a heartbeat does not.
	r.leading.probe(who)
	if r.isLeader() && r.fatal == nil {
		for _, row := range r.table.ByPeer(who) {
			r.rn.SnapshotFailed(row.ID) // it is sent one again, and continues what it fetches
		}
	}
}

// PeerDown implements Engine.
func (r *Replica) PeerDown(now time.Duration, who id.PeerID, closed bool) {
	r.advance(now)
	p := r.peers[who]
	if p == nil || !p.up {
		return
	}
	if p.hello != nil {
		r.bootstrap.lives[who] = p.hello.Nonce
	}
	*p = peer{seen: r.now, commands: p.commands, condition: p.condition, wish: p.wish}
	r.membersChanged()
	r.leading.probe(who)
	if closed && !r.ended && r.rn != nil && r.fatal == nil && r.lead != r.self && r.leaderPeer() == who {
		r.guard(r.electing.leaderGone)
	}
	if r.table == nil || !r.table.Has(who) {
		delete(r.peers, who)
	}
}

// Listed implements Engine.
func (r *Replica) SetListedPeers(now time.Duration, peers []id.PeerID) {
	r.advance(now)
	r.bootstrap.listed = append(r.bootstrap.listed[:0], peers...)
	maps.DeleteFunc(r.bootstrap.lives, func(who id.PeerID, _ uint64) bool { return !slices.Contains(r.bootstrap.listed, who) })
}

// announce says hello to all peers, since something changed that others act on.
func (h *hellos) announce() {
	h.version++
	h.said = h.condition()
	for _, who := range h.bonded() {
		h.tell(who, false)
	}
}

// tell tells a peer about this member, and which version of the peer's own hello came here. It asks for an answer
// if told to, or as long as the peer is not known to have heard.
func (h *hellos) tell(who id.PeerID, ask bool) {
	p := h.peers[who]
	m := &wire.Hello{
		Seq: h.version, Ask: ask || p.heard != h.version,
		HistoryID: h.historyID, Nonce: h.cfg.BootNonce, Member: h.self, Preference: uint8(h.cfg.Preference),
		Expect: h.r.bootstrap.wanted.Expect, Heartbeat: h.cfg.Heartbeat, Leaving: h.r.leaving.goes(), Joining: h.joining(), Leader: h.leaderPeer(), Commands: h.index, Forced: h.ancestry.Forced, Cut: h.cut(),
		Parents: h.ancestry.Parents, Frozen: h.mergeState.Phase == genesis.Frozen, Gone: h.gone,
		Condition: h.condition(),
	}
	h.r.conflicts.describeTo(m, p.hello)
	m.Committed, m.CommittedTerm = h.committed()
	if !h.historyID.IsZero() {
		m.Time = h.timeNow()
	}
	if h.outsider(p) {
		m.Types = h.policy.Types
	}
	if p.hello != nil {
		m.Heard = p.hello.Seq
	}
	h.r.forking.tellBeginning(who)
	h.send(who, m)
	h.r.recovering.tellShortfall(who)
}

// condition returns what this member tells the others of itself.
func (h *hellos) condition() wire.Condition {
	c := wire.Told
	if h.cfg.VoteInMemory {
		c |= wire.Votes
	}
	if h.r.leaving.closes() {
		c |= wire.Closing
	}
	if h.r.disk.stalled() {
		c |= wire.Stalled
	}
	return c
}

// tick repeats the hello to peers that may not have heard it, and asks those in other histories for news. Without a
// leader for long it asks all.
func (h *hellos) tick() {
	lost := h.rn != nil && h.lead == 0 && h.now-h.r.leadAt >= h.cfg.ElectionTimeout
	due := h.bondedIf(func(p *peer) bool { return lost || p.heard != h.version || h.outsider(p) })
	for _, who := range due {
		h.tell(who, lost || h.outsider(h.peers[who]))
	}
}

// tellOutsiders tells peers that may look for the leader, to join, who it is now, once that has changed.
func (h *hellos) tellOutsiders() {
	if !h.leaderChanged {
		return
	}
	if h.leaderChanged = false; h.lead == 0 {
		return
	}
	for _, who := range h.bondedIf(h.outsider) {
		h.tell(who, false)
	}
}

// onHello notes what a peer says of itself, and follows up on what that means to this member.
func (h *hellos) onHello(from id.PeerID, m *wire.Hello) {
	p := h.peers[from]
	if p.hello != nil && m.Seq < p.hello.Seq {
		return // an earlier one that was overtaken
	}
	p.hello, p.condition, p.wish = m, m.Condition, wish{m.Member, m.Preference}
	switch {
	case m.Condition&wire.Stalled == 0:
		p.stalled = 0
	case p.stalled == 0:
		p.stalled = max(h.now-stallLimit(&h.cfg), 1)
	}
	if m.Types != "" {
		p.types = m.Types
	}
	p.heard = max(p.heard, m.Heard)
	if !m.Leaving {
		h.r.changes.leave(m.Member, false)
	}
	h.r.membersChanged()
	if m.Ask {
		h.tell(from, false)
	}
	if h.r.onGone(from, m) {
		return
	}
	switch {
	case h.historyID.IsZero():
		if !m.HistoryID.IsZero() {
			h.r.bootstrap.heardOfHistory()
		}
	case m.HistoryID.IsZero():
		if slices.ContainsFunc(h.ancestry.Founders, func(f wire.Member) bool { return f.ID == m.Member && f.Peer == from }) {
			h.send(from, &wire.Founded{Value: h.ancestry}) // the first may have been lost
		}
	case m.HistoryID == h.historyID:
		if h.table.WasRemoved(m.Member) {
			h.r.changes.sayRemoved(from, m.Member)
		}
		h.learnCommitted(m)
		h.clock.Learn(h.clocks.Steady, m.Time, 0)
	case !m.HistoryID.IsZero():
		h.r.merging.met()
	}
}

// A member may hold a change of voters and not know that it is committed, as after a crash, see disk.go. Then it can
// be that no other member tells it: the voter that the change took out is gone, and without it there is no majority of
// those before, so no leader. But all others may know, even those that never vote. So each hello says how far its
// sender knows the log to be committed, and a member without a leader takes that over.
//
// What is committed stays so, whichever member says it. In one history no two logs differ up to an entry of the same
// index and term: a member that has that entry has all that was committed with it.

// learnCommitted takes over what a member of the same history knows to be committed, if this one holds it. A member
// that is paused by the recovery round of another one does not.
func (h *hellos) learnCommitted(m *wire.Hello) {
	index, term := m.Committed, m.CommittedTerm
	if h.rn == nil || h.lead != 0 || h.isLeader() || index <= h.commits {
		return
	}
	if have, err := h.log.Term(index); err != nil || have != term {
		return
	}
	if h.r.rounds.own != nil && !h.r.rounds.own.peek {
		h.r.rounds.abort("more is committed than this member knew")
	}
	if h.r.rounds.paused() {
		return
	}
	// An append without entries is how the library is told. It takes the sender for the leader, which it forgets before
	// another part sees it.
	self, now := h.self, h.rn.BasicStatus().GetTerm()
	h.rn.Step(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: &self, To: &self, Term: &now, Index: &index, LogTerm: &term, Commit: &index,
	})
	h.rn.ForgetLeader()
}
