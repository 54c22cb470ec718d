package collections

import (
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/jsonvalue"
)

// ErrOverflow reports that a sum does not fit the value type. It wraps [ErrNotApplied].
var ErrOverflow = fmt.Errorf("%w: the sum does not fit the value type", ErrNotApplied)

// ErrNotNumbers reports an Add on a collection whose values are not numbers. It wraps [ErrNotApplied]. Retrying does
// not help.
var ErrNotNumbers = fmt.Errorf("%w: the values are not numbers", ErrNotApplied)

// Add atomically adds n to the value of a key. A missing key counts as zero:
//
//	_, err := visits.Add(ctx, "home", 1)
//
// Add is a single write and never conflicts with concurrent calls, so prefer it to [Map.Update] for counters.
// Outcome.Value is the sum, and OK reports whether the key existed. An existing entry keeps its expiry; [TTL] applies
// only to an entry that Add creates.
//
// The value type must be an integer or float type, such as int, time.Duration or float64; otherwise Add fails with
// [ErrNotNumbers]. The type is checked at run time so that Add can be a method and works with [JSON] values. If the sum
// does not fit the type, or is infinite or NaN, Add changes nothing and fails with [ErrOverflow].
//
// In a collection with JSON values, n and the stored value must be numbers. The sum of two integers is exact, and other
// sums are computed as float64.
func (m *Map[K, V]) Add(ctx context.Context, key K, n V, opts ...PutOption) (Outcome[V], error) {
	return write[V](ctx, m.handle, request{act: replica.Add, key: &key, value: &n, ttl: ttlOf(opts)})
}

// Add adds n to the value, as [Map.Add] does for a key. An empty cell counts as zero.
func (c *Cell[T]) Add(ctx context.Context, n T) (Outcome[T], error) {
	return write[T](ctx, c.handle, request{act: replica.Add, value: &n})
}

// add executes an Add and decodes the sum into value. While some member does not support that operation, add falls back
// to a read-modify-write.
func (c *collection) add(ctx context.Context, op replica.Op, value any) (out Outcome[empty], err error) {
	if err := c.ensureDeclared(ctx); err != nil {
		return out, err
	}
	op.To = c.types.goType()
	identified := ctx.Value(writeIDKey{}) != nil // such a write needs members that support the operation
	supported := c.types.pin().row.Value != jsonvalue.Type || c.backend.replicasParseJSON(ctx)
	if cmd := c.command(op); supported && (identified || c.backend.supports(cmd)) {
		res, version, err := c.applyIdentified(ctx, cmd)
		if err == nil {
			err = c.sumError(res.Problem)
		}
		if identified || !errors.Is(err, groups.ErrUnsupportedByMember) {
			c.decodeResult(res, value)
			return res.outcome(version), err
		}
	}
	own, sum := c.types.pin().row.Value, ""
	_, out.Version, err = c.modifyRow(ctx, op.Key, func(row result) updateStep {
		was, err := c.types.checkValue(row.typ, row.Value.Data)
		if err != nil {
			return updateStep{err: notApplied(err)}
		}
		var problem replica.Problem
		sum, problem = replica.Sum(own, string(was), string(op.Value), string(op.To))
		if problem != replica.None {
			return updateStep{err: c.sumError(problem)}
		}
		out.OK = row.OK
		return c.putStep(op.Key, row.OK, replica.Text(sum))
	})
	if err == nil {
		err = c.types.decodeValue(own, sum, value)
	}
	return out, err
}

func (c *collection) sumError(p replica.Problem) error {
	switch p {
	case replica.NotNumbers:
		if c.types.pin().row.Value == jsonvalue.Type {
			return fmt.Errorf("%w: the amount and the stored value must be JSON numbers", ErrNotNumbers)
		}
		_, typ := replica.SplitType(c.types.pin().row.Value)
		return fmt.Errorf("%w: their type is %s", ErrNotNumbers, typ)
	case replica.Overflow:
		return ErrOverflow
	default:
		return nil
	}
}
