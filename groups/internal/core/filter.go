package core

import (
	"encoding/binary"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// gate is what a message of the raft library has to pass. The library trusts its peers and panics on messages that
// cannot be; what is refused here is what it would not survive. A refused message is as one that was lost.
type gate struct {
	part
	conflict conflict // with the leader's log
}

// onRaft checks a message of the library and hands it over. The library trusts its peers and panics on messages that
// cannot be; what is refused here is what it would not survive.
func (g *gate) onRaft(from id.PeerID, m *wire.Raft) {
	msg := m.Msg
	if msg.GetTo() != g.self || g.r.rounds.paused() {
		return
	}
	sender := msg.GetFrom()
	if row := g.table.Get(sender); row != nil {
		if row.Peer != from || sender == g.self {
			return // a peer speaks for another member
		}
	} else {
		if g.table.WasRemoved(sender) {
			g.r.changes.sayRemoved(from, sender)
			return
		}
		// This member may not have come to the entry that takes the sender in. It is believed what it says of itself.
		if h := g.peers[from].hello; h == nil || h.HistoryID != g.historyID || h.Member != sender || !validMember(sender) {
			return
		}
	}
	if msg.GetTerm() > g.term+termJumpMost || msg.GetTerm() == 0 || msg.GetTerm() > termMost {
		return
	}
	if sender == g.lead {
		g.heardLead = g.now
	}
	g.r.electing.hearLeader(msg)
	g.hearTime(m)
	g.r.electing.lostLeader(msg)
	if !g.acceptable(msg) || g.r.leases.forbidden(msg) {
		return
	}
	if t := msg.GetType(); (t == raftpb.MsgApp || t == raftpb.MsgHeartbeat) && msg.GetTerm() >= g.term {
		g.noteCommit(msg)
	}
	g.r.confirming.heard(msg)
	g.rn.Step(msg)
}

// acceptable reports whether the library can take the message.
func (g *gate) acceptable(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp:
		if g.contradicted(m) {
			return false
		}
		return g.entriesOK(m)
	case raftpb.MsgSnap:
		return len(m.Entries) == 0 && g.r.fetching.onSnapshot(m)
	case raftpb.MsgHeartbeat:
		if len(m.Entries) > 0 || !contextOK(m.Context) {
			return false
		}
		if g.target == 0 && isDirect(m) {
			return false // it does not name what is committed, so noteCommit would take this member to be up to date
		}
		if g.holds(m.GetCommit()) {
			return true
		}
		g.noteLoss(m)
		return false
	case raftpb.MsgHeartbeatResp:
		// The context acknowledges a number of read rounds; there were no more than were started.
		return len(m.Entries) == 0 && contextOK(m.Context) && contextValue(m.Context) <= g.r.reads.Rounds
	case raftpb.MsgAppResp:
		if m.GetReject() && (m.GetRejectHint() < firstIndex || m.GetRejectHint() > m.GetIndex()) {
			return false // all logs agree on where they begin
		}
		return len(m.Entries) == 0 && g.holds(m.GetIndex())
	case raftpb.MsgTimeoutNow:
		return len(m.Entries) == 0 && !g.r.disk.stalled()
	default:
		return len(m.Entries) == 0
	}
}

// holds reports whether the log reaches the index.
func (g *gate) holds(index uint64) bool {
	last, err := g.log.LastIndex()
	if index > last && g.rn.stirred {
		if !g.r.upToDate() { // what came just before may not be in the log yet
			return false
		}
		last, err = g.log.LastIndex()
	}
	return err == nil && index <= last
}

// noteCommit remembers what the leader had committed when this member first heard of it: once that is applied here, the
// member is online. A heartbeat does not say that, since it names no more than the member is known to have. But the
// answer to it makes the leader send what is missing, so if the next heartbeat comes without anything before it,
// nothing was.
func (g *gate) noteCommit(m *raftpb.Message) {
	g.told = max(g.told, m.GetCommit())
	known := m.GetFrom() == g.lead && m.GetTerm() == g.term
	switch {
	case known && g.target != 0:
		return
	case !known && m.GetType() == raftpb.MsgHeartbeat:
		g.target = 0
		return
	}
	g.target = max(m.GetCommit(), firstIndex)
	if g.floor == 0 {
		g.floor = g.target
	}
}

// noteLoss ends a durable member whose leader says that it had acknowledged more than its log holds:
// the end of what was synced is gone. Nothing that such a member says of itself can be counted on, and the leader would
// wait forever for it to hold what it had acknowledged.
func (g *gate) noteLoss(m *raftpb.Message) {
	last, err := g.log.LastIndex()
	if err != nil || g.rn == nil || g.fatal != nil || !g.cfg.Durable || m.GetTerm() < g.term {
		return
	}
	g.abort(fmt.Errorf("core: this member had acknowledged entries up to %d, and its log ends at %d: %w", m.GetCommit(), last, logstore.ErrCorrupt))
}

// entriesOK reports whether an append is well-formed.
func (g *gate) entriesOK(m *raftpb.Message) bool {
	prev := m.GetLogTerm()
	if prev > m.GetTerm() {
		return false
	}
	for i, e := range m.Entries {
		if e.GetTerm() < prev || e.GetTerm() > m.GetTerm() || e.GetIndex() != m.GetIndex()+1+uint64(i) || !entryOK(e) {
			return false
		}
		prev = e.GetTerm()
	}
	return true
}

// entryOK reports whether an entry can be read. One that cannot would end every member that applies it, so it must not
// come to be committed.
func entryOK(e *raftpb.Entry) bool {
	switch e.GetType() {
	case raftpb.EntryNormal:
		if isControl(e.Data) {
			return controlOK(e.Data)
		}
		return calls.EachItem(e.Data, func(uint64, int) {}, func(uint64, int, []byte) {}) == nil
	case raftpb.EntryConfChangeV2:
		_, err := changeOf(e)
		return err == nil
	default:
		return false
	}
}

// contradicted reports whether a leader's log differs from this one in an entry that is committed here. That cannot
// come about in one history, unless a log was lost or replaced by an old copy. The library would wait for ever.
func (g *gate) contradicted(m *raftpb.Message) bool {
	if m.GetTerm() < g.term || m.GetTerm() == g.term && m.GetFrom() != g.lead {
		return false
	}
	differs := func(index, term uint64) bool {
		if index > g.commits || term == 0 {
			return false
		}
		have, err := g.log.Term(index)
		return err == nil && have != 0 && have != term
	}
	at := uint64(0)
	if differs(m.GetIndex(), m.GetLogTerm()) {
		at = m.GetIndex()
	}
	for _, e := range m.Entries {
		if at == 0 && differs(e.GetIndex(), e.GetTerm()) {
			at = e.GetIndex()
		}
	}
	if at != g.conflict.index {
		g.statusChanged()
	}
	g.conflict = conflict{at, g.now}
	return at != 0
}

// conflict is an entry that is committed here and another one in the leader's log. The zero value is none.
type conflict struct {
	index uint64
	seen  time.Duration // the leader repeats its append with each heartbeat
}

// contradicts reports whether the leader's log is another one than this.
func (g *gate) contradicts() bool {
	return g.conflict.index != 0 && g.now-g.conflict.seen < 2*silentBeats*g.leaderBeat()
}

// A heartbeat's context is the library's count of read rounds.
func contextOK(c []byte) bool { return len(c) == 0 || len(c) == 8 }

func contextValue(c []byte) uint64 {
	if len(c) == 0 {
		return 0
	}
	return binary.LittleEndian.Uint64(c)
}
