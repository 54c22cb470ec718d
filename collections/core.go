package collections

import (
	"context"
	"encoding/json"
	"io"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// The compiler instantiates a generic type for each combination of type arguments and in each package that uses it,
// together with all generic types reachable from its fields and signatures. To keep compile time and binaries small,
// the generic code of this package only converts keys and values to pointers. Untyped code does all other work, and
// the generic code sees it only through the following interfaces. The same applies to the signatures of all methods of a
// type that other packages can reach, including unexported methods. A test in internal/arch checks the result.

// core is the untyped interface of the handles of all roles. Arguments of type any are pointers to the caller's keys,
// priorities and values.
type core interface {
	sourceStore
	close() error
	export(context.Context, io.Writer) error
	importLines(context.Context, io.Reader) (Outcome[int], error)
	// watch calls yield with the changes after a version, in order, until yield returns false.
	watch(ctx context.Context, from Version, yield func(*event) bool)

	// write executes an operation and decodes the value of its result into value, unless value is nil.
	write(ctx context.Context, r request, value any) (Outcome[empty], error)

	// writeIf executes an operation if its row has the value old or, if old is nil, does not exist. Otherwise OK is
	// false and value receives the existing value.
	writeIf(ctx context.Context, old any, r request, value any) (Outcome[empty], error)

	// writeAll executes operations atomically if all conditions hold. Otherwise OK is false and failedKey receives the key
	// of the first condition that failed.
	writeAll(ctx context.Context, conditions []condition, requests []request, failedKey any) (Outcome[empty], error)

	// writeMany executes operations in batches. Outcome.Value is the number of added or removed rows.
	writeMany(context.Context, iter.Seq[request]) (Outcome[int], error)

	// count executes an operation. Outcome.Value is the number of changed rows.
	count(context.Context, request) (Outcome[int], error)

	// update performs a read-modify-write on the row with a key. OK reports whether the row exists afterwards.
	update(ctx context.Context, key any, e updateFunc) (Outcome[empty], error)

	// The following methods are for queues.
	pop(context.Context, replica.Action) (*row, Outcome[empty], error) // returns nil if no entry is ready
	removeRange(ctx context.Context, from, to any, exclusive bool) (Outcome[int], error)
	push(ctx context.Context, r request, value any) (Outcome[empty], error) // decodes the replaced value into value
}

// replicaCore adds what only a *member and a *txn can do, because it needs a local replica.
type replicaCore interface {
	core
	length() int
	version() Version
	resume() Version
	strong(context.Context) error
	when() *When
	status() Status
	backup(context.Context, io.Writer) (Version, error)
	recoveryPlan(context.Context) (groups.Plan, error)
	recover(context.Context, groups.Plan) error
	merge(context.Context, string) error
	removeMember(context.Context, mosaik.PeerID) error

	// get looks up the key in an entryBuffer and stores its value in the entryBuffer. It returns false if the key is missing.
	get(*lookup) bool

	// scan calls yield with the rows of a table in a range, in the order of their keys, until yield returns false.
	scan(keys keyRange, yield func(*row) bool)

	// transact runs do on a copy of the collection, and retries until its writes commit without a conflict.
	transact(ctx context.Context, do func(context.Context, handle) error) (Version, error)

	// The following methods read lists. The index replica.Last selects the last element.
	at(i uint64) *row // returns nil if i is out of range
	list(yield func(int, *row) bool)
	position(value any) (int, bool)

	// The following methods are for queues.
	entry(key any) *row     // returns nil if the key is missing
	peek(highest bool) *row // returns nil if the queue is empty
	queue(descending bool, yield func(*row) bool)
	jobs(onlyFailed bool, yield func(*row, *replica.JobRow) bool)
	policy() JobPolicy
}

// txnCore adds what only a *txn can do.
type txnCore interface {
	// put adds a write to the transaction without making the transaction depend on the row.
	put(request)
}

// jobCore is the untyped interface of a queue's jobs. A *claimer implements it, and txnJobs within a transaction.
type jobCore interface {
	claim(ctx context.Context, lease time.Duration) (*job, error)
	enqueue(context.Context, []jobRequest) (Outcome[int], error)
	runPool(context.Context, Pool, takeFunc) error
	runPeriodic(ctx context.Context, p Periodic, build func(tick time.Time) []jobRequest) error
	setPolicy(context.Context, JobPolicy) (Version, error)
	applyToFailed(context.Context, replica.Action) (Outcome[int], error)
	// applyToLease executes an operation on a detached lease, and the operations in then as part of the same command.
	applyToLease(ctx context.Context, token LeaseToken, op func(replica.JobRef) replica.Op, then ...replica.Op) error
	completeLease(ctx context.Context, token LeaseToken, result json.RawMessage, next []jobRequest) error
	jobStatus(ctx context.Context, key any, wait bool) (JobStatus, error)

	setSchedule(context.Context, ScheduleSpec, jobRequest) error
	changeSchedule(context.Context, replica.Op) (found bool, err error)
	schedules(context.Context) ([]ScheduleInfo, error)

	// administer executes operations that do not depend on the queue's types. Outcome.Value is the number of changed jobs.
	administer(context.Context, ...replica.Op) (Outcome[int], error)
	purge(context.Context, JobState) (Outcome[int], error)
}

// request is an operation whose key, priority and value are not yet encoded.
type request struct {
	act replica.Action
	// key, priority and value point to the caller's arguments. They are nil if the action does not use them.
	key, priority, value any
	// index is a list index, or the new length for Truncate. otherIndex is the second index of a Swap.
	index, otherIndex uint64
	// ttl is the TTL of an entry or the delay of a job, in nanoseconds. Zero means none.
	ttl int64
}

// open joins the group of a collection. It does not wait for other nodes.
func open[K comparable, V any](net *mosaik.Network, k kind, name string, reader bool, opts []Option) (handle, error) {
	return openHandle(net, k, name, reader, typePairOf[K, V]{}, nil, opts)
}

// bufferWith returns a pooled entryBuffer that holds key. The caller must clear the entryBuffer and return it to the pool.
func bufferWith[K comparable, V any](h *handle, key K) *entryBufferOf[K, V] {
	s, _ := h.buffers.Get().(*entryBufferOf[K, V])
	if s == nil {
		s = new(entryBufferOf[K, V])
		s.query = s
	}
	s.key = key
	return s
}

// get returns the value of a key, unless the key is missing or has expired.
func get[K comparable, V any](h *handle, key K) (v V, ok bool) {
	s := bufferWith[K, V](h, key)
	ok = h.local.get(&s.lookup)
	if ok {
		v = s.value
	}
	s.clear()
	h.buffers.Put(s)
	return v, ok
}

// scan returns the rows of a table in a range, in key order. It skips rows that K and V cannot decode. Like watch, it
// is not inlined, because each calling method would contain a copy of it.
//
//go:noinline
func scan[K comparable, V any](h handle, keys keyRange) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		h.local.scan(keys, func(r *row) bool {
			var k K
			var v V
			return !r.read(&k, nil, &v) || yield(k, v)
		})
	}
}

// watch implements Watch; see [MapReader.Watch].
//
//go:noinline
func watch[K comparable, V any](ctx context.Context, h handle, from Version) iter.Seq[Change[K, V]] {
	return func(yield func(Change[K, V]) bool) {
		h.core.watch(ctx, from, func(e *event) bool {
			change, ok := decodeChange[K, V](e)
			return !ok || yield(change)
		})
	}
}

// decodeChange decodes a change. It returns false if the change must be skipped.
func decodeChange[K comparable, V any](e *event) (Change[K, V], bool) {
	out := Change[K, V]{At: e.at, Version: e.version, Resume: e.resume}
	ok := e.read(&out.Key, &out.New, &out.Old)
	out.Kind = e.kind
	return out, ok
}

// withValue returns an outcome with a value.
func withValue[V any](o Outcome[empty], value V) Outcome[V] {
	return Outcome[V]{Value: value, OK: o.OK, Version: o.Version, Evicted: o.Evicted, Duplicate: o.Duplicate}
}

// write executes an operation and decodes the value of its result into Outcome.Value.
func write[V any](ctx context.Context, h handle, r request) (Outcome[V], error) {
	var value V
	out, err := h.core.write(ctx, r, &value)
	return withValue(out, value), err
}

// writeIf executes an operation if a condition holds; see core. On success, Outcome.Value is written; otherwise it is
// the existing value.
func writeIf[V any](ctx context.Context, h handle, old any, r request, written V) (Outcome[V], error) {
	var value V
	out, err := h.core.writeIf(ctx, old, r, &value)
	if out.OK {
		value = written
	}
	return withValue(out, value), err
}

// writeKeys applies an action to the rows with the given keys.
func writeKeys[K any](ctx context.Context, h handle, act replica.Action, keys []K) (Outcome[int], error) {
	return h.core.writeMany(ctx, func(yield func(request) bool) {
		for i := range keys {
			if !yield(request{act: act, key: &keys[i]}) {
				return
			}
		}
	})
}

// updateFunc is the untyped form of the function passed to Update.
type updateFunc struct {
	// oldValue points to the function's argument, and newValue to its result.
	oldValue, newValue any
	// call runs the function. had reports whether the row exists, and the result whether it should exist afterwards.
	call func(had bool) bool
}

// update replaces the value of a row with the result of change.
func update[V any](ctx context.Context, h handle, key any, change func(V, bool) (V, bool)) (Outcome[V], error) {
	var oldValue, newValue V
	out, err := h.core.update(ctx, key, updateFunc{&oldValue, &newValue, func(had bool) (keep bool) {
		newValue, keep = change(oldValue, had)
		return keep
	}})
	if err != nil {
		return Outcome[V]{}, err
	}
	return withValue(out, newValue), nil
}

// keysOf returns the first element of each pair.
func keysOf[K, V any](pairs iter.Seq2[K, V]) iter.Seq[K] {
	return func(yield func(K) bool) {
		for k := range pairs {
			if !yield(k) {
				return
			}
		}
	}
}
