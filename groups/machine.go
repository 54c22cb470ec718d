package groups

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Machine is a replicated state machine: commands of type C change it, queries of type Q read it, and both answer with
// an R. Each member of a group has its own copy; all copies go through the same commands in the same order.
//
// The group never calls Apply concurrently with Apply or Query; it may call Query concurrently with Query.
type Machine[C, Q, R any] interface {
	// Signature identifies the machine and everything that changes its behaviour. It becomes part of the group's id, so
	// members whose machines differ are in different groups. Change it when Apply does something else with commands that
	// may be in a log. The new group begins with the state of the earlier one if it is told to, see [Predecessor].
	Signature() id.ID

	// Apply changes the state by one committed command and returns what Execute answers on the member that proposed it.
	// It must be deterministic: the result and the new state may depend on nothing but the state, ctx and cmd. No clock,
	// no randomness, no I/O, no map iteration order. It must not panic; if it does, the group fails on this node, see
	// [PanicError]. cmd was decoded for this call: Apply may keep it.
	Apply(ctx ApplyContext, cmd C) R

	// Query reads the state. It must not change it. What it returns must not be changed by later Apply calls. It runs
	// in the goroutine of the caller of Group.Query, which a panic reaches.
	Query(q Q) R
}

// BatchApplier is an optional interface of a [Machine]: when a machine has it, the group calls ApplyBatch in place of
// Apply. It must have the same effect as calling Apply for each command in order.
type BatchApplier[C, R any] interface {
	// ApplyBatch applies cmds in order and stores the result of cmds[i] in results[i]. ctx.Index is the index of the
	// first command; the others follow without gaps, and have the same time. How commands are cut into batches differs
	// between members, so nothing may depend on it. Both slices are reused after the call.
	ApplyBatch(ctx ApplyContext, cmds []C, results []R)
}

// Historian is an optional interface of a [Machine]: it learns which history of the group its state is of. An [Index]
// names a command in one history only, so a machine that hands out positions needs both.
type Historian interface {
	// Continue says that the state is of a history, by the name that [Status] has. from is the histories that this one
	// continues, the nearest first and at most [MaxLineage]; what was merged into it is not among them. The group calls
	// Continue like Apply: before the first command, after Restore, and when the group continues in another history with
	// the same state. That is at other commands on other members, so Continue must not change what Snapshot writes.
	Continue(history string, from []Ancestor)
}

// MaxLineage is how many of the histories that it continues a history knows. The farthest are forgotten.
const MaxLineage = 64

// LineageMost equals [MaxLineage].
//
// Deprecated: Use [MaxLineage].
const LineageMost = MaxLineage

var _ = [1]struct{}{}[MaxLineage-wire.ParentsMost] // they are one number

// ApplyContext says where in the group's history a command stands. It is the same on all members.
type ApplyContext struct {
	Index Index  // of the command; the first of a group has index 1
	Term  uint64 // Raft term in which the command was put into the log

	// Time is the group's time when the leader put the command into the log, in milliseconds and UTC. It never goes
	// back from one command to the next, and passes like real time, whichever member leads: leases and expiry can count
	// on it, see [Group.Time]. The commands of one call have the same. It is the zero time for commands that are in the
	// log since before groups kept time.
	Time time.Time

	Group   id.ID
	Network id.ID
}
