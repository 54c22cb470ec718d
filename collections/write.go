package collections

import (
	"context"
	"fmt"
	"iter"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/sentinel"
)

// This file implements the single-row and batch writes that all kinds share.

// frozen returns an immutable copy of the collection, or nil if the handle is closed.
func (c *collection) frozen() (f *replica.Frozen) {
	c.inspect(func(m *stateMachine) { f = m.freeze() })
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
	if err != nil && c.txn != nil {
		c.txn.fail(err)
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
func (c *collection) write(ctx context.Context, r request, value any) (ok bool, version Version, err error) {
	op, err := c.encodeRequest(&r)
	if err != nil {
		return false, 0, err
	}
	if op.Act == replica.Add {
		return c.add(ctx, op, value)
	}
	res, version, err := c.apply(ctx, c.command(op))
	c.decodeResult(res, value)
	return res.OK, version, err
}

// decodeResult decodes the value of a result into v, unless v is nil. It leaves the zero value if the result has no
// decodable value.
func (c *collection) decodeResult(a *result, v any) {
	if v != nil {
		_ = c.types.decodeValue(a.typ, a.Value.Data, v)
	}
}

// writeIf implements core.
func (c *collection) writeIf(ctx context.Context, old any, r request, value any) (ok bool, version Version, err error) {
	op, err := c.encodeRequest(&r)
	if err != nil {
		return false, 0, err
	}
	check := replica.Check{Key: op.Key}
	if old != nil {
		was, err := c.encodeValue(old)
		if err != nil {
			return false, 0, err
		}
		check.Value = &was
	}
	if op.Act == replica.Edit {
		op.TTL = c.remainingTTL(op.Key)
	}
	cmd := c.command(op)
	cmd.If = []replica.Check{check}
	for {
		res, version, err := c.apply(ctx, cmd)
		switch {
		case err != nil:
			return false, 0, err
		case res.Problem == replica.None:
			return true, version, nil
		case !c.adjustExpected(res, check.Value):
			c.decodeResult(res, value)
			return false, version, nil
		}
	}
}

// adjustExpected handles a check that failed only because the stored value was written with another version of the
// type. It then sets expected to the encoding that the replica compares with, and returns true.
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

// remainingTTL returns the TTL for an Edit of a row in nanoseconds, or zero if the row does not expire.
func (c *collection) remainingTTL(key replica.Text) (ttl int64) {
	c.inspect(func(m *stateMachine) {
		if row, _ := m.data.Table().Get(string(key)); row.Expires != 0 {
			ttl = max(row.Expires-c.now(), 1)
		}
	})
	return ttl
}

// count implements core.
func (c *collection) count(ctx context.Context, r request) (Outcome[int], error) {
	op, err := c.encodeRequest(&r)
	if err != nil {
		return Outcome[int]{}, err
	}
	res, version, err := c.apply(ctx, c.command(op))
	return countOutcome(res.Count, version), err
}

func countOutcome(n int, version Version) Outcome[int] {
	return Outcome[int]{Value: n, OK: n > 0, Version: version}
}

const (
	// batchSize is the maximum size of the operations in one command, in bytes. A larger operation is sent alone.
	batchSize = 256 << 10
	// opOverhead is an upper bound on the encoded size of an operation without its strings, in bytes.
	opOverhead = 64
)

// writeMany implements core. If a request cannot be encoded, nothing is written.
func (c *collection) writeMany(ctx context.Context, all iter.Seq[request]) (Outcome[int], error) {
	var ops []replica.Op
	for r := range all {
		op, err := c.encodeRequest(&r)
		if err != nil {
			return Outcome[int]{}, err
		}
		ops = append(ops, op)
	}
	return c.writeBatches(ctx, ops)
}

// writeBatches executes operations in batches. Outcome.Value is the number of rows that the completed batches removed
// (for deletes) or added (otherwise). If an operation is too large for a command, nothing is written.
func (c *collection) writeBatches(ctx context.Context, ops []replica.Op) (Outcome[int], error) {
	for i := range ops {
		if ops[i].Size()+opOverhead > groups.MaxCallBytes {
			return Outcome[int]{}, notApplied(groups.ErrTooLarge)
		}
	}
	version, sum, evicted := c.version(), 0, false
	var err error
	for len(ops) > 0 {
		n, size := 0, 0
		for n < len(ops) && (n == 0 || size+ops[n].Size()+opOverhead <= batchSize) {
			size += ops[n].Size() + opOverhead
			n++
		}
		var a *result
		var v Version
		if act := ops[0].Act; act == replica.Push || act == replica.Schedule {
			var full bool
			if a, full, v, err = c.pushAll(ctx, ops[:n]); full && err == nil {
				evicted, err = true, c.reject(ErrQueueFull)
			}
		} else {
			a, v, err = c.apply(ctx, c.command(ops[:n]...))
		}
		if err != nil {
			break
		}
		if ops[0].Act == replica.Delete {
			sum += a.Count
		} else {
			sum += a.Added
		}
		version, ops, evicted = v, ops[n:], evicted || a.Evicted
	}
	out := countOutcome(sum, version)
	out.Evicted = evicted
	return out, err
}
