package groups

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Machine is a replicated state machine. Commands of type C modify it, queries of type Q read it, and both return a
// result of type R. Each member of a group has a replica, and all replicas apply the same commands in the same order.
//
// The group never calls Apply concurrently with Apply or Query. It may call Query concurrently with Query.
type Machine[C, Q, R any] interface {
	// Signature identifies the state machine and its behavior. It is part of the group id, so nodes with different
	// signatures are in different groups. Change the signature whenever Apply handles commands that may already be in a
	// log differently. [Predecessor] lets the new group start from the state of the old group.
	Signature() id.ID

	// Apply applies one committed command to the state. Its result is returned by Execute on the member that submitted
	// the command. Apply may retain cmd, which was decoded for this call.
	//
	// Apply must be deterministic: the result and the new state may depend only on the state, ctx and cmd, and not on
	// clocks, random numbers, other services or map iteration order. It may read and write local files that hold the
	// state, and must panic if that fails. If Apply panics, the group fails on this node; see [PanicError].
	Apply(ctx ApplyContext, cmd C) R

	// Query reads the state and must not modify it. Later calls of Apply must not modify the returned value. Query runs
	// in the goroutine that called [Group.Query], and a panic propagates to that caller.
	Query(q Q) R
}

// BatchApplier is an optional interface of a [Machine]. If the state machine implements it, the group calls ApplyBatch
// instead of Apply. ApplyBatch must have the same effect as calling Apply for each command in order.
type BatchApplier[C, R any] interface {
	// ApplyBatch applies cmds in order and stores the result of cmds[i] in results[i]. ctx.Index is the index of the
	// first command. The commands have consecutive indices and the same time. Batch boundaries differ between members,
	// so the effect must not depend on them. Both slices are reused after the call returns.
	ApplyBatch(ctx ApplyContext, cmds []C, results []R)
}

// StateFlusher is an optional interface of a [Machine] that commits several commands together, such as in one transaction of
// an embedded database. See docs/guide/database.md.
//
// The method may also be declared as FlushState() error. Such a state machine does not implement this interface, but the group
// treats it as a StateFlusher. The group does not call a method with any other signature, or one with a pointer receiver if
// newMachine returns a value. [Join] fails in these cases.
type StateFlusher interface {
	// FlushState ends a run of calls of Apply or ApplyBatch. The group calls it before any result, query or snapshot can see
	// the commands of the run, and never concurrently with Apply or Query. It is not called after Restore.
	//
	// A run has the commands that are waiting, up to 512 or one larger call of [Group.ExecuteMany] or [Group.FeedMany]. No
	// command waits for a run to fill. Runs differ between members, so the state must not depend on where they end.
	//
	// If FlushState fails, it must return an error or panic. The error counts as a panic; see [PanicError]. After a panic
	// anywhere in a run, the group fails on this node without a further call of FlushState, and the calls of the run fail with
	// [ErrOutcomeUnknown].
	FlushState()
}

// StateCloser is an optional interface of a [Machine] that holds resources, such as files and locks. A group can have
// several instances at a time, for example while it restores a snapshot. See docs/guide/database.md.
//
// The method may also be declared as CloseState() error. The rules for other declarations are the same as for [StateFlusher].
type StateCloser interface {
	// CloseState is called once for each instance that newMachine has returned, after its last method and query have
	// returned and its last [View] was released. That includes instances that have never applied a command, and those whose
	// Restore or Apply has failed. It can run concurrently with the methods of other instances. An error or a panic is logged.
	//
	// [Join] closes the instances that it does not use before it returns. Closing the last handle of a group waits for the other
	// calls, or fails with [ErrMachineBusy].
	CloseState()
}

// Historian is an optional interface of a [Machine] that needs to know which history its state belongs to. An [Index]
// is unique only within one history, so a state machine that exposes positions to clients needs both.
type Historian interface {
	// Continue notifies the state machine that its state belongs to the given history, named as in [Status]. from lists
	// at most [MaxLineage] ancestors of that history, nearest first. It does not include histories that were merged
	// into it.
	//
	// Continue is never called concurrently with Apply or Query. It is called before the first command, after Restore,
	// and when the group continues in a new history with the same state. Members call it at different indices, so it
	// must not change the output of Snapshot.
	Continue(history string, from []Ancestor)
}

// MaxLineage is the maximum number of ancestors that a history records. The oldest ancestors are dropped.
const MaxLineage = 64

var _ = [1]struct{}{}[MaxLineage-wire.MaxParents] // fails to compile if the two limits differ

// ApplyContext describes the position of a command in the group's history. It is the same on all members.
type ApplyContext struct {
	Index Index  // index of the command, starting at 1
	Term  uint64 // Raft term in which the command was appended to the log

	// Time is the group's time at which the leader appended the command to the log, in UTC with millisecond resolution.
	// It never decreases from one command to the next, and advances at the rate of real time across leader changes, so
	// it is suitable for leases and expiry; see [Group.Time]. All commands of one call have the same time. It is the
	// zero time for commands that were logged by a release without group time.
	Time time.Time

	// Group and Network are the ids of the group and of its network.
	Group   id.ID
	Network id.ID
}
