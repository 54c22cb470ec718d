package core

import (
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Config holds the parameters of a Replica. Durations refer to the clock that the driver passes to each method.
type Config struct {
	Group id.ID
	Name  string // of the group, for status messages
	Self  id.PeerID
	// BootNonce is a random number that is unique to each Replica. A Replica that resumes from a durable log replaces
	// it with the nonce stored there.
	BootNonce uint64
	// Seed seeds the engine's random number generator.
	Seed uint64

	// PeerName formats a peer for status messages. If nil, the short form of the peer ID is used.
	PeerName func(id.PeerID) string

	// Target completes the commands in status messages. It may be nil.
	Target Target

	// BootstrapPeers, if not nil, returns the bootstrap peers of the node. A new member that sees conflicting histories
	// joins the history of those peers.
	BootstrapPeers func() []id.PeerID

	// LocalMembers, if not nil, returns the other nodes on this host whose processes exist and that may be members of the
	// group. The result must be more recent than since and than the exits passed to ProcessExited. It must not block;
	// it returns ErrLocalMembersPending until it has such a result.
	LocalMembers func(since time.Duration) ([]LocalNode, error)

	// MayMerge, if not nil, must return true before this member, as the leader, starts to merge its history with
	// another one. It is called repeatedly while there is another history, and must not block.
	MayMerge func() bool

	// Deleted, if not nil, reports whether the data of a history has been deleted on purpose. It must not block.
	Deleted func(wire.HistoryID) bool

	// Provisional, if not nil, reports whether this member announces the condition wire.Provisional. It must not block.
	Provisional func() bool

	// Zone is the node's failure domain, or empty if it has none.
	Zone string

	// RTT, if not nil, returns the latest round-trip time to a peer, or zero if it is unknown. Waits for a response
	// allow for it. On a fast link, it lets a follower give up on a silent leader before ElectionTimeout.
	RTT func(id.PeerID) time.Duration

	// Transferring, if not nil, reports whether messages to or from a peer are advancing, but are delayed by their size.
	Transferring func(id.PeerID) bool

	// Syncs measures the writes to the log. Groups on one disk share it. If it is nil, the engine uses its own.
	Syncs *SyncMeter

	// Tick is the interval between calls to Engine.Tick.
	Tick time.Duration
	// Heartbeat is the interval between the leader's heartbeats. It must be at least Tick.
	Heartbeat time.Duration
	// ElectionTimeout is how long a follower waits for the leader before it campaigns. It must be at least twice
	// Heartbeat.
	ElectionTimeout time.Duration
	// BootstrapDelay is how long a new member looks for an existing history before it bootstraps the group.
	BootstrapDelay time.Duration
	// VolatileRemoval is how long a member without a durable log may be unreachable before the leader removes it.
	VolatileRemoval time.Duration
	// DurableRemoval is the same limit for a member with a durable log. One of three voters stays until a spare has caught up.
	DurableRemoval time.Duration
	// Patience is how long a call waits for a leader before it fails.
	Patience time.Duration
	// MaxInflight limits the number of uncommitted entries. Further calls wait in the leader's queue.
	MaxInflight int
	// MaxEntryBytes limits the entry into which the leader batches calls. MaxCallBytes limits one call, if it is higher.
	MaxEntryBytes, MaxCallBytes int32
	// MaxPendingCalls and MaxPendingBytes limit this member's calls in flight.
	MaxPendingCalls int
	MaxPendingBytes int
	// MaxUncommitted limits the uncommitted part of the leader's log, in bytes.
	MaxUncommitted uint64
	// MaxQueueBytes limits the calls in the leader's queue, and must exceed MaxPendingBytes. Zero means 64 MiB.
	MaxQueueBytes int
	// MaxInflightBytes limits the entries that one follower has not acknowledged. It must be at least 1 MiB. Zero means 16 MiB.
	MaxInflightBytes uint64
	// Saved lists the snapshots that a previous run left in the store.
	Saved []SavedSnapshot
	// Seen is the last Output.Seen of a previous run.
	Seen []SeenStore
	// Backup describes the backup that an operator has restored into the store. It is nil if there is none, or if its header is unreadable.
	Backup *Backup

	// SnapshotDue reports whether the state machine asks for a snapshot on the durable members, however short the log is.
	// The leader polls it, so it must be cheap. It may be nil.
	SnapshotDue func() bool
	// Formats, if not nil, enables the format guard of a durable log; see formatguard.go.
	Formats Formats
	// SnapshotBytes, if not nil, returns the size of the largest local snapshot. A persistent log may then grow to that
	// size even if MaxLogBytes is lower, so that the cost of snapshots stays proportional to the commands.
	SnapshotBytes func() int64
	// MaxReplayBytes, if not nil, returns the size of the log above which a new member with SkipsLog gets a snapshot instead;
	// see shortcut.go. It must be cheap.
	MaxReplayBytes func() int64
	// ReplayBatchBytes lowers the size of the entries that an offline member reads for one batch. Zero means no change.
	ReplayBatchBytes uint64

	// ChunkBytes is the chunk size of the snapshots that this member requests as the leader.
	ChunkBytes int
	// KeepEntries is the number of recent entries that compaction keeps even if no reachable member needs them.
	KeepEntries int
	// MaxLogEntries and MaxLogBytes are the limits beyond which the log is compacted even if members still need its
	// entries.
	MaxLogEntries int
	MaxLogBytes   int64

	// LeaseClock, if not nil, enables lease reads while this member is the leader; see [Lease]. The clock must keep
	// running while the host is suspended. LeaseError must then be positive. It is the maximum drift between the clocks
	// of two members over the duration of a lease.
	LeaseClock func() time.Duration
	LeaseError time.Duration

	// EarlyCommit extends the announcements between a leader and a voter that both have it to forwarded calls and to disks; see earlyCommit.
	EarlyCommit bool

	// ClockSynchronized, if not nil, reports whether NTP or a similar service keeps the wall clock right.
	ClockSynchronized func() bool

	Log RaftLogger

	// The following fields form the initial policy if this member bootstraps the history. Otherwise the policy in the
	// log applies.
	Expect            int // number of members that a bootstrap expects; at least 1
	MaxVoters         int
	Merge             MergePolicy
	AvailabilityFirst time.Duration // how long to wait after quorum loss before recovering; zero means forever

	// IDPolicy holds the settings that were part of the group ID if the log was written in format 1 (see resume.go).
	// Otherwise it is the zero value.
	IDPolicy Policy

	// Type describes this member's command type in the form that Covers accepts. If it is empty, payloads are untyped.
	// Covers returns an error unless the reader type can represent every command of the writer type. It must return the
	// same result on all members. See types.go.
	Type   string
	Covers func(reader, writer string) error

	// Rewrite, if not nil, re-encodes a payload for another list of types. It returns nil if those types cannot
	// represent the commands. It must not modify payload.
	Rewrite func(payload []byte, commands int, from, to wire.Types) []byte

	// Resolve implements MergeResolve. It must be deterministic and must not fail.
	Resolve func(items []Item) []Resolved

	Bugs InjectedBugs

	// The small fields are adjacent, because each idle group holds two copies of this struct.

	// OwnNumber is the number of members that the program or the node has set, or zero; see outnumbered.go.
	OwnNumber int32
	// Exists reports that the driver knows of a history with durable members, so that this member must not bootstrap another.
	// A durable member remembers that across restarts; see known.go.
	Exists bool
	// Created reports that the driver knows the group to be new, so that its first bootstrap waits for no seed.
	Created bool
	// Standby makes a Reluctant member campaign and bootstrap without the additional delay. It still transfers leadership
	// to a Normal member.
	Standby bool
	// BootstrapAlone lets this member bootstrap the group despite a known history, and any [Obstacle] that concerns a peer.
	BootstrapAlone bool
	// SpansHosts reports that the node may have peers on other hosts.
	SpansHosts bool
	// NamesMergePolicy reports that the program has chosen a merge policy, even if it is the zero value.
	NamesMergePolicy bool
	// NeedsRollCall is set if the member may have peers on other hosts, but has no number of members. The driver then reports an
	// [Obstacle] until each listed host either lacks the group or has a bond. The engine waits for every bonded peer, without a timeout.
	NeedsRollCall bool
	// FixedElectionTimeout makes a follower wait for ElectionTimeout even on a fast link.
	FixedElectionTimeout bool
	// Durable reports whether the log survives a restart of the process.
	Durable bool
	// VoteInMemory lets this member vote without a durable log even if other members have one.
	VoteInMemory bool
	// HasSeed reports whether the driver has an initial state for a new history. See Output.Seed.
	HasSeed bool
	// Restored reports that the initial state is a backup that an operator has restored into this member's store, and so has
	// declared the earlier members lost. See restored.go.
	Restored bool
	// Snapshots reports whether the state machine supports snapshots. If it does not, the log is never compacted.
	Snapshots bool
	// TrialRestore keeps the log until the driver has restored a snapshot. See snapshot_trial.go.
	TrialRestore bool
	// SavesCopies reports that the driver handles EventSaveCopy.
	SavesCopies bool
	// SavesTemporaryCopies reports that it also saves a copy if the merge drops nothing, and handles EventAbsorptionStored.
	SavesTemporaryCopies bool
	// Transient reports that the histories merge without an order, whatever the policy, even if that discards the state.
	Transient bool
	// CompareStates enables automatic comparisons of the members' states, if Snapshots is set. See comparer.
	CompareStates bool
	// Release identifies this release. Different hashes prove different states only if Release and Type are equal.
	Release uint8
	// SkipsLog is described at MaxReplayBytes.
	SkipsLog bool
	// TimeWasBehind reports that the previous run ended with a group time that was more than clock.MaxUnconfirmedJump
	// behind the wall clock. The latest commands may then be much younger than their times suggest.
	TimeWasBehind bool
	// MaxDowntimeMinutes replaces clock.MaxSingleVoterJump, unless it is zero.
	MaxDowntimeMinutes uint16
	Preference         Preference

	offline bool // set by OpenOffline; a removed member stays in its history
}

// Target fills in the arguments of a command for a status reason, like diagnose.Target.Command.
type Target func(template string) string

// Command calls t. If t is nil, the command keeps its placeholders.
func (t Target) Command(template string) string {
	if t == nil {
		return `"mosaik ` + template + `"`
	}
	return t(template)
}

// LocalNode is a node in a process on this host.
type LocalNode struct {
	Peer id.PeerID
	PID  int
}

// ErrLocalMembersPending reports that Config.LocalMembers has no recent result yet. The engine retries on its next tick.
var ErrLocalMembersPending = errors.New("core: the local members are not known yet")

// RaftLogger receives the log lines of the raft library.
type RaftLogger interface {
	Debugf(format string, v ...any)
	Infof(format string, v ...any)
	Warningf(format string, v ...any)
	Errorf(format string, v ...any)
}
