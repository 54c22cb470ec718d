package core

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// This file omits the raft messages that carry no information. Raft tolerates the loss of any message, so that cannot
// affect safety.

// appendAck is an acknowledgment of an append, with the sender's commit index at the time.
type appendAck struct {
	history             wire.HistoryID
	term, index, commit uint64
}

// repeats records m if it is an acknowledgment, and reports whether it can be omitted. A leader announces a new commit
// index with an empty append, to which raft responds with its previous acknowledgment. With a single caller, these responses
// are a quarter of all messages.
//
// If the previous acknowledgment was lost, the leader sends another append after its next heartbeat. That one is
// acknowledged, unless the commit index has advanced again.
func (a *appendAck) repeats(m *raftpb.Message, history wire.HistoryID, commit uint64) bool {
	if m.GetType() != raftpb.MsgAppResp {
		return false
	}
	last := *a
	if m.GetReject() {
		*a = appendAck{}
		return false
	}
	*a = appendAck{history, m.GetTerm(), m.GetIndex(), commit}
	sameAck := last.history == a.history && last.term == a.term && last.index == a.index
	return sameAck && last.commit < commit // without a new commit, the leader is asking for a lost acknowledgment
}

// maxProbeBytes limits the entries in an append to a member whose log the leader does not know.
const maxProbeBytes = 4 << 10

// trimProbe removes the entries from a large probe. Raft repeats a probe after each heartbeat until it has a response,
// so a slow link would carry them many times. Raft sends them once the member has accepted the empty probe.
func (ms *membership) trimProbe(m *raftpb.Message) {
	size := 0
	for _, e := range m.Entries {
		size += len(e.Data)
	}
	if size <= maxProbeBytes {
		return
	}
	ms.rn.WithProgress(func(member uint64, _ raft.ProgressType, p tracker.Progress) {
		if member == m.GetTo() && p.State == tracker.StateProbe {
			m.Entries = nil
		}
	})
}

// coalesce replaces the last queued message to a peer with m if m supersedes it, and reports whether it did. Under
// load, a leader advances the commit index and appends the next entry in the same Flush, and a follower receives both
// together, so one message in each direction is enough.
func (ms *membership) coalesce(to id.PeerID, m *raftpb.Message) bool {
	typ := m.GetType()
	if typ != raftpb.MsgApp && typ != raftpb.MsgAppResp {
		return false
	}
	last := ms.lastQueued(to)
	if last == nil || !supersedes(m, last.Msg) {
		return false
	}
	*last = *ms.withTime(m)
	return true
}

// lastQueued returns the last queued message to a peer if it is a raft message of this history, and otherwise nil.
func (ms *membership) lastQueued(to id.PeerID) *wire.Raft {
	for i := len(ms.out.Send) - 1; i >= 0; i-- {
		if e := &ms.out.Send[i]; e.To == to {
			if last, ok := e.Message.(*wire.Raft); ok && last.HistoryID == ms.historyID {
				return last
			}
			break
		}
	}
	return nil
}

// supersedes reports whether m makes an earlier message redundant. That holds for an empty append that only carried a
// commit index, and for an acknowledgment of the same or a lower index.
func supersedes(m, earlier *raftpb.Message) bool {
	// Messages to the same node can involve different member IDs after a rejoin, and indices of different terms are not comparable.
	if earlier.GetType() != m.GetType() || earlier.GetTo() != m.GetTo() || earlier.GetFrom() != m.GetFrom() ||
		earlier.GetTerm() != m.GetTerm() {
		return false
	}
	if m.GetType() == raftpb.MsgApp {
		// The receiver accepts or rejects both appends alike only if they follow the same entry.
		samePosition := earlier.GetIndex() == m.GetIndex() && earlier.GetLogTerm() == m.GetLogTerm()
		return len(earlier.Entries) == 0 && samePosition && earlier.GetCommit() <= m.GetCommit()
	}
	// Only acknowledgments are cumulative. The leader needs each rejection to find where the logs match.
	return !earlier.GetReject() && !m.GetReject() && earlier.GetIndex() <= m.GetIndex()
}
