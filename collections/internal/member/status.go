package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
)

// Status implements Handle.
func (c *replicaView) Status() exchange.Status {
	if c.released() { // readiness checks must not wait for a snapshot or a replay
		s := c.summary()
		s.Len = int(c.instance.metrics.elements.Get())
		s.Online, s.Reason = false, cmp.Or(s.Reason, "the local replica is being replaced")
		return s
	}
	s := c.replicaStatus()
	if err := c.CheckSchema(); err != nil {
		s.Reason = err.Error()
	}
	s.AddNote(c.Types.Skipped.Note())
	return s
}

// withoutWait makes a query fail instead of waiting for a snapshot or a replay.
var withoutWait = context.WithValue(context.Background(), grouphealth.SkipReleased{}, true)

// released reports whether the member has no state to read, because it is replaying its store or has released the state to make
// room for a snapshot.
func (c *replicaView) released() bool {
	return errors.Is(c.awaitReplay(withoutWait), grouphealth.ErrReleased)
}

// summary returns the fields of the status that need no query.
func (c *replicaView) summary() exchange.Status {
	s := exchange.Status{Name: c.Name, Kind: c.Kind.Name, Reader: c.Reader, Group: c.group.Status()}
	s.Online = s.Group.Online
	s.Reason = s.Group.Reason
	s.Version = s.Group.Committed
	s.Size, s.Quota = c.instance.usage.size.Get(), c.effectiveQuota()
	s.Deduplicates = c.instance.hasFormat(replica.FormatDeduplicated)
	s.Sources = int(c.instance.sources.Get())
	return s
}

// replicaStatus returns the status without checking the handle's types.
func (c *replicaView) replicaStatus() exchange.Status {
	length := c.length(c.state.inspect)
	s := c.summary()
	s.Len = length
	var schema replica.Schema
	var overfull bool
	c.state.inspect(func(m *stateMachine) {
		schema, overfull = *m.data.Schema(), m.data.Overfull()
		if c.Kind.Prioritized {
			s.Jobs = jobStatsOf(m.data.Queue(), c.Now())
		}
	})
	s.Keys = schema.Key
	s.Priorities = schema.Priority
	s.Values = schema.ValueTypes()
	s.Bound = int(schema.Capacity)
	policy := s.Group.Policy
	s.Reproposes = policy.Merge != "surface" && (c.Local.Access.MergeOption || policy.AvailabilityFirst != 0)
	if !s.Online && s.Group.History == "" && c.instance.observer.Load() {
		s.Reason = "waiting for the first writer: " + s.Reason
	}
	if schema.Versions() != nil && !c.supportsV3() {
		s.Note = "v0.2 has stored the collection, and not all members have returned since: writes remove the fields that their program does not know"
	}
	if c.Kind == engine.KindLog {
		c.describeLog(&s)
	}
	s.Note = cmp.Or(sourcesNote(s.Sources), droppedNote(s.Jobs.Dropped), droppedResultsNote(s.Jobs.ResultsDropped), s.Note, c.instance.overloadNote())
	s.Refused = describeRejection(&schema)
	if schema.Declared() && c.Capacity != 0 && c.Capacity != schema.Capacity {
		s.Note = fmt.Sprintf("the %s holds %d entries, this node asked for %d", s.Kind, schema.Capacity, c.Capacity)
	}
	if overfull {
		s.Note = fmt.Sprintf("the limit of %d elements is not enforced while the list is larger, because v0.2 ignored it; remove elements to enable it", schema.Capacity)
	}
	s.AddNote(blockedNote(int(c.instance.blockingDeadLetters.Get())))
	s.AddNote(c.instance.skippedJobs.Note())
	if strings.Contains(s.Group.Note, grouphealth.UnsyncedNote) {
		s.AddNote(grouphealth.UnsyncedNote)
	}
	if s.Online {
		s.AddNote(c.graceNote())
	}
	return s
}

// jobStatsOf summarizes a queue at a time in Unix nanoseconds.
func jobStatsOf(q *replica.Queue, now int64) exchange.JobStats {
	states, totals := q.States(now), q.Totals()
	s := exchange.JobStats{
		Managed: q.Managed(), HoldsJobs: q.HoldsJobs(), Paused: q.Paused(),
		Ready: states[replica.JobReady], Delayed: states[replica.JobDelayed],
		Taken: states[replica.JobTaken], Failed: states[replica.JobFailed],
		Completed: totals.Completed, FailedAttempts: totals.FailedAttempts, Dropped: totals.Dropped,
		LastError: totals.LastError, LastErrorAt: engine.TimeOrZero(totals.LastErrorAt),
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

// sourcesNote warns of the limit on sources. It is empty while the collection has less than three quarters of them.
func sourcesNote(n int) string {
	if n < replica.MaxSources*3/4 {
		return ""
	}
	return fmt.Sprintf("the collection has %d of at most %d sources; delete those whose producers have finished", n, replica.MaxSources)
}
