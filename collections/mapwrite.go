package collections

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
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
// encodings. The keys and values of w are limited to 4 MiB together.
func (m *Map[K, V]) Apply(ctx context.Context, w MapWrite[K, V]) (Outcome[K], error) {
	conditions := make([]engine.Condition, len(w.If))
	for i := range w.If {
		conditions[i].Key = &w.If[i].Key
		if !w.If[i].Absent {
			conditions[i].Value = &w.If[i].Value
		}
	}
	requests := make([]engine.Request, 0, len(w.Add)+len(w.Put)+len(w.Delete))
	for key, n := range w.Add {
		requests = append(requests, engine.Request{Act: replica.Add, Key: &key, Value: &n})
	}
	for i := range w.Put {
		p := &w.Put[i]
		requests = append(requests, engine.Request{Act: replica.Put, Key: &p.Key, Value: &p.Value, TTL: ttlOf([]PutOption{TTL(p.TTL)})})
	}
	for i := range w.Delete {
		requests = append(requests, engine.Request{Act: replica.Delete, Key: &w.Delete[i]})
	}
	var failed K
	out, err := m.core.WriteAll(ctx, conditions, requests, &failed)
	return withValue(out, failed), err
}
