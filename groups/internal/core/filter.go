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

// raftFilter validates messages before they reach raft. Raft trusts its peers and panics on impossible messages, so the
// filter drops those, as if the network had lost them.
type raftFilter struct {
	component
	mismatch logMismatch // last mismatch with the leader's log
}

// onRaft validates a raft message and passes it to raft.
func (g *raftFilter) onRaft(from id.PeerID, m *wire.Raft) {
	msg := m.Msg
	if msg.GetTo() != g.self || g.r.rounds.paused() {
		return
	}
	sender := msg.GetFrom()
	if row := g.table.Get(sender); row != nil {
		if row.Peer != from || sender == g.self {
			return // the peer is impersonating another member
		}
	} else {
		if g.table.WasRemoved(sender) {
			g.r.confChanger.sendRemoved(from, sender)
			return
		}
		// This member may not have reached the entry that adds the sender, so rely on the sender's hello.
		if h := g.peers[from].hello; h == nil || h.HistoryID != g.historyID || h.Member != sender || !validMember(sender) {
			return
		}
	}
	if msg.GetTerm() > g.term+maxTermJump || msg.GetTerm() == 0 || msg.GetTerm() > maxTerm {
		return
	}
	if sender == g.lead {
		g.lastLeaderContact = g.now
	}
	g.r.election.onLeaderMessage(msg)
	g.observeTime(m)
	g.r.election.onVoteRequest(msg)
	if !g.acceptable(msg) || g.r.leases.forbidden(msg) {
		return
	}
	if t := msg.GetType(); (t == raftpb.MsgApp || t == raftpb.MsgHeartbeat) && msg.GetTerm() >= g.term {
		g.observeCommit(msg)
	}
	g.r.confirmer.recordResponse(msg)
	g.rn.Step(msg)
}

// acceptable reports whether m is safe to pass to raft.
func (g *raftFilter) acceptable(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp:
		if g.checkMismatch(m) {
			return false
		}
		return g.entriesOK(m)
	case raftpb.MsgSnap:
		return len(m.Entries) == 0 && g.r.fetcher.onSnapshot(m)
	case raftpb.MsgHeartbeat:
		if len(m.Entries) > 0 || !contextOK(m.Context) {
			return false
		}
		if g.catchUpIndex == 0 && isDirect(m) {
			return false // it has no commit index, so observeCommit would consider this member caught up
		}
		if g.hasIndex(m.GetCommit()) {
			return true
		}
		g.abortOnLostEntries(m)
		return false
	case raftpb.MsgHeartbeatResp:
		// The context is the number of a read round, which must have been started.
		return len(m.Entries) == 0 && contextOK(m.Context) && contextValue(m.Context) <= g.r.reads.Rounds
	case raftpb.MsgAppResp:
		if m.GetReject() && (m.GetRejectHint() < firstIndex || m.GetRejectHint() > m.GetIndex()) {
			return false // all logs match at the first index
		}
		return len(m.Entries) == 0 && g.hasIndex(m.GetIndex())
	case raftpb.MsgTimeoutNow:
		return len(m.Entries) == 0 && !g.r.disk.stalled()
	default:
		return len(m.Entries) == 0
	}
}

// hasIndex reports whether the log reaches index.
func (g *raftFilter) hasIndex(index uint64) bool {
	last, err := g.log.LastIndex()
	if index > last && g.rn.mayBeReady {
		if !g.r.syncRaft() { // entries that just arrived may not be in the log yet
			return false
		}
		last, err = g.log.LastIndex()
	}
	return err == nil && index <= last
}

// observeCommit records the leader's commit index at first contact. The member is online once it has applied that
// index. A heartbeat is not enough, because its commit index is capped at the follower's match index. However, the
// response to a heartbeat makes the leader send any missing entries, so if a second heartbeat arrives with no append in
// between, nothing was missing.
func (g *raftFilter) observeCommit(m *raftpb.Message) {
	g.leaderCommit = max(g.leaderCommit, m.GetCommit())
	known := m.GetFrom() == g.lead && m.GetTerm() == g.term
	switch {
	case known && g.catchUpIndex != 0:
		return
	case !known && m.GetType() == raftpb.MsgHeartbeat:
		g.catchUpIndex = 0
		return
	}
	g.catchUpIndex = max(m.GetCommit(), firstIndex)
	if g.minApplied == 0 {
		g.minApplied = g.catchUpIndex
	}
}

// abortOnLostEntries stops a durable member if the leader's heartbeat shows that it acknowledged more entries than its
// log holds. Synced data has been lost, so the member cannot be trusted, and the leader would wait for it forever.
func (g *raftFilter) abortOnLostEntries(m *raftpb.Message) {
	last, err := g.log.LastIndex()
	if err != nil || g.rn == nil || g.fatal != nil || !g.cfg.Durable || m.GetTerm() < g.term {
		return
	}
	g.abort(fmt.Errorf("core: this member acknowledged entries up to %d, but its log ends at %d: %w", m.GetCommit(), last, logstore.ErrCorrupt))
}

// entriesOK reports whether an append is well-formed.
func (g *raftFilter) entriesOK(m *raftpb.Message) bool {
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

// entryOK reports whether an entry can be decoded. A malformed entry would stop every member that applies it, so it
// must never be committed.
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

// checkMismatch reports whether the leader's log differs from the local log in a committed entry, and records the
// result. Within one history that happens only if a log was lost or replaced with an old copy. Raft would retry
// forever.
func (g *raftFilter) checkMismatch(m *raftpb.Message) bool {
	if m.GetTerm() < g.term || m.GetTerm() == g.term && m.GetFrom() != g.lead {
		return false
	}
	differs := func(index, term uint64) bool {
		if index > g.commitIndex || term == 0 {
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
	if at != g.mismatch.index {
		g.statusChanged()
	}
	g.mismatch = logMismatch{at, g.now}
	return at != 0
}

// logMismatch is a locally committed entry that differs in the leader's log. The zero value means no mismatch.
type logMismatch struct {
	index uint64
	seen  time.Duration // when it was last detected; the leader repeats its append after each heartbeat
}

// hasMismatch reports whether a mismatch with the leader's log was detected recently.
func (g *raftFilter) hasMismatch() bool {
	return g.mismatch.index != 0 && g.now-g.mismatch.seen < 2*maxMissedHeartbeats*g.leaderHeartbeat()
}

// contextOK reports whether c is a valid heartbeat context: empty, or the 8-byte number of a read round.
func contextOK(c []byte) bool { return len(c) == 0 || len(c) == 8 }

func contextValue(c []byte) uint64 {
	if len(c) == 0 {
		return 0
	}
	return binary.LittleEndian.Uint64(c)
}
