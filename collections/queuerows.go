package collections

import (
	"context"
	"iter"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// adoptPriorityType sets the priority type of a [JSON] handle from the schema.
func (c *collection) adoptPriorityType(s *replica.Schema) {
	if c.priorityTypes != nil && c.priorityTypes.current.Load() == nil && s.Declared() {
		c.priorityTypes.adoptSchema(&replica.Schema{Key: s.Priority, Types: s.Types[:1]})
	}
}

// encodePriority returns the ordered encoding of a priority.
func (c *collection) encodePriority(p any) (replica.Text, error) {
	c.backend.inspect(func(m *stateMachine) { c.adoptPriorityType(m.data.Schema()) })
	text, err := c.priorityTypes.encodeKey(p)
	return replica.Text(text), c.reject(err)
}

// encodePriorityBound returns the ordered encoding of a range bound, which need not be a valid priority.
func (c *collection) encodePriorityBound(p any) (replica.Text, error) {
	c.backend.inspect(func(m *stateMachine) { c.adoptPriorityType(m.data.Schema()) })
	text, err := c.priorityTypes.encodeBound(p)
	return replica.Text(text), c.reject(err)
}

// queueRow is rowOf for a row of a queue.
func (c *collection) queueRow(s *replica.Schema, x replica.Row) *row {
	r := c.rowOf(s, x.Key, x.Priority, x.Value)
	return &r
}

// findInQueue returns the row that pick selects, or nil if pick finds no row.
func (c *replicaView) findInQueue(pick func(*replica.Queue) (replica.Row, bool)) (r *row) {
	c.backend.inspect(func(m *stateMachine) {
		if x, has := pick(m.data.Queue()); has {
			r = c.queueRow(m.data.Schema(), x)
		}
	})
	return r
}

// entry implements replicaCore.
func (c *replicaView) entry(key any) *row {
	k, err := c.types.encodeKey(key)
	if err != nil {
		return nil
	}
	return c.findInQueue(func(q *replica.Queue) (replica.Row, bool) { return q.Get(k) })
}

// peek implements replicaCore.
func (c *replicaView) peek(highest bool) *row {
	if highest {
		return c.findInQueue((*replica.Queue).Max)
	}
	return c.findInQueue((*replica.Queue).Min)
}

// queue implements replicaCore.
func (c *replicaView) queue(descending bool, yield func(*row) bool) {
	f := c.frozen()
	if f == nil {
		return
	}
	var rows iter.Seq[replica.Row]
	rows = f.Queue().Ascend()
	if descending {
		rows = f.Queue().Descend()
	}
	for x := range rows {
		if !yield(c.queueRow(f.Schema(), x)) {
			return
		}
	}
}

// jobs implements replicaCore.
func (c *replicaView) jobs(onlyFailed bool, yield func(*row, *replica.JobRow) bool) {
	f := c.frozen()
	if f == nil {
		return
	}
	now, rows := c.now(), f.Queue().Jobs()
	if onlyFailed {
		rows = f.Queue().FailedJobs(now)
	}
	for x := range rows {
		x = visibleJob(x, f.Queue(), now)
		if !yield(c.queueRow(f.Schema(), x.Row), &x) {
			return
		}
	}
}

// visibleJob returns a row of a queue as reads show it at a time.
func visibleJob(x replica.JobRow, q *replica.Queue, now int64) replica.JobRow {
	x.Job = x.Job.AsOf(now)
	if !q.Managed() {
		x.Origin, x.Job.Since, x.Job.LastError = replica.Origin{}, 0, ""
	}
	return x
}

// pop implements core.
func (c *collection) pop(ctx context.Context, act replica.Action) (*row, Outcome[empty], error) {
	if err := c.backend.prepareWrite(ctx); err != nil {
		return nil, Outcome[empty]{}, err
	}
	res, version, err := c.applyRemoval(ctx, replica.Op{Act: act})
	if err != nil || !res.OK {
		return nil, res.outcome(version), err
	}
	return c.resultRow(res), res.outcome(version), nil
}

// resultRow returns the queue row in the result of a pop or a claim.
func (c *collection) resultRow(a *result) *row {
	c.backend.inspect(func(m *stateMachine) { c.adoptPriorityType(m.data.Schema()) })
	return &row{coll: c, key: a.Key, priority: a.Priority, value: a.Value.Data, typ: a.typ}
}

// removeRange implements core. A nil bound means unbounded. If exclusive is set, entries at the bounds are kept.
func (c *collection) removeRange(ctx context.Context, from, to any, exclusive bool) (Outcome[int], error) {
	if err := c.backend.prepareWrite(ctx); err != nil {
		return Outcome[int]{}, err
	}
	op := replica.Op{Act: replica.DeleteRange}
	var err error
	if from != nil {
		if op.Key, err = c.encodePriorityBound(from); err != nil {
			return Outcome[int]{}, err
		}
		if exclusive {
			op.Key += "\xff"
		}
	}
	if to != nil {
		if op.To, err = c.encodePriorityBound(to); err != nil {
			return Outcome[int]{}, err
		}
		if !exclusive {
			op.To += "\x00"
		}
	}
	res, version, err := c.applyIdentified(ctx, c.command(op))
	return countOutcome(res.Count, version, res.Replayed), err
}
