package collections

import (
	"context"
	"fmt"
	"iter"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// What the kinds have in common: writes that concern one row or many.

// frozen returns an immutable copy of the collection, or nil if the handle is closed.
func (c *collection) frozen() (f *replica.Frozen) {
	c.see(func(m *machine) { f = m.freeze() })
	return f
}

// refused marks err as [ErrNotApplied]: the write was not sent.
func refused(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("collections: %w: %w", ErrNotApplied, err)
}

// refuse is refused, and a transaction has no effect then.
func (c *collection) refuse(err error) error {
	if err != nil && c.txn != nil {
		c.txn.fail(err)
	}
	return refused(err)
}

// keyed returns the ordered encoding of a key, empty if there is none.
func (c *collection) keyed(key any) (replica.Text, error) {
	k, err := c.types.keyText(key)
	return replica.Text(k), c.refuse(err)
}

// valued returns the encoding of a value.
func (c *collection) valued(value any) (replica.Text, error) {
	v, err := c.types.valueText(value)
	return replica.Text(v), c.refuse(err)
}

// operation encodes a request.
func (c *collection) operation(r *request) (op replica.Op, err error) {
	op = replica.Op{Act: r.act, At: r.at, With: r.with, TTL: r.ttl}
	k, v, err := c.types.texts(r.key, r.value)
	op.Key, op.Value, err = replica.Text(k), replica.Text(v), c.refuse(err)
	if err == nil && r.rank != nil {
		op.To, err = c.ranked(r.rank)
	}
	return op, err
}

// command returns a command for operations. It has no effect on a collection with other types.
func (c *collection) command(ops ...replica.Op) replica.Command {
	return replica.NewCommand(c.types.digest(), ops...)
}

// write implements core.
func (c *collection) write(ctx context.Context, r request, value any) (ok bool, version Version, err error) {
	op, err := c.operation(&r)
	if err != nil {
		return false, 0, err
	}
	if op.Act == replica.Add {
		return c.add(ctx, op, value)
	}
	a, version, err := c.apply(ctx, c.command(op))
	c.met(a, value)
	return a.OK, version, err
}

// met decodes the value in an answer, unless v is nil. It leaves the zero value if the answer has none that fits.
func (c *collection) met(a *wrote, v any) {
	if v != nil {
		_ = c.types.valueAs(a.typ, a.Value.Data, v)
	}
}

// writeIf implements core.
func (c *collection) writeIf(ctx context.Context, old any, r request, value any) (ok bool, version Version, err error) {
	op, err := c.operation(&r)
	if err != nil {
		return false, 0, err
	}
	check := replica.Check{Key: op.Key}
	if old != nil {
		was, err := c.valued(old)
		if err != nil {
			return false, 0, err
		}
		check.Value = &was
	}
	if op.Act == replica.Edit {
		op.TTL = c.expiry(op.Key)
	}
	cmd := c.command(op)
	cmd.If = []replica.Check{check}
	for {
		a, version, err := c.apply(ctx, cmd)
		switch {
		case err != nil:
			return false, 0, err
		case a.Problem == replica.None:
			return true, version, nil
		case !c.sameAs(a, check.Value):
			c.met(a, value)
			return false, version, nil
		}
	}
}

// sameAs reports whether the value that a condition has met is the expected one all the same, written with another
// version of the type. Then it makes expected what the replica compares with.
func (c *collection) sameAs(a *wrote, expected *replica.Text) bool {
	if !a.OK || expected == nil || !c.types.equals(a.typ, a.Value.Data, string(*expected)) {
		return false
	}
	text, err := c.types.seen(a.typ, a.Value.Data)
	if err != nil || text == *expected {
		return false
	}
	*expected = text
	return true
}

// expiry returns the TTL of an Edit of a row.
func (c *collection) expiry(key replica.Text) (ttl int64) {
	c.see(func(m *machine) {
		if row, _ := m.data.Table().Get(string(key)); row.Expires != 0 {
			ttl = max(row.Expires-c.now(), 1)
		}
	})
	return ttl
}

// count implements core.
func (c *collection) count(ctx context.Context, r request) (Outcome[int], error) {
	a, version, err := c.apply(ctx, c.command(replica.Op{Act: r.act, At: r.at}))
	return counted(a.Count, version), err
}

func counted(n int, version Version) Outcome[int] {
	return Outcome[int]{Value: n, OK: n > 0, Version: version}
}

const (
	batchSize = 256 << 10 // bytes of operations in one command; a single larger operation has its own
	opSize    = 64        // upper bound for the encoded size of an operation without its texts
)

// writeMany implements core. If a request cannot be encoded, nothing is written.
func (c *collection) writeMany(ctx context.Context, all iter.Seq[request]) (Outcome[int], error) {
	var ops []replica.Op
	for r := range all {
		op, err := c.operation(&r)
		if err != nil {
			return Outcome[int]{}, err
		}
		ops = append(ops, op)
	}
	return c.batches(ctx, ops)
}

// batches executes operations in batches. The outcome has the number of rows that all completed batches have removed,
// if the operations are deletions, or else added. If an operation is too large for a command, nothing is written.
func (c *collection) batches(ctx context.Context, ops []replica.Op) (Outcome[int], error) {
	for i := range ops {
		if ops[i].Size()+opSize > groups.MaxCallBytes {
			return Outcome[int]{}, refused(groups.ErrTooLarge)
		}
	}
	version, sum, evicted := c.version(), 0, false
	var err error
	for len(ops) > 0 {
		n, size := 0, 0
		for n < len(ops) && (n == 0 || size+ops[n].Size()+opSize <= batchSize) {
			size += ops[n].Size() + opSize
			n++
		}
		var a *wrote
		var v Version
		if act := ops[0].Act; act == replica.Push || act == replica.Schedule {
			var full bool
			if a, full, v, err = c.pushAll(ctx, ops[:n]); full && err == nil {
				evicted, err = true, c.refuse(ErrQueueFull)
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
	out := counted(sum, version)
	out.Evicted = evicted
	return out, err
}
