package core

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Output is the work that the driver must do after a Flush, in this order: send the messages, apply the entries
// (resetting the state machine partway through if Reset is set), and respond to callers. The slices are reused two
// flushes later unless the driver sets them to nil.
type Output struct {
	Send  []Envelope
	Apply []Apply
	calls.Outcomes

	// Detached is the load of calls that were already reported in Acked or Failed but that the session must keep,
	// because later calls continue their sequence numbers. They count toward MaxPendingCalls and MaxPendingBytes until
	// they are in the log.
	Detached Load

	Clock clock.Clock // the group's clock

	Drop      []uint64     // marker IDs of the snapshots to delete
	Diverged  []Divergence // markers at which the local state differed from the agreed state
	Seed      *Marker      // if not nil, write the initial snapshot of a new history and call SeedWritten
	Fetch     *Fetch       // if not nil, replaces the fetch in progress; the zero Fetch only cancels it
	Events    []Event
	Responses []Response

	Comparisons []*wire.Comparison // results of comparisons of the members' states

	// Seen, if not nil, replaces the value for Config.Seen. The driver takes ownership, and stores it in the background.
	Seen []SeenStore

	// Status is the new status, or nil if it is unchanged. It is immutable.
	Status *Status
	// Replayed is set once after a restart, when the state machine has as much of its earlier state as the member can recover.
	Replayed bool
	// Left reports that the departure is complete: the other members confirmed it, or it timed out.
	Left bool
	// Reset reports that this member restarts as a new member. The driver applies the first ResetAfter elements of
	// Apply to the old state machine and the rest to a new one. Reads that are waiting for an index must be
	// resubmitted.
	Reset      bool
	ResetAfter int
	// Fatal is set once, when the engine stops because of a broken invariant or a log failure.
	Fatal error

	Abandoned bool
	// HandingOver reports that the departure is waiting for another member to receive the state or the vote.
	HandingOver bool
	// LeaveCanceled reports that CancelLeave canceled a RequestLeave.
	LeaveCanceled bool

	// Heartbeats replaces the value from the previous Flush. The driver must install it before it sends any message.
	Heartbeats HeartbeatState

	// Lease replaces the value from the previous Flush, under the same rule as Heartbeats.
	Lease Lease

	// FlushAt is the latest time at which the driver must call Flush again. Zero means no deadline.
	FlushAt time.Duration

	// Quiescence, if not nil, allows the driver to stop ticking the engine and to exchange pulses instead. The driver
	// must then call Wake before it passes any other event to the engine.
	Quiescence *Quiescence
}

// Envelope is a message for another member's engine. Messages to one peer must arrive in order or not at all.
type Envelope struct {
	To      id.PeerID
	Message wire.Message
}

// Apply is a batch of committed items for the state machine, in log order and without duplicates. After applying them,
// the driver calls Applied(RaftIndex). A batch may be empty, in which case only the raft index advances.
type Apply struct {
	Items     []Item
	RaftIndex uint64
	Term      uint64
	Ancestry  *wire.Ancestry // of the items' history; the same pointer for all batches of a history
	Install   *Install       // if not nil, replace the state machine; the batch has no items

	// ReleaseState frees the state. The batch has no items, and no items follow before an Install or a reset.
	ReleaseState bool

	Marker *Marker   // if not nil, take a snapshot after applying the items
	Hash   *HashTask // if not nil, hash the state after applying the items
}

// SavedSnapshot is a snapshot that a previous run of this member left in the store.
type SavedSnapshot struct {
	Marker uint64 // nonzero ID of the snapshot in this run
	State  *State // the engine's part of the snapshot
	Root   Root

	inheritedFrom wire.HistoryID // see snapshot.inheritedFrom
}

// Item holds the commands of one call in the log.
type Item struct {
	First   Index // user index of its first command
	Count   int
	Payload []byte
	Time    clock.Time // group time at which the leader proposed it; zero if the log has none
	Types   wire.Types // types needed to decode Payload
	Call    *Call      // the local call that this item completes, or nil
}
