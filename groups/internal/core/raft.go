package core

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// Limits for the raft library.
const (
	raftMessageBytes   = 1 << 20
	raftInflight       = 64
	raftInflightBytes  = 16 << 20
	raftCommittedBytes = 4 << 20
	maxTermJump        = 1 << 32 // messages whose term is further ahead are dropped
	maxTerm            = 1 << 62 // so are messages above this term, so that terms never overflow
)

// raftNode wraps raft.RawNode and tracks whether it may have a Ready, which [Replica.drainRaft] then processes.
//
// It rejects all proposals and leadership transfers while a recovery round has paused the member. The member has reported its last
// entry to that round, and the fork may put another entry at the next index in the same term. Raft would take the two for the same
// entry, and the logs would differ forever.
type raftNode struct {
	*raft.RawNode
	rounds     *recoveryRounds
	mayBeReady bool // raft has received input since HasReady last returned false
}

// markDirty sets mayBeReady and returns the RawNode.
func (n *raftNode) markDirty() *raft.RawNode {
	n.mayBeReady = true
	return n.RawNode
}

// The following wrappers ignore errors. Input that raft rejects is dropped, like a message lost in the network.

func (n *raftNode) Step(m *raftpb.Message) { _ = n.markDirty().Step(m) }

func (n *raftNode) Campaign() { _ = n.markDirty().Campaign() }

func (n *raftNode) ForgetLeader() { _ = n.markDirty().ForgetLeader() }

func (n *raftNode) Tick() { n.markDirty().Tick() }

// SendHeartbeats makes a leader send heartbeats now. RawNode accepts the request only from a local sender.
func (n *raftNode) SendHeartbeats() {
	n.Step(&raftpb.Message{Type: new(raftpb.MsgBeat), From: new(raft.LocalAppendThread)})
}

func (n *raftNode) ReadIndex(context []byte) { n.markDirty().ReadIndex(context) }

func (n *raftNode) TransferLeader(to uint64) {
	if !n.rounds.paused() { // a paused member sends no raft messages, so the target would never be asked to campaign
		n.markDirty().TransferLeader(to)
	}
}

func (n *raftNode) ReportUnreachable(m uint64) { n.markDirty().ReportUnreachable(m) }

// SnapshotFailed makes raft retry the snapshot for member m after its next heartbeat response.
func (n *raftNode) SnapshotFailed(m uint64) { n.markDirty().ReportSnapshot(m, raft.SnapshotFailure) }

func (n *raftNode) ApplyConfChange(c raftpb.ConfChangeI) *raftpb.ConfState {
	return n.markDirty().ApplyConfChange(c)
}

// Propose appends an entry to the log. It returns false, with no effect, if the member is paused, too much data is
// uncommitted or a leadership transfer is in progress.
func (n *raftNode) Propose(data []byte) bool {
	return !n.rounds.paused() && n.accepted(n.RawNode.Propose(data))
}

func (n *raftNode) ProposeConfChange(c raftpb.ConfChangeI) bool {
	return !n.rounds.paused() && n.accepted(n.RawNode.ProposeConfChange(c))
}

func (n *raftNode) accepted(err error) bool {
	n.mayBeReady = n.mayBeReady || err == nil
	return err == nil
}

func (n *raftNode) idle() bool { return !n.mayBeReady }

// raftNeedsDrain reports whether raft may have a Ready that can be processed now. None can until a fork is durable, because raft
// considers the fork's whole log committed.
func (r *Replica) raftNeedsDrain() bool { return r.inHistory() && r.rn.mayBeReady && !r.muted }

// drainRaft processes Ready structs until there are none, or until the engine fails.
func (r *Replica) drainRaft() {
	for r.raftNeedsDrain() && r.fatal == nil {
		if !r.rn.HasReady() {
			r.rn.mayBeReady = false
			return
		}
		rd := r.rn.Ready()
		r.updateSoftState(&rd)
		for _, s := range rd.ReadStates {
			if r.isLeader() {
				r.reads.Confirmed(s.RequestCtx, s.Index, r.offset)
			}
		}
		for _, m := range rd.Messages {
			switch m.GetTo() {
			case raft.LocalAppendThread:
				r.persist(m)
			case raft.LocalApplyThread:
				r.commit(m)
			default:
				r.sendRaft(m)
			}
			// A write may have failed, or the member may have left the history to which the other messages belong.
			if r.fatal != nil || !r.inHistory() {
				return
			}
		}
		if r.evicted {
			r.rejoin()
		}
	}
}

// syncRaft calls drainRaft for a step that needs an up-to-date log. It returns false if the member has left its history
// or failed, and the step must then return. Code that drainRaft calls must not call syncRaft.
func (r *Replica) syncRaft() bool {
	r.drainRaft()
	return r.inHistory() && r.fatal == nil
}

// persist handles a MsgStorageAppend. It writes to the log and delivers the responses once the write is durable.
func (r *Replica) persist(m *raftpb.Message) {
	var b logstore.Batch
	if m.Term != nil {
		b.State = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	}
	if m.Snapshot != nil {
		var err error
		if b.Begin, err = r.fetcher.install(m.Snapshot); err != nil {
			r.abort(err)
			return
		}
	}
	b.Entries = m.Entries
	r.early.onAppend(m.Entries)
	r.disk.addGuard(&b)
	seq, ok := r.disk.submit(b)
	if !ok {
		return
	}
	if b.State != nil {
		r.commitIndex = b.State.GetCommit()
	}
	r.respond(r.disk.holdResponses(seq, r.sendPreVotes(m.Responses)))
}

// sendPreVotes delivers the responses to the pre-votes of a first election, and returns the other responses. A pre-vote promises
// nothing. If it waited for a slow disk, the pre-votes of several turns would succeed together, and the vote would split.
func (r *Replica) sendPreVotes(responses []*raftpb.Message) (others []*raftpb.Message) {
	firstElection := r.lead == 0 && r.election.vote.terms == 0 // no term has passed without a leader
	// A stalled disk could not store the vote that follows, so its pre-vote must not start an election.
	if !firstElection || r.disk.stalled() || r.cfg.Bugs.HastyElections {
		return responses
	}
	for i, m := range responses {
		if m.GetType() == raftpb.MsgPreVoteResp && !m.GetReject() {
			r.respond(responses[i : i+1])
		} else {
			others = append(others, m)
		}
	}
	return others
}

// respond delivers raft's storage responses, locally or to other members.
func (r *Replica) respond(responses []*raftpb.Message) {
	for _, m := range responses {
		r.early.onDurable(m)
		if m.GetTo() == r.self {
			r.rn.Step(m)
		} else {
			r.sendRaft(m)
		}
	}
}

// Applied implements Engine. Raft is notified once all entries of a MsgStorageApply have been applied.
func (r *Replica) Applied(now time.Duration, raftIndex uint64) {
	r.advance(now)
	if r.replay != nil && raftIndex != 0 {
		r.replay.restoring = false // the driver restores the snapshot before it applies anything
	}
	ofEarlierHistory := raftIndex <= r.offset // the driver may still be applying a history that this member has left
	if !r.inHistory() || r.fatal != nil || ofEarlierHistory {
		return
	}
	r.applied = max(r.applied, raftIndex-r.offset)
	r.guard(func() {
		for len(r.applyResponses) > 0 {
			m := r.applyResponses[0]
			if last := m.Entries[len(m.Entries)-1].GetIndex(); last > r.applied {
				return
			}
			r.applyResponses[0] = nil // the array would keep the entries in memory
			r.applyResponses = r.applyResponses[1:]
			r.rn.Step(m)
		}
	})
}

// sendRaft sends a raft message to its recipient.
func (r *Replica) sendRaft(m *raftpb.Message) {
	switch {
	case !wire.IsPeerMessage(m.GetType()):
		return
	case isAnswered(m): // the driver has already responded to this heartbeat, or the leader never sent it
		return
	case r.rounds.paused(): // an acknowledgment or a vote could commit entries that the fork will lack
		return
	case m.GetType() == raftpb.MsgPreVote && (r.election.suppressCampaign() || r.leases.promised()):
		// Raft campaigns on its own timer. Dropping its pre-votes stops a member that should not lead, or that has promised the
		// holder of a lease not to elect another leader.
		return
	}
	to, ok := r.peerOf(m.GetTo())
	if !ok {
		return
	}
	p := r.peers[to]
	if !p.isUp() {
		r.rn.ReportUnreachable(m.GetTo())
		if m.GetType() == raftpb.MsgSnap {
			r.rn.SnapshotFailed(m.GetTo())
		}
		return
	}
	// Three filters save messages: heartbeats for read rounds, repeated acknowledgments, and commits that the peer already knows of.
	if r.confirmer.intercept(m) || p.lastAck.repeats(m, r.historyID, r.commitIndex) || r.early.omits(p, m) {
		return
	}
	if m.GetType() == raftpb.MsgHeartbeat && len(m.Context) == 0 { // a read round may omit members
		r.election.sinceHeartbeat = heartbeatTimer{}
	}
	if m.GetType() == raftpb.MsgTimeoutNow {
		r.leases.held.transferring = !r.cfg.Bugs.KeepLease
	}
	r.trimProbe(m)
	if !r.coalesce(to, m) {
		r.send(to, r.withTime(m))
	}
}

// updateSoftState handles a change of role, term or leader.
func (r *Replica) updateSoftState(rd *raft.Ready) {
	role := r.role
	term := r.term
	lead := r.lead
	if rd.SoftState != nil {
		role, lead = rd.RaftState, rd.Lead
	}
	if rd.HardState != nil {
		term = rd.GetTerm()
	}
	if role == r.role && term == r.term && lead == r.lead {
		return
	}
	wasLeader := r.role == raft.StateLeader && term == r.term
	if lead != r.lead && r.lead != 0 {
		r.election.onTermEnded(r.now - r.leaderChangedAt)
	}
	if lead != r.lead {
		r.leaderChangedAt = r.now
	}
	reelected := term != r.term && lead != 0 // the same member may lead the new term
	if lead != r.lead || reelected {
		r.leaderChanged = true
	}
	wasLeader = wasLeader && role == raft.StateLeader
	if !wasLeader && r.role == raft.StateLeader {
		r.stepDown()
	}
	// A candidate that campaigns again changes only its term.
	campaigned := role == raft.StateCandidate && (r.role != role || r.term != term)
	newTerm := term != r.term
	if newTerm {
		r.early.reset()
		r.reads.DropRound()
	}
	r.role = role
	r.term = term
	r.lead = lead
	if lead != 0 {
		r.election.schedule, r.election.vote = campaignSchedule{}, voteWait{}
	} else if newTerm {
		r.election.vote = voteWait{terms: r.election.vote.terms + 1, since: r.now}
	}
	// A candidate schedules another campaign in case of a split vote. A member that is waiting for its turn postpones that turn in a
	// new term, so that it does not disrupt the election in progress.
	if campaigned || (newTerm && !r.election.schedule.idle()) {
		r.election.scheduleCampaigns(0, 2)
	}
	if role == raft.StateLeader && !wasLeader {
		r.becomeLeader()
	}
	r.statusChanged()
}

// raftLogger adapts a RaftLogger, which may be nil, to raft.Logger.
type raftLogger struct{ to RaftLogger }

func (l raftLogger) Debug(v ...any) { l.Debugf("%s", fmt.Sprint(v...)) }

func (l raftLogger) Debugf(f string, v ...any) {
	if l.to != nil {
		l.to.Debugf(f, v...)
	}
}

func (l raftLogger) Info(v ...any) { l.Infof("%s", fmt.Sprint(v...)) }

func (l raftLogger) Infof(f string, v ...any) {
	if l.to != nil {
		l.to.Infof(f, v...)
	}
}

func (l raftLogger) Warning(v ...any) { l.Warningf("%s", fmt.Sprint(v...)) }

func (l raftLogger) Warningf(f string, v ...any) {
	if l.to != nil {
		l.to.Warningf(f, v...)
	}
}

func (l raftLogger) Error(v ...any) { l.Errorf("%s", fmt.Sprint(v...)) }

func (l raftLogger) Errorf(f string, v ...any) {
	if l.to != nil {
		l.to.Errorf(f, v...)
	}
}

// Raft calls the following methods when an invariant is broken. Replica.guard recovers from the panic.
func (l raftLogger) Fatal(v ...any) { panic(fmt.Sprint(v...)) }

func (l raftLogger) Fatalf(f string, v ...any) { panic(fmt.Sprintf(f, v...)) }

func (l raftLogger) Panic(v ...any) { panic(fmt.Sprint(v...)) }

func (l raftLogger) Panicf(f string, v ...any) { panic(fmt.Sprintf(f, v...)) }
