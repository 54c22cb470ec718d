package engine

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

// Write implements Handle.
func (c *Collection) Write(ctx context.Context, r Request, value any) (Outcome, error) {
	if err := c.PrepareWrite(ctx); err != nil {
		return Outcome{}, err
	}
	var res *exchange.Reply
	var version groups.Index
	op, err := c.PrepareRequest(ctx, &r)
	switch {
	case err != nil:
		res, version, err = c.writeForeign(ctx, r, err)
	case op.Act == replica.Add:
		return c.add(ctx, op, value)
	case op.Act == replica.Remove:
		res, version, err = c.applyRemoval(ctx, op)
	case op.Act == replica.Put && c.Types.HasMessages() && !c.InTxn && c.Local.TxnOf(ctx) == nil && !HasWriteID(ctx):
		res, version, err = c.putMessage(ctx, op)
	default:
		res, version, err = c.ApplyIdentified(ctx, c.Coder.Command(op))
	}
	c.Coder.DecodeResult(res, value)
	return OutcomeOf(res, version), err
}

// WriteIf implements Handle.
func (c *Collection) WriteIf(ctx context.Context, old any, r Request, value any) (Outcome, error) {
	res, version, err := c.ApplyIf(ctx, old, r)
	if err != nil {
		return Outcome{}, err
	}
	if res.Problem != replica.None || res.Replayed && IsStep(ctx) {
		c.Coder.DecodeResult(res, value)
	}
	out := OutcomeOf(res, version)
	out.OK = res.Problem == replica.None || res.Problem == replica.Duplicate && IdentifiesItem(ctx)
	return out, nil
}

// ApplyIf executes an operation if its row has the value old or, if old is nil, does not exist.
func (c *Collection) ApplyIf(ctx context.Context, old any, r Request) (*exchange.Reply, groups.Index, error) {
	if err := c.PrepareWrite(ctx); err != nil {
		return nil, 0, err
	}
	var expected *replica.Text
	if old != nil {
		if err := c.settleTypes(ctx, r.Key, r.Value); err != nil { // it rejects an invalid request without waiting for the group
			return nil, 0, err
		}
		if err := c.settleTypes(ctx, nil, old); err != nil {
			return nil, 0, err
		}
		was, err := c.EncodeExpected(ctx, &r, old)
		if err != nil {
			return nil, 0, err
		}
		expected = &was
	}
	op, err := c.PrepareRequest(ctx, &r)
	if err != nil {
		return nil, 0, err
	}
	check := replica.Check{Key: op.Key, Value: expected}
	if op.Act == replica.Edit {
		op.TTL = c.Backend.RemainingTTL(op.Key)
	}
	cmd := c.Coder.Command(op)
	cmd.If = []replica.Check{check}
	return c.applyChecked(ctx, cmd, replica.MethodConditional, op.Act != replica.Delete && !op.Act.Pushes())
}

// applyChecked executes a write with checks. If a check fails only because of the form of the stored value, it repeats the
// command; see adjustExpected. echo makes the written value the outcome of a step, whose retry may have another value.
func (c *Collection) applyChecked(ctx context.Context, cmd replica.Command, method replica.StepMethod, echo bool) (*exchange.Reply, groups.Index, error) {
	id, err := c.WriteID(ctx)
	if err != nil {
		return new(exchange.Reply), 0, err
	}
	cmd.Identity = id.Identity(&cmd, 0)
	cmd.Identity.SetStepMethod(method)
	if c.Kind.Prioritized && !clientopt.Evicts(ctx, true) {
		cmd.PreventEviction()
	}
	if cmd.Identity != nil && cmd.Identity.Item == nil { // such a failure must not be recorded
		cmd.Identity.Tentative = c.Types.OpaqueValues || !c.Backend.ValuesHaveOneForm()
		cmd.Identity.Echo = echo && cmd.Identity.Step != nil
	}
	given := cmd.Do
	if c.Types.HasMessages() {
		if cmd.Do, err = c.Coder.preserveExpected(&cmd); err != nil {
			return new(exchange.Reply), 0, err
		}
	}
	for {
		res, version, err := c.Apply(ctx, cmd)
		if err != nil || res.Problem != replica.CheckFailed || res.Replayed && !cmd.Identity.IsCallerSlot() {
			return res, version, err
		}
		adjusted := slices.ContainsFunc(cmd.If, func(check replica.Check) bool {
			return string(check.Key) == res.Key && adjustExpected(c.Types, res, check.Value)
		})
		switch {
		case cmd.Identity.IsCallerSlot(): // the slot has recorded the failure
			if adjusted {
				err = fault.NotApplied(writeid.ErrSlotSpent)
			}
			return res, version, err
		case adjusted:
			cmd.Do = slices.Clone(cmd.Do)
			for i, op := range given {
				if string(op.Key) != res.Key || !op.Act.ReplacesValue() {
					continue
				}
				if cmd.Do[i].Value, err = c.Types.Preserve(res.Type, res.Value.Data, op.Value); err != nil {
					c.Backend.Abort(err)
					return res, version, err
				}
			}
		case cmd.Identity != nil && cmd.Identity.Tentative:
			cmd.Identity.Tentative = false
		default:
			return res, version, nil
		}
	}
}

// adjustExpected handles a check that failed only because the stored value was written with another version of the
// type, or is JSON or an opaque value in another form. It then sets expected to the encoding that the replica compares with,
// and returns true.
func adjustExpected(t *coding.Types, a *exchange.Reply, expected *replica.Text) bool {
	if !a.OK || expected == nil || !t.Equals(a.Type, a.Value.Data, string(*expected)) {
		return false
	}
	text, err := t.CheckValue(a.Type, a.Value.Data)
	if err != nil || text == *expected {
		return false
	}
	*expected = text
	return true
}

// Count implements Handle.
func (c *Collection) Count(ctx context.Context, r Request) (Outcome, error) {
	if err := c.PrepareWrite(ctx); err != nil {
		return Outcome{}, err
	}
	op, err := c.PrepareRequest(ctx, &r)
	if err != nil {
		return Outcome{}, err
	}
	res, version, err := c.ApplyIdentified(ctx, c.Coder.Command(op))
	return CountOutcome(res.Count, version, res.Replayed), err
}

// CountOutcome returns the outcome of a write that has changed n rows.
func CountOutcome(n int, version groups.Index, duplicate bool) Outcome {
	return Outcome{Value: n, OK: n > 0, Version: version, Duplicate: duplicate}
}

// Push implements Handle.
func (c *Collection) Push(ctx context.Context, r Request, value any) (out Outcome, err error) {
	if err := c.PrepareWrite(ctx); err != nil {
		return out, err
	}
	op, err := c.PrepareRequest(ctx, &r)
	if err != nil {
		return out, err
	}
	id, err := c.WriteID(ctx)
	if err != nil {
		return out, err
	}
	pushes := replica.Command{Do: []replica.Op{op}}
	pushes.Identity = id.Identity(&pushes, 0)
	a, version, err := c.applyPushes(ctx, pushes.Do, pushes.Identity)
	if err != nil {
		return out, err
	}
	if a.Problem == replica.QueueFull {
		return Outcome{Evicted: true}, RejectPush(ctx, c.Backend)
	}
	c.Coder.DecodeResult(a, value)
	return Outcome{OK: a.OK, Version: version, Evicted: a.Evicted(), EvictedKey: c.Coder.EvictedKey(a), Duplicate: a.Replayed}, nil
}

// RejectPush is [Reject] for a push with the problem replica.QueueFull.
func RejectPush(ctx context.Context, b Backend) error {
	if clientopt.Evicts(ctx, true) {
		return Reject(b, fault.ErrQueueFull)
	}
	return Reject(b, fault.ErrNoRoom)
}

// applyPushes executes Push and Schedule operations as one command. The result is never nil.
func (c *Collection) applyPushes(ctx context.Context, ops []replica.Op, identity *replica.Identity) (*exchange.Reply, groups.Index, error) {
	if err := c.EnsureDeclared(ctx); err != nil { // the command needs the digest of the types
		c.Local.RecordWrite(new(exchange.Reply), err)
		return new(exchange.Reply), 0, err
	}
	cmd := c.Coder.Command(ops...)
	cmd.Identity = identity
	if !clientopt.Evicts(ctx, true) {
		cmd.PreventEviction()
	}
	return c.Apply(ctx, cmd)
}

// OutcomeOf returns the outcome of a command without its value.
func OutcomeOf(r *exchange.Reply, version groups.Index) Outcome {
	return Outcome{OK: r.OK, Version: version, Duplicate: r.Replayed}
}

// Pop implements Handle.
func (c *Collection) Pop(ctx context.Context, act replica.Action) (*Row, Outcome, error) {
	if err := c.PrepareWrite(ctx); err != nil {
		return nil, Outcome{}, err
	}
	res, version, err := c.applyRemoval(ctx, replica.Op{Act: act})
	if err != nil || !res.OK {
		return nil, OutcomeOf(res, version), err
	}
	return c.Coder.ResultRow(res), OutcomeOf(res, version), nil
}

// RemoveRange implements Handle. A nil bound means unbounded. If exclusive is set, entries at the bounds are kept.
func (c *Collection) RemoveRange(ctx context.Context, from, to any, exclusive bool) (Outcome, error) {
	if err := c.PrepareWrite(ctx); err != nil {
		return Outcome{}, err
	}
	op := replica.Op{Act: replica.DeleteRange}
	var err error
	if from != nil {
		if op.Key, err = c.Coder.encodePriorityBound(from); err != nil {
			return Outcome{}, err
		}
		if exclusive {
			op.Key += "\xff"
		}
	}
	if to != nil {
		if op.To, err = c.Coder.encodePriorityBound(to); err != nil {
			return Outcome{}, err
		}
		if !exclusive {
			op.To += "\x00"
		}
	}
	res, version, err := c.ApplyIdentified(ctx, c.Coder.Command(op))
	return CountOutcome(res.Count, version, res.Replayed), err
}

// settleTypes finds out whether the collection has JSON values, which a handle with Go types must know before it
// encodes its first value. It does not wait for the group if the key or the value cannot be encoded. Both may be nil.
func (c *Collection) settleTypes(ctx context.Context, key, value any) error {
	t := c.Types
	if t.JSON || t.Pinned.Load() || c.Declared.Load() || c.Local.TxnOf(ctx) != nil {
		return nil
	}
	_, err := t.EncodeKey(key)
	if err == nil && value != nil {
		_, err = t.Value.Append(nil, value)
	}
	if err != nil {
		return fault.NotApplied(err)
	}
	if err = c.EnsureDeclared(ctx); err != nil {
		c.Local.RecordWrite(new(exchange.Reply), err)
	}
	return err
}

// PrepareRequest converts a request to an operation, after settling the types if the request has a value.
func (c *Collection) PrepareRequest(ctx context.Context, r *Request) (replica.Op, error) {
	if r.Value != nil {
		if err := c.settleTypes(ctx, r.Key, r.Value); err != nil {
			return replica.Op{}, err
		}
		if err := c.ReadSeen(ctx, r); err != nil {
			return replica.Op{}, err
		}
	}
	return c.Coder.EncodeRequest(r)
}

// WriteAll implements Handle.
func (c *Collection) WriteAll(ctx context.Context, conditions []Condition, requests []Request, failedKey any) (out Outcome, err error) {
	if err := c.EnsureDeclared(ctx); err != nil {
		return out, err
	}
	ops := make([]replica.Op, len(requests))
	size := 0 // stops the encoding of a write that is too large, which may be far larger than its JSON
	for i := range requests {
		if ops[i], err = c.PrepareRequest(ctx, &requests[i]); err != nil {
			return out, err
		}
		size += ops[i].Size()
		if size > groups.MaxCallBytes {
			return out, Reject(c.Backend, fault.TooLarge("the transaction has at least", size))
		}
	}
	cmd := c.Coder.Command(withCheckedAdds(c.Types, ops)...)
	for _, cond := range conditions {
		key, err := c.Coder.EncodeKey(cond.Key)
		var value replica.Text
		if err == nil && cond.Value != nil {
			value, err = c.EncodeExpected(ctx, &Request{Key: cond.Key}, cond.Value)
		}
		if err != nil {
			return out, err
		}
		size += len(key) + len(value)
		if size > groups.MaxCallBytes {
			return out, Reject(c.Backend, fault.TooLarge("the transaction has at least", size))
		}
		check := replica.Check{Key: key}
		if cond.Value != nil {
			check.Value = &value
		}
		cmd.If = append(cmd.If, check)
	}
	res, version, err := c.applyChecked(ctx, cmd, replica.MethodAtomic, false)
	if err == nil {
		err = sumError(c.Types, res.Problem)
	}
	if err == nil && res.Conflicted() {
		_ = c.Types.DecodeKey(res.Key, failedKey) // the handle has encoded this key
	}
	out = OutcomeOf(res, version)
	out.OK = err == nil && !res.Conflicted()
	return out, err
}

// withCheckedAdds makes the Add operations at the start of ops atomic, if there are any. It sorts them, so that a repetition with
// an idempotency key is the same request.
func withCheckedAdds(t *coding.Types, ops []replica.Op) []replica.Op {
	n, limit := 0, t.GoType()
	for ; n < len(ops) && ops[n].Act == replica.Add; n++ {
		ops[n].To = limit
	}
	if n == 0 {
		return ops
	}
	slices.SortFunc(ops[:n], func(a, b replica.Op) int { return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Value, b.Value)) })
	return slices.Insert(ops, 0, replica.Op{Act: replica.CheckAdds})
}

// CheckSchema returns an error if the handle's types are incompatible with the collection.
func (c *Collection) CheckSchema() error { return c.Types.CheckSchema(new(c.Backend.Schema())) }

// ConfirmSchema is like CheckSchema for a handle whose state may be stale. Before it rejects a type that may rename a field, it waits
// for the current schema, which can have a type that permits the change.
func (c *Collection) ConfirmSchema(ctx context.Context) error {
	if err := c.CheckSchema(); !errors.Is(err, replica.ErrMayRename) {
		return err
	}
	if err := c.Backend.Strong(ctx); err != nil {
		return err
	}
	return c.CheckSchema()
}
