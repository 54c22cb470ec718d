package collections

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// MapWrite is an atomic write to several keys of a map; see [Map.Apply].
type MapWrite[K comparable, V any] struct {
	If     []Condition[K, V]
	Put    []MapPut[K, V]
	Delete []K
	// Add holds numbers to add to the values of keys, as in [Map.Add]. If one sum fails, the whole write fails.
	Add map[K]V
}

// Condition requires that a key has a value or, if Absent is set, that the key is missing.
type Condition[K comparable, V any] struct {
	Key    K
	Value  V
	Absent bool
}

// MapPut sets the value of a key. The entry expires after TTL, unless that is zero; see [TTL].
type MapPut[K comparable, V any] struct {
	Key   K
	Value V
	TTL   time.Duration
}

// Apply performs the adds, then the puts and then the deletes of w in one atomic write, if all of its conditions hold. OK
// reports whether they did; if not, Outcome.Value is the key of the first condition that failed. Values are compared by their
// encodings. The keys and values of w are limited to 1 MiB together.
func (m *Map[K, V]) Apply(ctx context.Context, w MapWrite[K, V]) (Outcome[K], error) {
	conditions := make([]condition, len(w.If))
	for i := range w.If {
		conditions[i].key = &w.If[i].Key
		if !w.If[i].Absent {
			conditions[i].value = &w.If[i].Value
		}
	}
	requests := make([]request, 0, len(w.Add)+len(w.Put)+len(w.Delete))
	for key, n := range w.Add {
		requests = append(requests, request{act: replica.Add, key: &key, value: &n})
	}
	for i := range w.Put {
		p := &w.Put[i]
		requests = append(requests, request{act: replica.Put, key: &p.Key, value: &p.Value, ttl: ttlOf([]PutOption{TTL(p.TTL)})})
	}
	for i := range w.Delete {
		requests = append(requests, request{act: replica.Delete, key: &w.Delete[i]})
	}
	var failed K
	out, err := m.core.writeAll(ctx, conditions, requests, &failed)
	return withValue(out, failed), err
}

// condition is the untyped form of a Condition. value is nil if the key must be missing.
type condition struct{ key, value any }

// writeAll implements core.
func (c *collection) writeAll(ctx context.Context, conditions []condition, requests []request, failedKey any) (out Outcome[empty], err error) {
	if err := c.ensureDeclared(ctx); err != nil {
		return out, err
	}
	ops := make([]replica.Op, len(requests))
	size := 0 // stops the encoding of a write that is too large, which may be far larger than its JSON
	for i := range requests {
		if ops[i], err = c.encodeRequest(&requests[i]); err != nil {
			return out, err
		}
		size += ops[i].Size()
		if size > groups.MaxCallBytes {
			return out, c.reject(groups.ErrTooLarge)
		}
	}
	cmd := c.command(c.withCheckedAdds(ops)...)
	for _, cond := range conditions {
		key, value, err := c.types.encode(cond.key, cond.value)
		if err != nil {
			return out, c.reject(err)
		}
		size += len(key) + len(value)
		if size > groups.MaxCallBytes {
			return out, c.reject(groups.ErrTooLarge)
		}
		check := replica.Check{Key: replica.Text(key)}
		if cond.value != nil {
			check.Value = new(replica.Text(value))
		}
		cmd.If = append(cmd.If, check)
	}
	res, version, err := c.applyChecked(ctx, cmd)
	if err == nil {
		err = c.sumError(res.Problem)
	}
	if err == nil && res.Conflicted() {
		_ = c.types.decodeKey(res.Key, failedKey) // the handle has encoded this key
	}
	out = res.outcome(version)
	out.OK = err == nil && !res.Conflicted()
	return out, err
}

// withCheckedAdds makes the Add operations at the start of ops atomic, if there are any. It sorts them, so that a repetition with
// an idempotency key is the same request.
func (c *collection) withCheckedAdds(ops []replica.Op) []replica.Op {
	n, limit := 0, c.types.goType()
	for ; n < len(ops) && ops[n].Act == replica.Add; n++ {
		ops[n].To = limit
	}
	if n == 0 {
		return ops
	}
	slices.SortFunc(ops[:n], func(a, b replica.Op) int { return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Value, b.Value)) })
	return slices.Insert(ops, 0, replica.Op{Act: replica.CheckAdds})
}
