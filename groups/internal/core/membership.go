package core

import (
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// membership is a member's state in one history: the state derived from the log, and the member's position in that log.
// All components read it. It is reset when the member leaves the history; rn is then nil and the other fields are zero.
// Its methods do not depend on any component.
type membership struct {
	*env
	rn           *raftNode      // nil while the member is unjoined; set by startRaft
	ancestry     wire.Ancestry  // origin of the history
	ancestryCopy *wire.Ancestry // copy for the driver; nil before the first delivery

	// State derived from the log up to the delivered index. Only committed entries (see log.go) and installed snapshots
	// change it.
	mergeState genesis.MergeState // whether the history accepts commands, and which histories it absorbed
	policy     Policy             // current policy
	untyped    bool               // commands were applied before the log declared a type
	typedAt    uint64             // if untyped is set, raft index of the entry that declared a type
	table      *member.Table      // the members, and the last call of each session
	conf       *raftpb.ConfState  // raft's configuration; matches the members and voters of table
	userIndex  Index              // number of commands so far
	time       clock.Time         // time of the latest command; zero if none has a time

	// Raft indices. Between events, applied <= delivered <= commitIndex <= the last index of the log.
	applied      uint64 // last index that the driver reported with Applied
	delivered    uint64 // last index delivered to the driver; written by commit
	commitIndex  uint64 // raft's commit index; written by persist
	leaderCommit uint64 // highest commit index reported by a leader; may exceed the local log
	catchUpIndex uint64 // must be delivered to be online under the current leader; zero if unknown
	minApplied   uint64 // must be applied to be online after installing a snapshot
	commonIndex  uint64 // end of the prefix shared with the absorbing history; zero if unknown

	// Raft's soft state and term; written by updateSoftState.
	role          raft.StateType
	term          uint64
	lead          uint64 // member ID of the leader; zero if unknown
	leaderChanged bool   // the leader or term changed; cleared by hellos.announceLeader

	lastLeaderContact  time.Duration // time of the last message from the leader
	grownAt            time.Duration // time at which this member last learned of another durable member
	resumed            bool          // the member has restarted and has not had a leader since
	superseded         bool          // see merger.updateSuperseded
	outnumbered        bool          // see updateOutnumbered
	regrown            bool          // enough members have been present since the start of the history
	hadVoters          bool          // the history or an ancestor has had several voters at once; see noteVoters
	writeScans         []writeScan   // see merger.hasWritesAfter
	announcedEmpty     bool          // a peer may have a hello with the flag ProtectsNothing
	absorptionsChecked []wire.Gone   // the ended histories as of the last check; see merger.reportAbsorptions
	dissolution        *dissolution  // nil unless the history has merged into another

	// awaitsDurableSurvivor is set in a fork that lists no durable member yet, if such a member was connected at the time of the fork.
	awaitsDurableSurvivor bool

	deadMembers map[uint64]string // members that will never act again, with the proof
	departed    map[uint64]bool   // members that reported having left
	evicted     bool              // this member has just found its own removal in the log

	applyResponses []*raftpb.Message // responses for raft once the driver has applied their entries, oldest first
}

// inHistory reports whether this member is a part of a history. Otherwise it is unjoined, and has neither raft nor a table of members.
func (ms *membership) inHistory() bool { return ms.rn != nil }

// takesEntries reports whether this member is in a history that has not ended. After the end, a change of the members or a snapshot
// could take the state from a member that has yet to save it.
func (ms *membership) takesEntries() bool { return ms.inHistory() && ms.dissolution == nil }

func (ms *membership) isLeader() bool { return ms.inHistory() && ms.role == raft.StateLeader }

func (ms *membership) isVoter() bool {
	return ms.conf != nil && slices.Contains(ms.conf.Voters, ms.self)
}

// following reports whether another member is the leader. That leader knows the voters at least as well as this member,
// and steps down if it loses its quorum.
func (ms *membership) following() bool { return ms.lead != 0 && ms.lead != ms.self }

// joining reports whether this member has not reached its own addition in the log. That includes a voter that is
// replaying its log after a restart.
func (ms *membership) joining() bool { return ms.inHistory() && ms.table.Get(ms.self) == nil }

// replaying reports whether there are committed entries that have not been delivered, as after a restart. Until they
// are, the known voters may be outdated, so their death proves nothing.
func (ms *membership) replaying() bool { return ms.inHistory() && ms.delivered < ms.commitIndex }

// caughtUp reports whether the whole log is committed and applied.
func (ms *membership) caughtUp() bool {
	last, err := ms.log.LastIndex()
	// Raft does not know that entries are applied until it gets applyResponses. A restarted member cannot tell whether its log is
	// complete until it has had a leader.
	return err == nil && ms.delivered == last && ms.commitIndex == last && ms.applied == last && len(ms.applyResponses) == 0 && !ms.resumed
}

// suspended reports whether this member serves no calls or strong reads, even if the history has a leader.
func (ms *membership) suspended() bool { return ms.yielded() || ms.outnumbered || ms.awaitingMembers() }

// yielded reports whether another history has taken the place of this history.
func (ms *membership) yielded() bool { return ms.superseded || ms.dissolution != nil }

func (ms *membership) fenced() bool { return ms.inHistory() && ms.mergeState.Phase == genesis.Fenced }

// peerOf returns the node of a member. If the member is not in the table yet, it searches the peers' hellos.
func (ms *membership) peerOf(member uint64) (id.PeerID, bool) {
	if row := ms.table.Get(member); row != nil {
		return row.Peer, true
	}
	for peerID, p := range ms.peers {
		// A peer that is unjoined or in another history cannot act as a member of this history, even if its ID matches.
		if h := p.hello; h != nil && h.Member == member && h.HistoryID == ms.historyID {
			return peerID, true // member IDs are random, so only one peer matches
		}
	}
	return id.PeerID{}, false
}

// leaderPeer returns the leader's node, or zero if it is unknown.
func (ms *membership) leaderPeer() id.PeerID {
	if ms.lead == 0 {
		return id.PeerID{}
	}
	if ms.lead == ms.self {
		return ms.cfg.Self
	}
	p, _ := ms.peerOf(ms.lead)
	return p
}

// reachableLeader returns the leader's node if it is this node or a bonded peer.
func (ms *membership) reachableLeader() (id.PeerID, bool) {
	if !ms.inHistory() || ms.lead == 0 {
		return id.PeerID{}, false
	}
	peerID := ms.leaderPeer()
	if peerID == ms.cfg.Self {
		return peerID, true
	}
	if !ms.bondedWith(peerID) {
		return id.PeerID{}, false
	}
	return peerID, true
}

// leaderForCalls is like reachableLeader, but returns no leader while the history has yielded or is outnumbered, so that calls and reads wait.
func (ms *membership) leaderForCalls() (id.PeerID, bool) {
	if ms.yielded() || ms.outnumbered {
		return id.PeerID{}, false
	}
	return ms.reachableLeader()
}

// pathTo returns the current path to the leader's node.
func (ms *membership) pathTo(leader id.PeerID) calls.Path {
	at := calls.Path{Member: ms.self, Leader: ms.lead, Term: ms.term}
	if p := ms.peers[leader]; p != nil {
		at.Bond = p.bond
	}
	return at
}

// Each leader sends heartbeats at its own configured interval. A follower that expected a shorter interval would
// campaign repeatedly, so it always waits for at least two of the leader's intervals.

// leaderHeartbeat returns the longer of the leader's heartbeat interval and this member's.
func (ms *membership) leaderHeartbeat() time.Duration {
	if p := ms.peers[ms.leaderPeer()]; ms.lead != 0 && ms.lead != ms.self && p.introduced() {
		return max(ms.cfg.Heartbeat, p.hello.Heartbeat)
	}
	return ms.cfg.Heartbeat
}

// leaderTimeout returns the effective election timeout: ElectionTimeout, or two of the leader's heartbeat intervals if
// that is longer.
func (ms *membership) leaderTimeout() time.Duration {
	return max(ms.cfg.ElectionTimeout, 2*ms.leaderHeartbeat())
}

// lastCommitted returns the index and term of the last committed entry, or zeros if there is none.
func (ms *membership) lastCommitted() (index, term uint64) {
	if !ms.inHistory() {
		return 0, 0
	}
	term, err := ms.log.Term(ms.commitIndex)
	if err != nil {
		return 0, 0
	}
	return ms.commitIndex, term
}

// compactedIndex returns the raft index up to which the log has been compacted.
func (ms *membership) compactedIndex() uint64 {
	if !ms.inHistory() {
		return 0
	}
	first, err := ms.log.FirstIndex()
	if err != nil {
		return math.MaxUint64
	}
	return first - 1
}

// scanBatchBytes limits the entries that eachEntry reads from the log at once.
const scanBatchBytes = 4 << 20

// eachEntry calls visit for the entries from first to last that hold calls or a control entry. It stops at the first error.
func (ms *membership) eachEntry(first, last uint64, visit func(*raftpb.Entry) error) error {
	for at := first; at <= last; {
		entries, err := ms.log.Entries(at, last+1, scanBatchBytes)
		if err != nil {
			return err
		}
		for _, e := range entries {
			at = e.GetIndex() + 1
			if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
				continue
			}
			if err := visit(e); err != nil {
				return err
			}
		}
	}
	return nil
}

// logReport describes this member's log.
func (ms *membership) logReport(round uint64) *wire.LogReport {
	s := &wire.LogReport{HistoryID: ms.historyID, Round: round, Member: ms.self, Commands: ms.userIndex}
	if last, err := ms.log.LastIndex(); err == nil {
		s.Last = last
		s.Term, _ = ms.log.Term(last)
	}
	return s
}
