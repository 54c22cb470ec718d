package core

import (
	"encoding/binary"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// raftFilter validates messages before they reach raft. Raft trusts its peers and panics on impossible messages, so the
// filter drops those, as if the network had lost them.
type raftFilter struct {
	component
	mismatch logMismatch // last mismatch with the leader's log
}

// onRaft validates a raft message and passes it to raft.
func (f *raftFilter) onRaft(from id.PeerID, m *wire.Raft) {
	msg := m.Msg
	// A message for another ID is meant for an earlier member on this node. A recovery round relies on the log that a paused member
	// has reported, so that log must not change.
	if msg.GetTo() != f.self || f.r.rounds.paused() {
		return
	}
	sender := msg.GetFrom()
	if row := f.table.Get(sender); row != nil {
		if row.Peer != from || sender == f.self {
			return // the peer is impersonating another member
		}
	} else {
		if f.table.WasRemoved(sender) {
			f.r.confChanger.sendRemoved(from, sender)
			return
		}
		// This member may not have reached the entry that adds the sender, so rely on the sender's hello.
		if p := f.peers[from]; !p.announcesHistory(f.historyID) || p.hello.Member != sender || !validMember(sender) {
			return
		}
	}
	// Raft treats a message without a term as a local one. It adopts any higher term, so one message could exhaust the terms.
	if msg.GetTerm() > f.term+maxTermJump || msg.GetTerm() == 0 || msg.GetTerm() > maxTerm {
		return
	}
	if f.r.election.distrusts(from, msg) || (isElectionMessage(msg) && f.r.stores.suspects(f.peers[from])) {
		return
	}
	if sender == f.lead {
		f.lastLeaderContact = f.now
	}
	f.r.election.onLeaderMessage(msg)
	f.observeTime(m)
	f.r.election.onVoteRequest(msg)
	// Raft knows neither the promises for leases nor the turns of an election, so it would grant or count such a vote.
	if !f.acceptable(msg) || f.r.leases.forbidden(msg) || f.r.election.withholds(msg) {
		return
	}
	carriesCommit := msg.GetType() == raftpb.MsgApp || msg.GetType() == raftpb.MsgHeartbeat
	if carriesCommit && msg.GetTerm() >= f.term { // the commit index of a deposed leader may be outdated
		f.r.catchUp.onLeaderMessage(from, msg)
	}
	f.r.confirmer.recordResponse(msg)
	f.r.election.onVoteResponse(msg)
	f.r.confChanger.onAcknowledged(msg)
	f.r.early.onRaft(m)
	f.r.candidacy.onRaft(msg)
	f.rn.Step(msg)
	f.r.fetcher.repeatAck(msg)
}

// isElectionMessage reports whether m requests or grants a vote.
func isElectionMessage(m *raftpb.Message) bool {
	t := m.GetType()
	return t == raftpb.MsgPreVote || t == raftpb.MsgPreVoteResp || t == raftpb.MsgVote || t == raftpb.MsgVoteResp
}

// acceptable reports whether m is safe to pass to raft.
func (f *raftFilter) acceptable(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp:
		if f.checkMismatch(m) {
			return false
		}
		return f.entriesOK(m) && !f.r.fetcher.ignoresAppend(m)
	case raftpb.MsgSnap:
		return len(m.Entries) == 0 && f.r.fetcher.onSnapshot(m)
	case raftpb.MsgHeartbeat:
		if len(m.Entries) > 0 || !contextOK(m.Context) {
			return false
		}
		if f.catchUpIndex == 0 && isDirect(m) {
			return false // the leader should choose a voter whose driver can respond by itself
		}
		if f.hasIndex(m.GetCommit()) {
			return true
		}
		f.checkLostEntries(m)
		return false
	case raftpb.MsgHeartbeatResp:
		// Only appends carry entries. The context is the number of a read round, which must have been started.
		return len(m.Entries) == 0 && contextOK(m.Context) && contextValue(m.Context) <= f.r.reads.Rounds
	case raftpb.MsgAppResp:
		if m.GetReject() && (m.GetRejectHint() < firstIndex || m.GetRejectHint() > m.GetIndex()) {
			return false // all logs match at the first index, and a hint never exceeds the rejected index
		}
		if m.GetIndex() < firstIndex && m.GetTerm() <= f.term {
			// This response to a message of an earlier term only announces the current term. Raft would take it for the
			// acknowledgment of an empty log, and send the member nothing but a snapshot.
			return false
		}
		return len(m.Entries) == 0 && f.hasIndex(m.GetIndex())
	case raftpb.MsgTimeoutNow:
		return len(m.Entries) == 0 && !f.r.disk.stalled() // the campaign would depose the leader, and then wait for the disk
	default:
		return len(m.Entries) == 0
	}
}

// hasIndex reports whether the log reaches index.
func (f *raftFilter) hasIndex(index uint64) bool {
	last, err := f.log.LastIndex()
	if index > last && f.rn.mayBeReady {
		if !f.r.syncRaft() { // entries that just arrived may not be in the log yet
			return false
		}
		last, err = f.log.LastIndex()
	}
	return err == nil && index <= last
}

// checkLostEntries makes a durable member rejoin if the leader's heartbeat shows that it acknowledged more entries than its log
// holds. Synced data has been lost, so its vote cannot be trusted, and the leader would wait for it forever.
func (f *raftFilter) checkLostEntries(m *raftpb.Message) {
	_, err := f.log.LastIndex()
	// hasIndex also returns false if the log is unreadable, or if the member has left its history or failed while it ran raft.
	if err != nil || !f.inHistory() || f.fatal != nil {
		return
	}
	// Only a durable log can have lost synced entries, and a later leader may have truncated those that a deposed leader refers to.
	if !f.cfg.Durable || m.GetTerm() < f.term || !f.takesEntries() {
		return
	}
	f.r.stores.rejoinAsOldCopy(m.GetCommit())
}

// entriesOK reports whether an append is well-formed.
func (f *raftFilter) entriesOK(m *raftpb.Message) bool {
	prev := m.GetLogTerm()
	if prev > m.GetTerm() {
		return false
	}
	for i, e := range m.Entries {
		termInOrder := prev <= e.GetTerm() && e.GetTerm() <= m.GetTerm()
		consecutive := e.GetIndex() == m.GetIndex()+1+uint64(i)
		if !termInOrder || !consecutive || !entryOK(e) {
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
func (f *raftFilter) checkMismatch(m *raftpb.Message) bool {
	// Only the current or a later leader must have all committed entries. The log of a deposed leader may differ.
	if m.GetTerm() < f.term || (m.GetTerm() == f.term && m.GetFrom() != f.lead) {
		return false
	}
	differs := func(index, term uint64) bool {
		if index > f.commitIndex || term == 0 {
			return false
		}
		have, err := f.log.Term(index)
		return err == nil && have != 0 && have != term // the term of a compacted entry is unknown, which proves nothing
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
	if at != f.mismatch.index {
		f.statusChanged()
	}
	f.mismatch = logMismatch{at, f.now}
	return at != 0
}

// logMismatch is a locally committed entry that differs in the leader's log. The zero value means no mismatch.
type logMismatch struct {
	index uint64
	seen  time.Duration // when it was last detected; the leader repeats its append after each heartbeat
}

// hasMismatch reports whether a mismatch with the leader's log was detected recently.
func (f *raftFilter) hasMismatch() bool {
	return f.mismatch.index != 0 && f.now-f.mismatch.seen < 2*maxMissedHeartbeats*f.leaderHeartbeat()
}

// contextOK reports whether c is a valid heartbeat context: empty, or the 8-byte number of a read round.
func contextOK(c []byte) bool { return len(c) == 0 || len(c) == 8 }

func contextValue(c []byte) uint64 {
	if len(c) == 0 {
		return 0
	}
	return binary.LittleEndian.Uint64(c)
}
