package collections

import (
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/routing"
	"github.com/mosaik-go/mosaik/groups"
)

// ErrQueueFull reports that a [Bounded] queue has no room for a new entry. [PriorityQueue.Push] fails with it only if no
// entry can be evicted, and [PriorityQueue.Enqueue] whenever the queue is full. Both also fail with it while the dead letters
// exceed the bound; see [JobPolicy].MaxFailed. Such an error also matches [ErrNotApplied].
var ErrQueueFull = fault.ErrQueueFull

// ErrDeadLetter reports that a unique job was not enqueued, because a dead letter has its key. The error names the key, and also
// matches [ErrNotApplied]. [PriorityQueue.Retry] runs the dead letter again, and [PriorityQueue.Remove] frees its key.
var ErrDeadLetter = fault.ErrDeadLetter

// Reasons why a client cannot use a collection. The error of a call that was not sent also matches [ErrNotApplied].
var (
	// ErrNoMember reports that no node of the network has the collection open, or that none of those nodes is reachable.
	// Such an error also matches groups.ErrOffline.
	ErrNoMember = routing.ErrNoMember

	// ErrAccessDenied reports that the client and the members do not accept each other's secret or tickets, or that the
	// members have opened the name with another secret or other validators.
	ErrAccessDenied = routing.ErrAccessDenied
)

// ErrListingAborted reports that a client's loop over a list or a queue cannot continue without missing or repeating elements.
// A list was cleared or had more than 16,384 insertions and removals since the previous page, the member has started from a
// later snapshot, or a merge or a restore has replaced the writes that the loop has seen. Start the loop again, or read a snapshot
// with Changes or Export.
var ErrListingAborted = fault.ErrListingAborted

// ErrSuperseded reports that a running job was replaced or removed. It wraps [ErrLost]. No job with
// the same key starts during its lease, which Extend still extends. The worker should stop and then settle the job in any
// way, so that a replacement starts immediately.
var ErrSuperseded = fault.ErrSuperseded

// Permanent marks the error of a job's handler as permanent: the job becomes a dead letter without further attempts.
// The result wraps err, and may itself be wrapped. Permanent returns nil if err is nil.
func Permanent(err error) error {
	return jobqueue.Permanent(err)
}

// Snooze returns an error with which a handler postpones its job. The job is ready again after the delay, and the
// current attempt does not count. The error may be wrapped.
func Snooze(delay time.Duration) error { return jobqueue.Snooze(delay) }

// ErrWritesLost reports that the collection was restored from a backup that lacks writes which this handle has made and the
// collection has acknowledged. The handle returns it once per restore, instead of sending a write. That error also wraps
// [ErrNotApplied], or [ErrOutcomeUnknown] if the write was in flight before the restore. Later writes succeed.
// The program should send the lost writes again, for example by continuing after
// LastSequence.
var ErrWritesLost = fault.ErrWritesLost

// ErrDiskFull reports that a write that adds data was rejected, because the disk of the member that received it or the disks
// of too many voters are full. Such an error also matches [ErrNotApplied]. Reads, deletes, locks, cursors and the handling of
// existing jobs continue, and all writes are accepted again as soon as there is space. A client returns the error only after
// it has tried other members.
var ErrDiskFull = groups.ErrDiskFull

// ErrMemoryFull is like [ErrDiskFull] for members that hold as much data as their memory limits allow; see mosaik.WithMemoryLimit.
var ErrMemoryFull = groups.ErrMemoryFull
