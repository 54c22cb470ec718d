package collections

import (
	"context"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// ErrOverflow reports that a sum does not fit the value type. It wraps [ErrNotApplied].
var ErrOverflow = fault.ErrOverflow

// ErrNotNumbers reports an Add on a collection whose values are not numbers. It wraps [ErrNotApplied]. Retrying does
// not help.
var ErrNotNumbers = fault.ErrNotNumbers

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
	return write[V](ctx, m.handle, engine.Request{Act: replica.Add, Key: &key, Value: &n, TTL: ttlOf(opts)})
}

// Add adds n to the value, as [Map.Add] does for a key. An empty cell counts as zero.
func (c *Cell[T]) Add(ctx context.Context, n T) (Outcome[T], error) {
	return write[T](ctx, c.handle, engine.Request{Act: replica.Add, Value: &n})
}
