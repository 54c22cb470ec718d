package core

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// Role is the raft role of this member.
type Role uint8

const (
	RoleUnjoined Role = iota // not part of any history
	RoleLearner
	RoleFollower
	RoleCandidate
	RoleLeader
)

var roleTexts = [...]string{"joining", "learner", "follower", "candidate", "leader"}

// String returns the name of the role.
func (r Role) String() string {
	if int(r) < len(roleTexts) {
		return roleTexts[r]
	}
	return fmt.Sprintf("role %d", uint8(r))
}

// Member is a row of the committed member table.
type Member struct {
	ID            MemberID
	Peer          id.PeerID
	Preference    Preference
	Voter         bool
	Durable       bool          // has a durable log
	Reachable     bool          // from this member's point of view
	LastSeen      time.Duration // time of the last contact; zero if there was none
	Stalled       time.Duration // time since which it has been connected but its disk stalled, or zero
	Lagging       bool          // it is connected, and stays behind the other voters
	DiskFull      bool          // it is connected, and its store is below its reserve
	MemoryFull    bool          // it is connected, and its memory is full
	SnapshotsFail bool          // it is connected, and its snapshots keep failing
	Zone          string        // as last announced; empty if it has none or is unknown
}

// Status describes the engine at one point in time.
type Status struct {
	Term      uint64
	HistoryID HistoryID
	Member    MemberID
	// Leader is the current leader, or zero if it is unknown.
	Leader id.PeerID
	// Committed and RaftIndex are the user index and the raft index of the last entry delivered to the driver.
	Committed Index
	RaftIndex uint64
	Members   []Member // sorted by peer ID
	Voters    int
	// Reason explains why the group is offline on this member. It is empty if the group is online.
	Reason string
	// Code is the status code of Reason.
	Code status.Code
	// NextStep explains how the group will regain its quorum. It is empty while there is a quorum.
	NextStep string
	// Since is the time at which Online last changed.
	Since time.Duration
	// Fetch is the snapshot fetch in progress, or nil.
	Fetch *FetchStatus
	// LogFirst and LogLast are the raft indices of the first and last log entries. In an empty log, LogLast is less
	// than LogFirst.
	LogFirst uint64
	LogLast  uint64
	LogBytes int64
	// Behind is the number of entries that the leader is known to have committed and this member has not applied.
	Behind uint64
	// Notes describes merges and conflicts that involve the history. It is usually empty.
	Notes reason.List
	// Ancestry describes the origin of the history.
	Ancestry wire.Ancestry
	// Policy is the current policy, or the zero value if there is no history.
	Policy Policy
	// Absorbed lists the histories that were merged into this history.
	Absorbed []genesis.Absorption
	// Conflicts lists, by ID, the histories that conflict with this member's history or prevent it from joining one.
	Conflicts []Conflict
	// Missing lists the voters whose absence prevents a quorum, in this history or in the one this member wants to
	// join.
	Missing []Missing

	// ExtendedTimeout is the election timeout that this member uses because the leader's heartbeat interval is too long
	// for its own ElectionTimeout. It is zero if no extension is needed.
	ExtendedTimeout time.Duration

	// DiskStalled is the time since which pending writes have gone unconfirmed. It is zero unless the disk is stalled.
	DiskStalled time.Duration
	// QuorumSync is the time in which a quorum makes a write durable, rounded down by up to a half. It is zero on fast disks.
	QuorumSync time.Duration

	// The small fields are adjacent, as in Config.

	Role Role
	// Online reports whether there is a leader and this member has caught up with the commit index that the leader had
	// at first contact.
	Online bool
	// BootstrapBlocked reports that an obstacle is preventing this member from bootstrapping the group.
	BootstrapBlocked bool
	// LogCompacted reports whether the start of the history has been removed from the log.
	LogCompacted bool
	// Fenced reports that no member accepts commands anymore, so the state is final.
	Fenced bool
	// UsesLead reports that this member has seen a call of Lead on any member.
	UsesLead bool
	// Lag is the reason why this member stays behind its peers although it is online.
	Lag LagCause
	// VoteDeadline is the time until which this member waits for a vote, or zero; see AwaitsVote.
	VoteDeadline time.Duration
	// QuorumFull reports that a voter's disk or memory is full, and that the reachable voters with free space are not a quorum.
	QuorumFull bool
}
