package collections

import (
	"context"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// update implements core.
func (c *collection) update(ctx context.Context, key any, e edit) (keep bool, version Version, err error) {
	k, err := c.keyed(key)
	if err != nil {
		return false, 0, err
	}
	return c.change(ctx, k, func(row wrote) step { return c.step(k, row, &e) })
}

// modifyRow performs a read-modify-write on a row. It tries once on its own. If that attempt conflicts, or other
// callers are waiting for the row, the call joins the row's batch; see updateBatcher.
func (c *collection) change(ctx context.Context, key replica.Text, change func(wrote) step) (keep bool, version Version, err error) {
	on := []replica.Check{{Key: key}}
	row, free := c.row(on)
	if !free || c.races.has(key) {
		return c.join(ctx, key, change)
	}
	s := change(row)
	if s.err == nil {
		s.err = c.expect(&on[0], row)
	}
	if s.err != nil {
		return false, 0, s.err
	}
	cmd := c.command(s.op)
	cmd.If = on
	a, version, err := c.apply(ctx, cmd)
	if err == nil && a.Lost() {
		return c.join(ctx, key, change)
	}
	if err != nil {
		return false, 0, err
	}
	return s.keep, version, nil
}

// readRow returns the row that a check refers to. free is false if other callers are waiting for the row.
func (c *collection) row(on []replica.Check) (row wrote, free bool) {
	c.see(func(m *machine) {
		row.Value, row.OK = m.data.Value(string(on[0].Key))
		row.typ = m.data.Schema().Type(row.Value.Type)
		free = m.data.Before(&replica.Command{If: on}).First == 0
	})
	return row, free
}

// expectRow makes a check require that the row is unchanged.
func (c *collection) expect(on *replica.Check, row wrote) error {
	if !row.OK {
		return nil
	}
	seen, err := c.types.seen(row.typ, row.Value.Data)
	on.Value = &seen
	return refused(err)
}

// updateStep is the write that the function of an Update has produced.
type step struct {
	op   replica.Op
	keep bool // whether the row exists afterwards
	err  error
}

func (c *collection) step(key replica.Text, row wrote, e *edit) step {
	reset(e.was) // it may hold the value from an earlier attempt
	if err := c.types.valueAs(row.typ, row.Value.Data, e.was); err != nil {
		return step{err: refused(err)}
	}
	if !e.change(row.OK) { // the function may modify what oldValue points to
		return step{op: replica.Op{Act: replica.Delete, Key: key}}
	}
	value, err := c.valued(e.now)
	s := c.setting(key, row.OK, value)
	s.err = err
	return s
}

// putStep returns the step that sets the value of a row. An existing row keeps its expiry.
func (c *collection) setting(key replica.Text, exists bool, value replica.Text) step {
	op := replica.Op{Act: replica.Put, Key: key, Value: value}
	if exists {
		op.Act, op.TTL = replica.Edit, c.expiry(key)
	}
	return step{op: op, keep: true}
}

// rowAfter returns the row that results from a step.
func (c *collection) after(s *step) (row wrote) {
	if row.OK = s.keep; s.keep {
		row.Value.Data, row.typ = string(s.op.Value), c.types.own().row.Value
	}
	return row
}
