package core

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// readPause is how long a strong read suspends the announcements that only save messages, because reads must wait for announced
// entries. The engine sees one read per fullRoundInterval even if the driver serves the others.
const readPause = 2 * fullRoundInterval

// earlyCommit lets a voter commit the entries that it and the leader have stored, if the two are a quorum. Its state belongs to one
// term. docs/decisions/0048-early-commit.md has the proof.
//
// Example: b leads a and c, and all have disks and Config.EarlyCommit.
//
//	a -> b     Forward     a call
//	b -> a, c  MsgApp      entry 7; all three start to sync it
//	b -> a, c  Stored 7    b's sync is complete
//	a -> b     MsgAppResp  a's sync is complete, so a commits the entry and completes the call
//	b          commits the entry, and omits the appends that would report that
//
// If Stored is lost, the next append or heartbeat carries the commit index.
type earlyCommit struct {
	component
	leaderStored uint64 // the leader's durable index, as far as this member knows
	acknowledged uint64 // on a follower, the index up to which its log is durable and matches the leader's

	// The following fields are used on the leader.
	barrier       uint64        // index of the last entry without calls, such as a configuration change
	lastForwarded uint64        // no later entry has calls of other members
	hasForwarded  bool          // raft has accepted such calls, but has not written them to the log
	pausedUntil   time.Duration // see readPause
	recipients    [2]recipient  // the other voters
}

// recipient records what the leader has sent on the bond to a voter.
type recipient struct {
	member    uint64
	bond      uint64
	announced uint64
	commit    uint64 // commit index of the latest append, even if that was omitted
}

// reset starts a new term.
func (e *earlyCommit) reset() { *e = earlyCommit{component: e.component} }

// onForwarded records that the leader has proposed calls of another member.
func (e *earlyCommit) onForwarded() { e.hasForwarded = true }

// onRead records that the leader handles a strong read.
func (e *earlyCommit) onRead() { e.pausedUntil = e.now + readPause }

// onAppend inspects the entries that this member writes to its log.
func (e *earlyCommit) onAppend(entries []*raftpb.Entry) {
	if !e.isLeader() || len(entries) == 0 {
		return
	}
	for _, entry := range entries {
		if !hasCalls(entry) && !e.cfg.Bugs.AnnounceChanges {
			e.barrier = entry.GetIndex()
		}
	}
	last := entries[len(entries)-1].GetIndex()
	if e.hasForwarded {
		e.lastForwarded, e.hasForwarded = last, false
	}
	if e.cfg.Bugs.AnnounceUnsynced {
		e.leaderStored = last
	}
}

func hasCalls(e *raftpb.Entry) bool {
	if e.GetType() != raftpb.EntryNormal || isControl(e.Data) {
		return false
	}
	_, runs := calls.SplitStamp(e.Data)
	return len(runs) > 0
}

// onDurable inspects a response that raft has held back until the log was durable.
func (e *earlyCommit) onDurable(m *raftpb.Message) {
	acknowledges := m.GetType() == raftpb.MsgAppResp && !m.GetReject()
	switch {
	case !acknowledges:
	case m.GetTerm() != e.term || m.GetTo() != e.lead: // the current leader may have replaced the entries of an earlier one
	case e.isLeader():
		e.leaderStored = max(e.leaderStored, m.GetIndex())
	default:
		e.acknowledged = max(e.acknowledged, m.GetIndex())
	}
}

// ahead reports whether a follower may have committed more than this leader.
func (e *earlyCommit) ahead() bool { return e.r.reads.Announced > e.commitIndex }

// announce sends the leader's durable index to the voters. It runs after raft has queued its messages.
func (e *earlyCommit) announce() {
	if !e.isLeader() || e.leaderStored <= e.commitIndex || !e.mayAnnounce() {
		return
	}
	slot := 0
	for _, voter := range e.conf.Voters {
		if voter == e.self {
			continue
		}
		if row := e.table.Get(voter); e.r.confirmer.formsQuorumWith(voter) && e.wanted(row) {
			e.announceTo(row, &e.recipients[slot])
		}
		slot++
	}
}

// mayAnnounce reports whether the group is in a state that the proof covers, and all connected voters have sent a hello.
func (e *earlyCommit) mayAnnounce() bool {
	// Two members are a quorum of at most three voters. An undelivered entry without calls may change the voters or freeze the history.
	if len(e.conf.Voters) > len(e.recipients)+1 || e.delivered < e.barrier {
		return false
	}
	// A recovery or a merge may replace this history, and the proof does not cover that.
	// takesPartInReads is false during a recovery, and the merger is not idle while another history is known.
	if !e.r.takesPartInReads() || !e.r.merger.idle() {
		return false
	}
	for _, voter := range e.conf.Voters {
		if p := e.peers[e.table.Get(voter).Peer]; p.isUp() && !p.introduced() {
			return false
		}
	}
	return true
}

// wanted reports whether a voter should get an announcement now. Unless both sides have Config.EarlyCommit, it must neither
// complete a call before the leader's commit, nor cost a message, nor delay reads.
func (e *earlyCommit) wanted(voter *member.Row) bool {
	if e.bothHaveOption(voter) {
		return true
	}
	inMemory := !e.cfg.Durable && !voter.Durable // on disk, the announcement follows the sync and needs a separate message
	completesCall := e.lastForwarded > e.commitIndex
	delaysReads := e.cfg.LeaseClock != nil || e.now < e.pausedUntil // reads must wait until the announced entries are committed
	return inMemory && !completesCall && !delaysReads
}

func (e *earlyCommit) bothHaveOption(voter *member.Row) bool {
	return e.cfg.EarlyCommit && e.peers[voter.Peer].announces(wire.WantsEarlyCommit)
}

func (e *earlyCommit) announceTo(voter *member.Row, to *recipient) {
	if to.member != voter.ID || to.bond != e.peers[voter.Peer].bond {
		*to = recipient{member: voter.ID, bond: e.peers[voter.Peer].bond, commit: e.commitIndex}
	}
	last := e.lastQueued(voter.Peer)
	hasAppend := last != nil && last.Msg.GetType() == raftpb.MsgApp
	switch {
	// An unsent append carries the announcement at no cost. The announcement is valid only for this term and this member of the node.
	case hasAppend && last.Msg.GetTerm() == e.term && last.Msg.GetTo() == voter.ID:
		last.Stored = e.leaderStored
	case e.bothHaveOption(voter) && to.announced < e.leaderStored:
		e.send(voter.Peer, &wire.Stored{HistoryID: e.historyID, Member: voter.ID, Term: e.term, Index: e.leaderStored})
	default:
		return
	}
	to.announced = e.leaderStored
	if !e.cfg.Bugs.ReadAtCommit {
		e.r.reads.Announced = e.leaderStored
	}
}

// omits reports whether m is an append that only reports a commit that the peer works out itself. Raft also uses empty appends to
// recover from a loss, so one that repeats the commit index or goes to a peer that is behind is sent.
func (e *earlyCommit) omits(p *peer, m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp {
		return false
	}
	for i := range e.recipients {
		if to := &e.recipients[i]; to.member == m.GetTo() && to.bond == p.bond {
			isNew := m.GetCommit() > to.commit
			to.commit = m.GetCommit()
			return isNew && len(m.Entries) == 0 && to.commit <= min(to.announced, m.GetIndex())
		}
	}
	return false
}

// onStored handles an announcement in a message of its own.
func (e *earlyCommit) onStored(from id.PeerID, m *wire.Stored) {
	running := e.r.syncRaft() // the term may have started since the last Flush
	fromLeader := running && e.following() && from == e.leaderPeer()
	// An earlier member on this node had another log, and the entries of an earlier term may have been replaced.
	if fromLeader && m.Member == e.self && m.Term == e.term {
		e.leaderStored = max(e.leaderStored, m.Index)
	}
}

// onRaft handles the announcement in an append, before raft sees the append.
func (e *earlyCommit) onRaft(m *wire.Raft) {
	if m.Msg.GetTerm() == e.term && !e.isLeader() {
		e.leaderStored = max(e.leaderStored, m.Stored)
	}
	// A log in memory has nothing to wait for. Raft checks the term, and limits the commit index to the entries that match.
	if (!e.cfg.Durable || e.cfg.Bugs.CommitUnsynced) && m.Stored > m.Msg.GetCommit() {
		m.Msg.Commit = &m.Stored
	}
}

// commit commits the entries that this follower and the leader have stored. Raft accepts a commit index only in a message of the leader,
// which restarts its election timer, so a follower whose leader is silent waits.
func (e *earlyCommit) commit() {
	index := min(e.leaderStored, e.acknowledged)
	if index <= e.commitIndex || !e.following() {
		return
	}
	recovering := e.r.rounds.paused() || e.muted // a recovery relies on the state that this member has reported
	if recovering || e.r.election.silence() > e.leaderHeartbeat() {
		return
	}
	e.rn.Step(&raftpb.Message{
		Type: new(raftpb.MsgHeartbeat), From: new(e.lead), To: new(e.self), Term: new(e.term), Commit: new(index), Context: answeredContext,
	})
}
