package engine

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// Update implements Handle.
func (c *Collection) Update(ctx context.Context, key any, e UpdateFunc) (out Outcome, err error) {
	if c.Types.Current.Load() == nil { // other handles need no schema to encode the key
		if err := c.PrepareWrite(ctx); err != nil {
			return out, err
		}
	}
	if err := c.settleTypes(ctx, key, nil); err != nil {
		return out, err
	}
	k, err := c.Coder.EncodeKey(key)
	if err != nil {
		return out, err
	}
	id, err := c.WriteID(ctx)
	if err != nil {
		return out, err
	}
	change := func(row exchange.Reply) updateStep { return c.computeStep(k, row, &e) }
	if id == nil {
		out.OK, out.Version, err = c.modifyRow(ctx, k, change)
		return out, err
	}
	res, version, err := c.modifyRowIdentified(ctx, k, id.TentativeIdentity(&k), change)
	if res.Replayed {
		coding.SetZero(e.NewValue)
		c.Coder.DecodeResult(res, e.NewValue)
	}
	return OutcomeOf(res, version), err
}

// modifyRow performs a read-modify-write on a row. It tries once on its own. If that attempt conflicts, or other
// callers are waiting for the row, the call joins the row's batch; see updateBatcher.
func (c *Collection) modifyRow(ctx context.Context, key replica.Text, change func(exchange.Reply) updateStep) (keep bool, version groups.Index, err error) {
	checks := []replica.Check{{Key: key}}
	row, free, err := c.Backend.ReadRow(ctx, checks)
	if err != nil {
		return false, 0, err
	}
	if !free || c.updates.has(key) {
		return c.batchUpdate(ctx, key, change)
	}
	s := change(row)
	if s.err == nil {
		s.err = expectRow(c.Types, &checks[0], row)
	}
	if s.err != nil {
		return false, 0, s.err
	}
	cmd := c.Coder.Command(s.op)
	cmd.If = checks
	res, version, err := c.Apply(ctx, cmd)
	if err == nil && res.Conflicted() {
		return c.batchUpdate(ctx, key, change)
	}
	if err != nil {
		return false, 0, err
	}
	return s.keep, version, nil
}

// expectRow makes a check require that the row is unchanged.
func expectRow(t *coding.Types, check *replica.Check, row exchange.Reply) error {
	if !row.OK {
		return nil
	}
	seen, err := t.CheckValue(row.Type, row.Value.Data)
	check.Value = &seen
	return fault.NotApplied(err)
}

// updateStep is the write that the function of an Update has produced.
type updateStep struct {
	op   replica.Op
	keep bool // whether the row exists afterwards
	err  error
}

func (c *Collection) computeStep(key replica.Text, row exchange.Reply, e *UpdateFunc) updateStep {
	coding.SetZero(e.OldValue) // it may hold the value from an earlier attempt
	if err := c.Types.DecodeValue(row.Type, row.Value.Data, e.OldValue); err != nil {
		return updateStep{err: fault.NotApplied(fault.CannotHold(err))}
	}
	if !e.Call(row.OK) { // the function may modify what OldValue points to
		return updateStep{op: replica.Op{Act: replica.Delete, Key: key}}
	}
	var seen any
	if c.Types.HasForeignFields(e.NewValue) {
		seen = c.Types.Seen(e.NewValue, row.Type, row.Value.Data)
	}
	value, err := c.Coder.EncodeOver(e.NewValue, seen)
	if err == nil {
		err = Reject(c.Backend, coding.CheckDecodes(c.Types, string(value)))
	}
	if err == nil {
		value, err = c.Types.Preserve(row.Type, row.Value.Data, value)
	}
	s := putStep(c.Backend, key, row.OK, value)
	s.err = err
	return s
}

// putStep returns the step that sets the value of a row. An existing row keeps its expiry.
func putStep(b Backend, key replica.Text, exists bool, value replica.Text) updateStep {
	op := replica.Op{Act: replica.Put, Key: key, Value: value}
	if exists {
		op.Act, op.TTL = replica.Edit, b.RemainingTTL(key)
	}
	return updateStep{op: op, keep: true}
}

// rowAfter returns the row that results from a step.
func rowAfter(t *coding.Types, s *updateStep) (row exchange.Reply) {
	row.OK = s.keep
	if s.keep {
		row.Value.Data, row.Type = string(s.op.Value), t.Pin().Row.Value
	}
	return row
}

// add executes an Add and decodes the sum into value.
func (c *Collection) add(ctx context.Context, op replica.Op, value any) (Outcome, error) {
	if err := c.EnsureDeclared(ctx); err != nil {
		return Outcome{}, err
	}
	op.To = c.Types.GoType()
	res, version, err := c.ApplyIdentified(ctx, c.Coder.Command(op))
	if err == nil {
		err = sumError(c.Types, res.Problem)
	}
	c.Coder.DecodeResult(res, value)
	return OutcomeOf(res, version), err
}

func sumError(t *coding.Types, p replica.Problem) error {
	switch p {
	case replica.NotNumbers:
		if t.Pin().Row.Value == jsonvalue.Type {
			return fmt.Errorf("%w: the amount and the stored value must be JSON numbers", fault.ErrNotNumbers)
		}
		_, typ := replica.SplitType(t.Pin().Row.Value)
		return fmt.Errorf("%w: their type is %s", fault.ErrNotNumbers, typ)
	case replica.Overflow:
		return fault.ErrOverflow
	default:
		return nil
	}
}
