package collections

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// Status is the state of a collection on this node.
type Status struct {
	Name       string
	Kind       string // "map", "set", "vec", "cell", "once", "queue", "lock", "keyedlock" or "log"
	Reader     bool   // whether the handle is read-only
	Online     bool   // whether the collection accepts writes
	Reason     string // why the collection is offline or this handle cannot use it; otherwise empty
	Version    Version
	Len        int
	Size       int64    // total size of the encoded keys, priorities and values, in bytes
	Quota      int64    // limit on Size (see [Quota]); zero means unlimited
	Keys       string   // key type; empty before the first writer, and for kinds without keys
	Priorities string   // priority type of a queue
	Values     []string // versions of the value type in the order of their first use, including those that combine the fields of several
	Bound      int      // capacity of a queue or a list; zero means unlimited
	Refused    string   // time (UTC) and reason of the latest rejected type declaration; usually empty
	Note       string   // an option that is not in effect, a limit that is close or exceeded, or values that this program skips; usually empty
	Jobs       JobStats // only for queues
	Log        LogInfo  // only for logs
	Group      groups.Status

	// Deduplicates is true once the collection has had a write by this release. No program needs to check it.
	Deduplicates bool
	// Sources is the number of sources; see [WithSequence].
	Sources int
}

// publicStatus converts the engine's status. Its literals have no keys, so that they cannot miss a field.
func publicStatus(s exchange.Status) Status {
	return Status{
		s.Name, s.Kind, s.Reader, s.Online, s.Reason, s.Version, s.Len, s.Size, s.Quota, s.Keys, s.Priorities, slices.Clone(s.Values), s.Bound,
		s.Refused, s.Note, publicJobStats(s.Jobs), publicLogInfo(s.Log), s.Group, s.Deduplicates, s.Sources,
	}
}

func publicJobStats(s exchange.JobStats) JobStats {
	failure := names.ParseFailure(s.LastError)
	return JobStats{
		s.Managed, s.Paused, s.Ready, s.Delayed, s.Taken, s.Failed, s.OldestReady, s.Completed, s.FailedAttempts, s.Dropped,
		s.Results, s.ResultsDropped, failure.Message, s.LastErrorAt, failure.Traceback,
	}
}

func publicLogInfo(i exchange.LogInfo) LogInfo {
	cursors := convertAll(i.Cursors, func(c exchange.CursorInfo) CursorInfo { return CursorInfo{Progress(c.Progress), c.Reader} })
	workers := convertAll(i.Workers, func(w exchange.WorkersInfo) WorkersInfo {
		return WorkersInfo{Progress(w.Progress), w.OrderBy, w.StopAtDeadLetter, JobPolicy(w.Policy), publicJobStats(w.Jobs), w.Note}
	})
	return LogInfo{i.Oldest, i.Next, i.OldestTime, i.Bytes, i.KeepBytes, i.KeepFor, i.KeepUnread, i.MaxBytes, cursors, workers}
}

// convertAll converts the elements of a slice. The result is nil if there are none.
func convertAll[From, To any](all []From, convert func(From) To) (out []To) {
	for _, x := range all {
		out = append(out, convert(x))
	}
	return out
}

// JobStats summarizes the jobs of a [PriorityQueue] in the local replica.
type JobStats struct {
	// Managed is true once the queue has had a write by this release. No program needs to check it.
	Managed bool
	// Paused reports whether the queue is paused; see [PriorityQueue.SetPaused].
	Paused bool

	// Ready, Delayed, Taken and Failed count the jobs in each [JobState].
	Ready, Delayed, Taken, Failed int

	// OldestReady is how long the longest-waiting ready job has been ready, overstated by up to a second. It is zero if no
	// job is ready.
	OldestReady time.Duration

	// The following fields cover all workers.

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
	// Traceback is the traceback of that attempt, if it has one; see [JobInfo].
	Traceback string
}

// LogInfo describes a [Log] and its consumers.
type LogInfo struct {
	// Oldest is the offset of the oldest retained item, and Next is the offset that the next item will get. They are equal if
	// the log is empty.
	Oldest, Next uint64
	// OldestTime is the time of the oldest retained item. It is zero if the log is empty.
	OldestTime time.Time
	// Bytes is the size that KeepBytes or MaxBytes limits. It includes expired items whose space has not been freed yet.
	Bytes int64
	// KeepBytes and KeepFor are the limits in effect. Zero means no limit.
	KeepBytes int64
	KeepFor   time.Duration
	// KeepUnread reports whether [KeepUnread] is in effect.
	KeepUnread bool
	// MaxBytes is the size at which a log without [KeepBytes] rejects appends with [ErrLogFull]. It is zero for other logs.
	MaxBytes int64

	// Cursors and Workers are sorted by name.
	Cursors []CursorInfo
	Workers []WorkersInfo
}

// Progress describes how far a cursor or a worker group has processed a [Log].
type Progress struct {
	Name string
	// Offset is the offset of the oldest item that is neither committed, completed nor a dead letter. With [StopAtDeadLetter], it
	// can be a dead letter.
	Offset uint64
	// Lag is the number of such items, and LagTime is the age of the oldest one that is retained.
	Lag     uint64
	LagTime time.Duration
	// RetentionUsed shows how close the consumer is to losing an item, from 0 to 1. It is the larger of two shares: of
	// [KeepBytes] that the items from Offset on take, and of [KeepFor] that LagTime takes. Items can be lost from 0.875 on.
	// With [KeepUnread], it is only the first share and includes dead letters, and appends can be rejected instead.
	RetentionUsed float64
	// Lost is the number of items that were trimmed before they were processed, and of the dead letters that a worker group has
	// dropped. A cursor counts them until it moves past them, and a worker group until the next Seek.
	Lost uint64
	// Estimated reports that Lost is only an upper bound; see [TrimmedError].
	Estimated bool
}

// CursorInfo describes a [Cursor].
type CursorInfo struct {
	Progress
	// Reader is the name of the active reader's node. It is empty if there is no active reader.
	Reader string
}

// WorkersInfo describes a worker group; see [Workers].
type WorkersInfo struct {
	Progress
	// OrderBy is the field of [OrderBy]. It is empty if the group is not ordered.
	OrderBy string
	// StopAtDeadLetter reports whether [StopAtDeadLetter] is in effect.
	StopAtDeadLetter bool
	Policy           JobPolicy
	// Jobs describes the items that the group has made available as jobs. Use Lag for the backlog.
	Jobs JobStats
	// Note describes why the group cannot make full progress, or is about to drop dead letters. It is usually empty.
	Note string
}
