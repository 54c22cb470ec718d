package collections

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// JobStats summarizes the jobs of a [PriorityQueue] in the local replica.
type JobStats struct {
	// Managed reports whether the queue is managed; see [PriorityQueue].
	Managed bool
	// Paused reports whether the queue is paused; see [PriorityQueue.SetPaused].
	Paused bool

	// Ready, Delayed, Taken and Failed count the jobs in each [JobState].
	Ready, Delayed, Taken, Failed int

	// OldestReady is how long the longest-waiting ready job has been ready, overstated by up to a second. It is zero if no
	// job is ready. A queue that is not managed measures it from the push, or from the snapshot that this node restored.
	OldestReady time.Duration

	// The following fields cover all workers since the queue became managed.

	// Completed is the number of completed jobs.
	Completed uint64
	// FailedAttempts is the number of attempts that ended with an error, a panic or an expired lease.
	FailedAttempts uint64
	// Dropped is the number of dead letters that were removed because of [JobPolicy].MaxFailed or its default.
	Dropped uint64
	// Results is the number of completed jobs that the queue keeps. ResultsDropped is the number that were removed before their
	// time because of [JobPolicy].MaxResultBytes.
	Results        int
	ResultsDropped uint64
	// LastError describes the latest failed attempt, and LastErrorAt is its time on the group's clock. Both are zero if no
	// attempt has failed.
	LastError   string
	LastErrorAt time.Time
}

// jobStatsOf summarizes a queue at a time in Unix nanoseconds.
func jobStatsOf(q *replica.Queue, now int64) JobStats {
	states, totals := q.States(now), q.Totals()
	s := JobStats{
		Managed: q.Managed(), Paused: q.Paused(),
		Ready: states[replica.JobReady], Delayed: states[replica.JobDelayed],
		Taken: states[replica.JobTaken], Failed: states[replica.JobFailed],
		Completed: totals.Completed, FailedAttempts: totals.FailedAttempts, Dropped: totals.Dropped,
		LastError: totals.LastError, LastErrorAt: timeOrZero(totals.LastErrorAt),
	}
	s.Results, s.ResultsDropped = q.Results()
	if since := q.OldestReady(now); since != 0 {
		s.OldestReady = time.Duration(max(now-since, 0))
	}
	return s
}

// droppedNote reports the dropped dead letters of a queue. It is empty if there are none.
func droppedNote(n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("the queue has dropped %d dead letters, because it had too many", n)
}

// droppedResultsNote reports the dropped results of a queue. It is empty if there are none.
func droppedResultsNote(n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("the queue has dropped %d results before their time, because they exceeded the policy's size limit", n)
}

// timeOrZero converts Unix nanoseconds to a time in UTC. It converts zero to the zero time.
func timeOrZero(nanos int64) time.Time {
	if nanos == 0 {
		return time.Time{}
	}
	return time.Unix(0, nanos).UTC()
}
