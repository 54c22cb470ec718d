package collections

import (
	"context"
	"io"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// The compiler makes the code of a generic type anew for each pair of type arguments, and in each package of a program
// that uses it, together with all generic types that its fields and signatures lead to. So the generic code of this
// package only turns keys and values into pointers to them. The rest is the work of a *collection, which it knows as a
// core.

// core is a *collection. Arguments of type any are pointers to keys, priorities and values of the program.
type core interface {
	length() int
	version() Version
	resume() Version
	strong(context.Context) error
	close() error
	export(context.Context, io.Writer) error
	importLines(context.Context, io.Reader) (Outcome[int], error)
	when() *When
	status() Status
	backup(context.Context, io.Writer) (Version, error)
	recoveryPlan(context.Context) (groups.Plan, error)
	recover(context.Context, groups.Plan) error
	merge(context.Context, string) error
	removeMember(context.Context, mosaik.PeerID) error

	// get reads the value of the key in a slot into the slot. The result is false if there is none.
	get(*ask) bool

	// scan calls yield with the rows of a table in a range, in the order of their keys, until yield returns false.
	scan(keys keyRange, yield func(*row) bool)

	// watch calls yield with the changes after a version, in order, until yield returns false.
	watch(ctx context.Context, from Version, yield func(*event) bool)

	// write executes an operation, and reads the value of its answer into value, unless that is nil. ok is that of the
	// answer.
	write(ctx context.Context, r request, value any) (ok bool, v Version, err error)

	// writeIf executes an operation if the row of its key has the value old, or if there is no such row in case that
	// old is nil. If not, ok is false and value gets the existing value.
	writeIf(ctx context.Context, old any, r request, value any) (ok bool, v Version, err error)

	// writeMany executes operations in batches. The outcome has the number of rows that were added, or removed.
	writeMany(context.Context, iter.Seq[request]) (Outcome[int], error)

	// count executes an operation. The outcome has the number of rows that it has changed.
	count(context.Context, request) (Outcome[int], error)

	// update executes an edit of the row with a key. keep reports whether there is a row then.
	update(ctx context.Context, key any, e edit) (keep bool, v Version, err error)

	// transact calls do with a copy of the collection until its writes can take effect on the collection.
	transact(ctx context.Context, do func(context.Context, core) error) (Version, error)

	// put executes an operation of a transaction, which does not depend on what was there.
	put(request)

	// Lists. The position of the last element is replica.Last.
	at(i uint64) *row // nil: out of range
	list(yield func(int, *row) bool)
	position(value any) (int, bool)

	// Queues.
	entry(key any) *row    // nil: there is none
	end(highest bool) *row // nil: the queue is empty
	queue(descending bool, yield func(*row) bool)
	jobs(yield func(*row, replica.Job) bool)
	pop(context.Context, replica.Action) (*row, Version, error) // nil: the queue is empty
	removeRange(ctx context.Context, from, to any, exclusive bool) (Outcome[int], error)
	push(ctx context.Context, r request, value any) (Outcome[one], error) // reads the replaced value into value
	take(ctx context.Context, lease time.Duration) (*job, error)
	doJob(ctx context.Context, j *job, do func(context.Context) error)
}

// request is an operation of a program.
type request struct {
	act              replica.Action
	key, rank, value any // pointers; nil: the operation has none
	at, with         uint64
	ttl              int64
}

// open joins the group of a collection. It does not wait for other nodes.
func open[K comparable, V any](net *mosaik.Network, k kind, name string, reader bool, opts []Option) (handle, error) {
	return openHandle(net, k, name, reader, pairOf[K, V]{}, nil, opts)
}

// slotWith returns a slot with a key. Clear it and put it back after use.
func slotWith[K comparable, V any](h handle, key K) *slotOf[K, V] {
	s, _ := h.slots.Get().(*slotOf[K, V])
	if s == nil {
		s = new(slotOf[K, V])
		s.of, s.in = h.core, s
	}
	s.key = key
	return s
}

// get returns the value of a key that has not expired.
func get[K comparable, V any](h handle, key K) (v V, ok bool) {
	s := slotWith[K, V](h, key)
	if ok = h.core.get(&s.ask); ok {
		v = s.value
	}
	s.clear()
	h.slots.Put(s)
	return v, ok
}

// scan returns the rows of a table in a range, in the order of their keys. It skips those that do not fit the types of
// the program. As watch it is not inlined, since each method that calls it would have a copy.
//
//go:noinline
func scan[K comparable, V any](h handle, keys keyRange) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		h.core.scan(keys, func(r *row) bool {
			var k K
			var v V
			return !r.read(&k, nil, &v) || yield(k, v)
		})
	}
}

// watch implements Watch, see [MapReader.Watch].
//
//go:noinline
func watch[K comparable, V any](ctx context.Context, h handle, from Version) iter.Seq[Change[K, V]] {
	return func(yield func(Change[K, V]) bool) {
		h.core.watch(ctx, from, func(e *event) bool {
			out := Change[K, V]{At: e.at, Version: e.version, Resume: e.resume}
			if !e.read(&out.Key, &out.New, &out.Old) {
				return true
			}
			out.Kind = e.kind
			return yield(out)
		})
	}
}

// write executes an operation. The outcome has the value of the answer.
func write[V any](ctx context.Context, h handle, r request) (out Outcome[V], err error) {
	out.OK, out.Version, err = h.core.write(ctx, r, &out.Value)
	return out, err
}

// writeIf executes an operation if a condition holds, see core. The outcome then has OK and the value now; otherwise it
// has the existing value.
func writeIf[V any](ctx context.Context, h handle, old any, r request, now V) (out Outcome[V], err error) {
	if out.OK, out.Version, err = h.core.writeIf(ctx, old, r, &out.Value); out.OK {
		out.Value = now
	}
	return out, err
}

// deleteMany removes the rows of keys.
func deleteMany[K any](ctx context.Context, h handle, keys []K) (Outcome[int], error) {
	return h.core.writeMany(ctx, func(yield func(request) bool) {
		for i := range keys {
			if !yield(request{act: replica.Delete, key: &keys[i]}) {
				return
			}
		}
	})
}

// edit is a change of the value of a row by a function of the program.
type edit struct {
	was, now any                 // pointers to the value that the function gets, and to its result
	change   func(had bool) bool // whether there is a row before, and after
}

// update replaces the value of the row with a key by the result of a function.
func update[V any](ctx context.Context, h handle, key any, change func(V, bool) (V, bool)) (out Outcome[V], err error) {
	var was, now V
	out.OK, out.Version, err = h.core.update(ctx, key, edit{&was, &now, func(had bool) (keep bool) {
		now, keep = change(was, had)
		return keep
	}})
	if err == nil {
		out.Value = now
	}
	return out, err
}

// firsts returns the first values of pairs.
func firsts[K, V any](pairs iter.Seq2[K, V]) iter.Seq[K] {
	return func(yield func(K) bool) {
		for k := range pairs {
			if !yield(k) {
				return
			}
		}
	}
}
