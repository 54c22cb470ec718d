package collections

import (
	"context"
	"iter"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// adoptPriorityType sets the priority type of a [JSON] handle from the schema.
func (c *collection) learnRanks(s *replica.Schema) {
	if c.ranks != nil && c.ranks.known.Load() == nil && s.Declared() {
		c.ranks.learn(&replica.Schema{Key: s.Rank, Types: s.Types[:1]})
	}
}

// encodePriority returns the ordered encoding of a priority.
func (c *collection) ranked(p any) (replica.Text, error) {
	c.see(func(m *machine) { c.learnRanks(m.data.Schema()) })
	text, err := c.ranks.keyText(p)
	return replica.Text(text), c.refuse(err)
}

// encodePriorityBound returns the ordered encoding of a range bound, which need not be a valid priority.
func (c *collection) rankBound(p any) (replica.Text, error) {
	c.see(func(m *machine) { c.learnRanks(m.data.Schema()) })
	text, err := c.ranks.bound(p)
	return replica.Text(text), c.refuse(err)
}

// queueRow is rowOf for a row of a queue.
func (c *collection) rankedRow(s *replica.Schema, x replica.Row) *row {
	r := c.rowOf(s, x.Key, x.Rank, x.Value)
	return &r
}

// findInQueue returns the row that pick selects, or nil if pick finds no row.
func (c *collection) find(which func(*replica.Queue) (replica.Row, bool)) (r *row) {
	c.see(func(m *machine) {
		if x, has := which(m.data.Queue()); has {
			r = c.rankedRow(m.data.Schema(), x)
		}
	})
	return r
}

// entry implements core.
func (c *collection) entry(key any) *row {
	k, err := c.types.keyText(key)
	if err != nil {
		return nil
	}
	return c.find(func(q *replica.Queue) (replica.Row, bool) { return q.Get(k) })
}

// peek implements core.
func (c *collection) end(highest bool) *row {
	if highest {
		return c.find((*replica.Queue).Max)
	}
	return c.find((*replica.Queue).Min)
}

// queue implements core.
func (c *collection) queue(descending bool, yield func(*row) bool) {
	f := c.frozen()
	if f == nil {
		return
	}
	var rows iter.Seq[replica.Row]
	if rows = f.Queue().Ascend(); descending {
		rows = f.Queue().Descend()
	}
	for x := range rows {
		if !yield(c.rankedRow(f.Schema(), x)) {
			return
		}
	}
}

// jobs implements core.
func (c *collection) jobs(yield func(*row, replica.Job) bool) {
	f := c.frozen()
	if f == nil {
		return
	}
	now := c.now()
	for x, job := range f.Queue().Jobs() {
		if !yield(c.rankedRow(f.Schema(), x), job.At(now)) {
			return
		}
	}
}

// pop implements core.
func (c *collection) pop(ctx context.Context, act replica.Action) (*row, Version, error) {
	a, version, err := c.apply(ctx, c.command(replica.Op{Act: act}))
	if err != nil || !a.OK {
		return nil, version, err
	}
	return c.answered(a), version, nil
}

// resultRow returns the queue row in the result of a pop or a claim.
func (c *collection) answered(a *wrote) *row {
	c.see(func(m *machine) { c.learnRanks(m.data.Schema()) })
	return &row{of: c, key: a.Key, rank: a.Rank, value: a.Value.Data, typ: a.typ}
}

// removeRange implements core. A nil bound means unbounded. If exclusive is set, entries at the bounds are kept.
func (c *collection) removeRange(ctx context.Context, from, to any, exclusive bool) (Outcome[int], error) {
	op := replica.Op{Act: replica.DeleteRange}
	var err error
	if from != nil {
		if op.Key, err = c.rankBound(from); err != nil {
			return Outcome[int]{}, err
		}
		if exclusive {
			op.Key += "\xff"
		}
	}
	if to != nil {
		if op.To, err = c.rankBound(to); err != nil {
			return Outcome[int]{}, err
		}
		if !exclusive {
			op.To += "\x00"
		}
	}
	a, version, err := c.apply(ctx, c.command(op))
	return counted(a.Count, version), err
}
