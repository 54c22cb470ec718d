package collections

import (
	"context"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/sentinel"
)

// This file implements the single-row writes that all kinds share.

// frozen returns an immutable copy of the collection, or nil if the handle is closed.
func (c *replicaView) frozen() (f *replica.Frozen) {
	c.backend.inspect(func(m *stateMachine) { f = m.freeze() })
	return f
}

// notApplied wraps err with [ErrNotApplied], for a write that was not sent. It returns nil if err is nil.
func notApplied(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("collections: %w: %w", ErrNotApplied, sentinel.Nested(err, ErrNotApplied))
}

// reject is like notApplied, and also aborts the handle's transaction.
func (c *collection) reject(err error) error {
	if err != nil {
		c.backend.abort(err)
	}
	return notApplied(err)
}

// encodeKey returns the ordered encoding of a key, or an empty string if key is nil.
func (c *collection) encodeKey(key any) (replica.Text, error) {
	k, err := c.types.encodeKey(key)
	return replica.Text(k), c.reject(err)
}

// encodeValue returns the encoding of a value.
func (c *collection) encodeValue(value any) (replica.Text, error) {
	v, err := c.types.encodeValue(value)
	return replica.Text(v), c.reject(err)
}

// encodeRequest converts a request to an operation.
func (c *collection) encodeRequest(r *request) (op replica.Op, err error) {
	switch r.act {
	case replica.Insert, replica.Replace, replica.Remove, replica.Truncate:
		op = replica.ListOp(r.act, r.index, "")
	case replica.Swap:
		op = replica.SwapOp(r.index, r.otherIndex)
	default:
		op = replica.Op{Act: r.act, TTL: r.ttl}
	}
	k, v, err := c.types.encode(r.key, r.value)
	op.Key, op.Value, err = replica.Text(k), replica.Text(v), c.reject(err)
	if err == nil && r.priority != nil {
		op.To, err = c.encodePriority(r.priority)
	}
	return op, err
}

// command returns a command with the operations. The command has no effect unless the schema contains the handle's
// types.
func (c *collection) command(ops ...replica.Op) replica.Command {
	return replica.NewCommand(c.types.digest(), ops...)
}

// write implements core.
func (c *collection) write(ctx context.Context, r request, value any) (Outcome[empty], error) {
	if err := c.backend.prepareWrite(ctx); err != nil {
		return Outcome[empty]{}, err
	}
	op, err := c.prepareRequest(ctx, &r)
	if err != nil {
		return Outcome[empty]{}, err
	}
	if op.Act == replica.Add {
		return c.add(ctx, op, value)
	}
	var res *result
	var version Version
	if op.Act == replica.Remove {
		res, version, err = c.applyRemoval(ctx, op)
	} else {
		res, version, err = c.applyIdentified(ctx, c.command(op))
	}
	c.decodeResult(res, value)
	return res.outcome(version), err
}

// decodeResult decodes the value of a result into v, unless v is nil. It leaves the zero value if the result has no
// decodable value.
func (c *collection) decodeResult(a *result, v any) {
	if v != nil {
		_ = c.types.decodeValue(a.typ, a.Value.Data, v)
	}
}

// writeIf implements core.
func (c *collection) writeIf(ctx context.Context, old any, r request, value any) (Outcome[empty], error) {
	res, version, err := c.applyIf(ctx, old, r)
	if err != nil {
		return Outcome[empty]{}, err
	}
	if res.Problem != replica.None {
		c.decodeResult(res, value)
	}
	out := res.outcome(version)
	out.OK = res.Problem == replica.None || res.Problem == replica.Duplicate && identifiesItem(ctx)
	return out, nil
}

// applyIf executes an operation if its row has the value old or, if old is nil, does not exist.
func (c *collection) applyIf(ctx context.Context, old any, r request) (*result, Version, error) {
	if err := c.backend.prepareWrite(ctx); err != nil {
		return nil, 0, err
	}
	op, err := c.prepareRequest(ctx, &r)
	if err != nil {
		return nil, 0, err
	}
	check := replica.Check{Key: op.Key}
	if old != nil {
		if err := c.settleTypes(ctx, nil, old); err != nil {
			return nil, 0, err
		}
		was, err := c.encodeValue(old)
		if err != nil {
			return nil, 0, err
		}
		check.Value = &was
	}
	if op.Act == replica.Edit {
		op.TTL = c.remainingTTL(op.Key)
	}
	cmd := c.command(op)
	cmd.If = []replica.Check{check}
	return c.applyChecked(ctx, cmd)
}

// applyChecked executes a write with checks. If a check fails only because of the form of the stored value, it repeats the
// command; see adjustExpected.
func (c *collection) applyChecked(ctx context.Context, cmd replica.Command) (*result, Version, error) {
	id, err := c.backend.writeID(ctx)
	if err != nil {
		return new(result), 0, err
	}
	cmd.Identity = id.identity(&cmd, 0)
	if cmd.Identity != nil && cmd.Identity.Item == nil && cmd.Identity.Batch == nil { // such a failure must not be recorded
		cmd.Identity.Tentative = true // a client cannot tell whether values have several forms
		identity := cmd.Identity
		c.backend.inspect(func(m *stateMachine) {
			identity.Tentative = len(m.data.Schema().Types) > 1 || hasJSONValues(m.data.Schema())
		})
	}
	for given := cmd.Do; ; {
		res, version, err := c.backend.apply(ctx, cmd)
		if err != nil || res.Problem != replica.CheckFailed || res.Replayed {
			return res, version, err
		}
		adjusted := slices.ContainsFunc(cmd.If, func(check replica.Check) bool {
			return string(check.Key) == res.Key && c.adjustExpected(res, check.Value)
		})
		switch {
		case adjusted:
			cmd.Do = slices.Clone(cmd.Do)
			for i, op := range given {
				if string(op.Key) == res.Key && op.Value != "" {
					cmd.Do[i].Value = replica.Text(c.types.preserve(res.typ, res.Value.Data, string(op.Value)))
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
// type, or is JSON in another form. It then sets expected to the encoding that the replica compares with, and returns
// true.
func (c *collection) adjustExpected(a *result, expected *replica.Text) bool {
	if !a.OK || expected == nil || !c.types.equals(a.typ, a.Value.Data, string(*expected)) {
		return false
	}
	text, err := c.types.checkValue(a.typ, a.Value.Data)
	if err != nil || text == *expected {
		return false
	}
	*expected = text
	return true
}

// remainingTTL returns the TTL for an Edit of a row in nanoseconds, or zero if the row does not expire. For a
// client it returns zero, and the member fills in the TTL.
func (c *collection) remainingTTL(key replica.Text) (ttl int64) {
	c.backend.inspect(func(m *stateMachine) {
		if row, _ := m.data.Table().Get(string(key)); row.Expires != 0 {
			ttl = max(row.Expires-c.backend.now(), 1)
		}
	})
	return ttl
}

// count implements core.
func (c *collection) count(ctx context.Context, r request) (Outcome[int], error) {
	if err := c.backend.prepareWrite(ctx); err != nil {
		return Outcome[int]{}, err
	}
	op, err := c.prepareRequest(ctx, &r)
	if err != nil {
		return Outcome[int]{}, err
	}
	res, version, err := c.applyIdentified(ctx, c.command(op))
	return countOutcome(res.Count, version, res.Replayed), err
}

func countOutcome(n int, version Version, duplicate bool) Outcome[int] {
	return Outcome[int]{Value: n, OK: n > 0, Version: version, Duplicate: duplicate}
}
