package collections

import (
	"context"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// update implements core.
func (c *collection) update(ctx context.Context, key any, e updateFunc) (out Outcome[empty], err error) {
	if err := c.settleTypes(ctx, key, nil); err != nil {
		return out, err
	}
	k, err := c.encodeKey(key)
	if err != nil {
		return out, err
	}
	id, err := c.backend.writeID(ctx)
	if err != nil {
		return out, err
	}
	change := func(row result) updateStep { return c.computeStep(k, row, &e) }
	if id == nil {
		out.OK, out.Version, err = c.modifyRow(ctx, k, change)
		return out, err
	}
	res, version, err := c.modifyRowIdentified(ctx, k, id.tentativeIdentity(&k), change)
	if res.Replayed {
		setZero(e.newValue)
		c.decodeResult(res, e.newValue)
	}
	return res.outcome(version), err
}

// modifyRow performs a read-modify-write on a row. It tries once on its own. If that attempt conflicts, or other
// callers are waiting for the row, the call joins the row's batch; see updateBatcher.
func (c *collection) modifyRow(ctx context.Context, key replica.Text, change func(result) updateStep) (keep bool, version Version, err error) {
	checks := []replica.Check{{Key: key}}
	row, free, err := c.backend.readRow(ctx, checks)
	if err != nil {
		return false, 0, err
	}
	if !free || c.updates.has(key) {
		return c.batchUpdate(ctx, key, change)
	}
	s := change(row)
	if s.err == nil {
		s.err = c.expectRow(&checks[0], row)
	}
	if s.err != nil {
		return false, 0, s.err
	}
	cmd := c.command(s.op)
	cmd.If = checks
	res, version, err := c.backend.apply(ctx, cmd)
	if err == nil && res.Conflicted() {
		return c.batchUpdate(ctx, key, change)
	}
	if err != nil {
		return false, 0, err
	}
	return s.keep, version, nil
}

// expectRow makes a check require that the row is unchanged.
func (c *collection) expectRow(check *replica.Check, row result) error {
	if !row.OK {
		return nil
	}
	seen, err := c.types.checkValue(row.typ, row.Value.Data)
	check.Value = &seen
	return notApplied(err)
}

// updateStep is the write that the function of an Update has produced.
type updateStep struct {
	op   replica.Op
	keep bool // whether the row exists afterwards
	err  error
}

func (c *collection) computeStep(key replica.Text, row result, e *updateFunc) updateStep {
	setZero(e.oldValue) // it may hold the value from an earlier attempt
	if err := c.types.decodeValue(row.typ, row.Value.Data, e.oldValue); err != nil {
		return updateStep{err: notApplied(err)}
	}
	if !e.call(row.OK) { // the function may modify what oldValue points to
		return updateStep{op: replica.Op{Act: replica.Delete, Key: key}}
	}
	value, err := c.encodeValue(e.newValue)
	s := c.putStep(key, row.OK, replica.Text(c.types.preserve(row.typ, row.Value.Data, string(value))))
	s.err = err
	return s
}

// putStep returns the step that sets the value of a row. An existing row keeps its expiry.
func (c *collection) putStep(key replica.Text, exists bool, value replica.Text) updateStep {
	op := replica.Op{Act: replica.Put, Key: key, Value: value}
	if exists {
		op.Act, op.TTL = replica.Edit, c.remainingTTL(key)
	}
	return updateStep{op: op, keep: true}
}

// rowAfter returns the row that results from a step.
func (c *collection) rowAfter(s *updateStep) (row result) {
	row.OK = s.keep
	if s.keep {
		row.Value.Data, row.typ = string(s.op.Value), c.types.pin().row.Value
	}
	return row
}
