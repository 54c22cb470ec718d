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
	minApplied   uint64 // must be applied to be online after entering the history or installing a snapshot
	commonIndex  uint64 // end of the prefix shared with the absorbing history; zero if unknown

	// Raft's soft state and term; written by updateSoftState.
	role          raft.StateType
	term          uint64
	lead          uint64 // member ID of the leader; zero if unknown
	leaderChanged bool   // the leader or term changed; cleared by hellos.announceLeader

	lastLeaderContact time.Duration // time of the last message from the leader
	resumed           bool          // the member has restarted and has not had a leader since

	deadMembers map[uint64]string // members that will never act again, with the proof
	departed    map[uint64]bool   // members that reported having left
	evicted     bool              // this member has just found its own removal in the log

	applyResponses []*raftpb.Message // responses for raft once the driver has applied their entries, oldest first
}

func (r *membership) isLeader() bool { return r.rn != nil && r.role == raft.StateLeader }

func (r *membership) isVoter() bool { return r.conf != nil && slices.Contains(r.conf.Voters, r.self) }

// following reports whether another member is the leader. That leader knows the voters at least as well as this member,
// and steps down if it loses its quorum.
func (r *membership) following() bool { return r.lead != 0 && r.lead != r.self }

// joining reports whether this member has not reached its own addition in the log. That includes a voter that is
// replaying its log after a restart.
func (r *membership) joining() bool { return r.rn != nil && r.table.Get(r.self) == nil }

// replaying reports whether there are committed entries that have not been delivered, as after a restart. Until they
// are, the known voters may be outdated, so their death proves nothing.
func (r *membership) replaying() bool { return r.rn != nil && r.delivered < r.commitIndex }

// caughtUp reports whether the whole log is committed and applied.
func (r *membership) caughtUp() bool {
	last, err := r.log.LastIndex()
	return err == nil && r.delivered == last && r.commitIndex == last && r.applied == last && len(r.applyResponses) == 0 && !r.resumed
}

func (r *membership) fenced() bool { return r.rn != nil && r.mergeState.Phase == genesis.Fenced }

// peerOf returns the node of a member. If the member is not in the table yet, it searches the peers' hellos.
func (r *membership) peerOf(member uint64) (id.PeerID, bool) {
	if row := r.table.Get(member); row != nil {
		return row.Peer, true
	}
	for peerID, p := range r.peers {
		if h := p.hello; h != nil && h.Member == member && h.HistoryID == r.historyID {
			return peerID, true // member IDs are random, so only one peer matches
		}
	}
	return id.PeerID{}, false
}

// leaderPeer returns the leader's node, or zero if it is unknown.
func (r *membership) leaderPeer() id.PeerID {
	if r.lead == 0 {
		return id.PeerID{}
	}
	if r.lead == r.self {
		return r.cfg.Self
	}
	p, _ := r.peerOf(r.lead)
	return p
}

// reachableLeader returns the leader's node if it is this node or a bonded peer.
func (r *membership) reachableLeader() (id.PeerID, bool) {
	if r.rn == nil || r.lead == 0 {
		return id.PeerID{}, false
	}
	peerID := r.leaderPeer()
	if peerID == r.cfg.Self {
		return peerID, true
	}
	if !r.bondedWith(peerID) {
		return id.PeerID{}, false
	}
	return peerID, true
}

// pathTo returns the current path to the leader's node.
func (r *membership) pathTo(leader id.PeerID) calls.Path {
	at := calls.Path{Member: r.self, Leader: r.lead, Term: r.term}
	if p := r.peers[leader]; p != nil {
		at.Bond = p.bond
	}
	return at
}

// Each leader sends heartbeats at its own configured interval. A follower that expected a shorter interval would
// campaign repeatedly, so it always waits for at least two of the leader's intervals.

// leaderHeartbeat returns the longer of the leader's heartbeat interval and this member's.
func (r *membership) leaderHeartbeat() time.Duration {
	if p := r.peers[r.leaderPeer()]; r.lead != 0 && r.lead != r.self && p != nil && p.hello != nil {
		return max(r.cfg.Heartbeat, p.hello.Heartbeat)
	}
	return r.cfg.Heartbeat
}

// leaderTimeout returns the effective election timeout: ElectionTimeout, or two of the leader's heartbeat intervals if
// that is longer.
func (r *membership) leaderTimeout() time.Duration {
	return max(r.cfg.ElectionTimeout, 2*r.leaderHeartbeat())
}

// lastCommitted returns the index and term of the last committed entry, or zeros if there is none.
func (r *membership) lastCommitted() (index, term uint64) {
	if r.rn == nil {
		return 0, 0
	}
	term, err := r.log.Term(r.commitIndex)
	if err != nil {
		return 0, 0
	}
	return r.commitIndex, term
}

// compactedIndex returns the raft index up to which the log has been compacted.
func (r *membership) compactedIndex() uint64 {
	if r.rn == nil {
		return 0
	}
	first, err := r.log.FirstIndex()
	if err != nil {
		return math.MaxUint64
	}
	return first - 1
}

// logReport describes this member's log.
func (r *membership) logReport(round uint64) *wire.LogReport {
	s := &wire.LogReport{HistoryID: r.historyID, Round: round, Member: r.self, Commands: r.userIndex}
	if last, err := r.log.LastIndex(); err == nil {
		s.Last = last
		s.Term, _ = r.log.Term(last)
	}
	return s
}
