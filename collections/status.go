package collections

import (
	"cmp"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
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
	Values     []string // versions of the value type, in the order of their first use
	Bound      int      // capacity of a queue or a list; zero means unlimited
	Refused    string   // time (UTC) and reason of the latest rejected type declaration; usually empty
	Note       string   // which option of this handle is not in effect and why, or which limit is close or exceeded; usually empty
	Jobs       JobStats // only for queues
	Log        LogInfo  // only for logs
	Group      groups.Status

	// Deduplicates reports whether deduplication is active; see [WithIdempotencyKey].
	Deduplicates bool
	// Sources is the number of sources; see [WithSequence].
	Sources int
}

// status implements replicaCore.
func (c *replicaView) status() Status {
	s := c.replicaStatus()
	if err := c.checkSchema(); err != nil {
		s.Reason = err.Error()
	}
	return s
}

// replicaStatus returns the status without checking the handle's types.
func (c *replicaView) replicaStatus() Status {
	s := Status{Name: c.name, Kind: c.kind.name, Reader: c.reader, Len: c.length(), Group: c.group.Status()}
	s.Online, s.Reason, s.Version = s.Group.Online, s.Group.Reason, s.Group.Committed
	s.Size, s.Quota = c.instance.usage.size.Get(), c.effectiveQuota()
	s.Deduplicates = c.instance.hasFormat(replica.FormatDeduplicated)
	s.Sources = int(c.instance.sources.Get())
	var schema replica.Schema
	var overfull bool
	c.backend.inspect(func(m *stateMachine) {
		schema, overfull = *m.data.Schema(), m.data.Overfull()
		if c.kind.prioritized {
			s.Jobs = jobStatsOf(m.data.Queue(), c.now())
		}
	})
	s.Keys, s.Priorities, s.Values, s.Bound = schema.Key, schema.Priority, schema.Types, int(schema.Capacity)
	if !s.Online && s.Group.History == "" && c.instance.observer.Load() {
		s.Reason = "waiting for the first writer: " + s.Reason
	}
	if len(schema.Types) > 1 && !c.group.Supports(replica.Command{V3: true}) {
		s.Note = "the program of a member was built with an earlier version of mosaik: its writes remove fields that it does not know"
	}
	if c.kind == kindLog {
		c.describeLog(&s)
	}
	s.Note = cmp.Or(sourcesNote(s.Sources), droppedNote(s.Jobs.Dropped), droppedResultsNote(s.Jobs.ResultsDropped), s.Note)
	s.Refused = describeRejection(&schema)
	if schema.Declared() && c.capacity != 0 && c.capacity != schema.Capacity {
		s.Note = fmt.Sprintf("the %s holds %d entries, this node asked for %d", s.Kind, schema.Capacity, c.capacity)
	}
	if overfull {
		s.Note = fmt.Sprintf("the limit of %d elements is not enforced while the list is larger, because v0.2 ignored it; remove elements to enable it", schema.Capacity)
	}
	return s
}
