package collections

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// PriorityQueueClient reads and writes a [PriorityQueue], and processes its jobs, without holding a replica; see
// [MapClient]. Its workers keep their jobs when the member that it uses fails.
type PriorityQueueClient[P cmp.Ordered, K comparable, V any] struct {
	*clientHandle
	writer PriorityQueue[P, K, V]
}

// NewPriorityQueueClient returns a client of the queue with this name; see [NewMapClient]. [Bounded] applies if this
// client is the first to declare types.
func NewPriorityQueueClient[P cmp.Ordered, K comparable, V any](net *mosaik.Network, name string, opts ...Option) (*PriorityQueueClient[P, K, V], error) {
	c, w, err := openClientHandle(net, engine.KindQueue, name, typePairOf[K, V]{}, priorityPairOf[P]{}, opts)
	if err != nil {
		return nil, err
	}
	return &PriorityQueueClient[P, K, V]{c, PriorityQueue[P, K, V]{PriorityQueueReader[P, K, V]{w}}}, nil
}

// Get returns the value of a key. It returns false if the key is missing.
func (q *PriorityQueueClient[P, K, V]) Get(ctx context.Context, key K) (V, bool, error) {
	return found(fetchValue[V](ctx, q.core, client.RowQuery{Key: &key}))
}

// Has reports whether the queue contains a key.
func (q *PriorityQueueClient[P, K, V]) Has(ctx context.Context, key K) (bool, error) {
	_, ok, err := q.Get(ctx, key)
	return ok, err
}

// Lookup returns the entry for a key with its job state, and the version that it has read. OK reports whether the key
// exists.
func (q *PriorityQueueClient[P, K, V]) Lookup(ctx context.Context, key K) (Outcome[JobInfo[P, K, V]], error) {
	return q.fetch(ctx, client.RowQuery{Key: &key})
}

func (q *PriorityQueueClient[P, K, V]) fetch(ctx context.Context, query client.RowQuery) (out Outcome[JobInfo[P, K, V]], err error) {
	f, err := q.core.Fetch(ctx, query)
	var e Entry[P, K, V]
	out.Version = f.Version
	if err == nil && f.Found {
		err = f.Decode(&e.Key, &e.Priority, &e.Value)
		out.OK = err == nil
	}
	if out.OK {
		out.Value = jobInfoOf(e, &f.Job)
	}
	return out, err
}

// Min returns the oldest entry of the lowest priority. It returns false if the queue is empty.
func (q *PriorityQueueClient[P, K, V]) Min(ctx context.Context) (Entry[P, K, V], bool, error) {
	out, err := q.fetch(ctx, client.RowQuery{Selector: exchange.RowMin})
	return out.Value.Entry, out.OK, err
}

// Max returns the oldest entry of the highest priority. It returns false if the queue is empty.
func (q *PriorityQueueClient[P, K, V]) Max(ctx context.Context) (Entry[P, K, V], bool, error) {
	out, err := q.fetch(ctx, client.RowQuery{Selector: exchange.RowMax})
	return out.Value.Entry, out.OK, err
}

// Policy returns the queue's policy, with the defaults for the backoff filled in.
func (q *PriorityQueueClient[P, K, V]) Policy(ctx context.Context) (JobPolicy, error) {
	p, err := q.core.Policy(ctx)
	if err != nil {
		return JobPolicy{}, err
	}
	return JobPolicy(jobqueue.JobPolicyOf(p)), nil
}

func (q *PriorityQueueClient[P, K, V]) decodeEntry(_ int, f *client.Fetched) (e Entry[P, K, V], err error) {
	err = f.Decode(&e.Key, &e.Priority, &e.Value)
	return e, err
}

func (q *PriorityQueueClient[P, K, V]) decodeJob(position int, f *client.Fetched) (JobInfo[P, K, V], error) {
	e, err := q.decodeEntry(position, f)
	return jobInfoOf(e, &f.Job), err
}

// Page returns one page of entries with their job states.
func (q *PriorityQueueClient[P, K, V]) Page(ctx context.Context, query JobQuery) (Page[JobInfo[P, K, V]], error) {
	r := client.PageRequest{State: (*replica.JobState)(query.State), Cursor: query.Cursor, Skip: query.Skip, Limit: query.Limit}
	r.PushedBy = clientopt.ListingOf(ctx).PushedBy
	return readPage(ctx, q.core, r, q.decodeJob)
}

// Jobs returns all entries in the order in which Take considers them, page by page; see [MapClient.All] and
// [ErrListingAborted].
func (q *PriorityQueueClient[P, K, V]) Jobs(ctx context.Context) iter.Seq2[JobInfo[P, K, V], error] {
	return readAll(ctx, q.core, client.PageRequest{}, q.decodeJob)
}

// FailedJobs returns the dead letters, page by page; see [PriorityQueueReader.FailedJobs].
func (q *PriorityQueueClient[P, K, V]) FailedJobs(ctx context.Context) iter.Seq2[JobInfo[P, K, V], error] {
	return readAll(ctx, q.core, client.PageRequest{Order: exchange.FailureOrder}, q.decodeJob)
}

// Ascend returns the entries from the lowest priority to the highest, page by page.
func (q *PriorityQueueClient[P, K, V]) Ascend(ctx context.Context) iter.Seq2[Entry[P, K, V], error] {
	return readAll(ctx, q.core, client.PageRequest{Order: exchange.AscendingOrder}, q.decodeEntry)
}

// Descend returns the entries from the highest priority to the lowest, page by page.
func (q *PriorityQueueClient[P, K, V]) Descend(ctx context.Context) iter.Seq2[Entry[P, K, V], error] {
	return readAll(ctx, q.core, client.PageRequest{}, q.decodeEntry)
}

// PushIf is like PushAfter, but pushes the entry only if its key has the value *old or, if old is nil, is missing. OK reports
// whether it did. Outcome.Value is the value that the key had, or the zero value if it was missing.
func (q *PriorityQueueClient[P, K, V]) PushIf(ctx context.Context, old *V, delay time.Duration, priority P, key K, value V) (Outcome[V], error) {
	r := engine.Request{Act: replica.Push, Priority: &priority, Key: &key, Value: &value}
	if delay > 0 {
		r.Act, r.TTL = replica.Schedule, int64(delay)
	}
	var expected any
	if old != nil {
		expected = old
	}
	var previous V
	out, err := q.core.PushIf(ctx, expected, r, &previous)
	return withValue(out, previous), err
}

// TakeLease claims the ready job with the highest priority for the bearer of a token, and waits up to wait for one. It
// returns false if no job is ready by then. Unlike Take, it keeps nothing in this process: the lease lasts even if the
// client is closed, and any handle can extend or settle it with the token. The lease starts during the call.
//
// If the call is repeated with the same idempotency key (see [WithIdempotencyKey]), on any node, it returns the same job and
// restarts its lease. It fails with [ErrLost] if that job has been settled or lost in the meantime.
//
// Unlike the token from [Job.Detach], the token is no secret.
func (q *PriorityQueueClient[P, K, V]) TakeLease(ctx context.Context, lease, wait time.Duration) (LeasedJob[P, K, V], bool, error) {
	var j LeasedJob[P, K, V]
	if ok, err := q.leases.TakeLease(ctx, lease, wait, j.decode); !ok {
		return LeasedJob[P, K, V]{}, false, err
	}
	return j, true, nil
}

// Watch returns the changes after a version; see [MapClient.Watch]. New and Old are whole entries.
func (q *PriorityQueueClient[P, K, V]) Watch(ctx context.Context, from Version) iter.Seq[Change[K, Entry[P, K, V]]] {
	return q.writer.Watch(ctx, from)
}

// Changes returns the changes between a version and now; see [MapClient.Changes].
func (q *PriorityQueueClient[P, K, V]) Changes(ctx context.Context, from Version) iter.Seq2[Change[K, Entry[P, K, V]], error] {
	return readChanges(ctx, q.core, from, decodeQueueChange[P, K, V])
}

// Push is [PriorityQueue.Push].
func (q *PriorityQueueClient[P, K, V]) Push(ctx context.Context, priority P, key K, value V) (Outcome[V], error) {
	return q.writer.Push(ctx, priority, key, value)
}

// PushAfter is [PriorityQueue.PushAfter].
func (q *PriorityQueueClient[P, K, V]) PushAfter(ctx context.Context, delay time.Duration, priority P, key K, value V) (Outcome[V], error) {
	return q.writer.PushAfter(ctx, delay, priority, key, value)
}

// PushAll is [PriorityQueue.PushAll].
func (q *PriorityQueueClient[P, K, V]) PushAll(ctx context.Context, entries ...Entry[P, K, V]) (Outcome[int], error) {
	return q.writer.PushAll(ctx, entries...)
}

// Enqueue is [PriorityQueue.Enqueue].
func (q *PriorityQueueClient[P, K, V]) Enqueue(ctx context.Context, jobs ...JobSpec[P, K, V]) (Outcome[int], error) {
	return q.writer.Enqueue(ctx, jobs...)
}

// PopMin is [PriorityQueue.PopMin].
func (q *PriorityQueueClient[P, K, V]) PopMin(ctx context.Context) (Outcome[Entry[P, K, V]], error) {
	return q.writer.PopMin(ctx)
}

// PopMax is [PriorityQueue.PopMax].
func (q *PriorityQueueClient[P, K, V]) PopMax(ctx context.Context) (Outcome[Entry[P, K, V]], error) {
	return q.writer.PopMax(ctx)
}

// Remove is [PriorityQueue.Remove].
func (q *PriorityQueueClient[P, K, V]) Remove(ctx context.Context, key K) (Outcome[V], error) {
	return q.writer.Remove(ctx, key)
}

// RemoveMany is [PriorityQueue.RemoveMany].
func (q *PriorityQueueClient[P, K, V]) RemoveMany(ctx context.Context, keys ...K) (Outcome[int], error) {
	return q.writer.RemoveMany(ctx, keys...)
}

// SetPriority is [PriorityQueue.SetPriority].
func (q *PriorityQueueClient[P, K, V]) SetPriority(ctx context.Context, key K, priority P) (Outcome[V], error) {
	return q.writer.SetPriority(ctx, key, priority)
}

// SetValue is [PriorityQueue.SetValue].
func (q *PriorityQueueClient[P, K, V]) SetValue(ctx context.Context, key K, value V) (Outcome[V], error) {
	return q.writer.SetValue(ctx, key, value)
}

// CompareAndSwap is [PriorityQueue.CompareAndSwap].
func (q *PriorityQueueClient[P, K, V]) CompareAndSwap(ctx context.Context, key K, old, new V) (Outcome[V], error) {
	return q.writer.CompareAndSwap(ctx, key, old, new)
}

// CompareAndRemove is [PriorityQueue.CompareAndRemove].
func (q *PriorityQueueClient[P, K, V]) CompareAndRemove(ctx context.Context, key K, old V) (Outcome[V], error) {
	return q.writer.CompareAndRemove(ctx, key, old)
}

// RemoveRange is [PriorityQueue.RemoveRange].
func (q *PriorityQueueClient[P, K, V]) RemoveRange(ctx context.Context, lo, hi P) (Outcome[int], error) {
	return q.writer.RemoveRange(ctx, lo, hi)
}

// RemoveBelow is [PriorityQueue.RemoveBelow].
func (q *PriorityQueueClient[P, K, V]) RemoveBelow(ctx context.Context, p P) (Outcome[int], error) {
	return q.writer.RemoveBelow(ctx, p)
}

// RemoveAbove is [PriorityQueue.RemoveAbove].
func (q *PriorityQueueClient[P, K, V]) RemoveAbove(ctx context.Context, p P) (Outcome[int], error) {
	return q.writer.RemoveAbove(ctx, p)
}

// Clear is [PriorityQueue.Clear].
func (q *PriorityQueueClient[P, K, V]) Clear(ctx context.Context) (Outcome[int], error) {
	return q.writer.Clear(ctx)
}

// Import is [PriorityQueue.Import].
func (q *PriorityQueueClient[P, K, V]) Import(ctx context.Context, r io.Reader) (Outcome[int], error) {
	return q.writer.Import(ctx, r)
}

// Retry is [PriorityQueue.Retry].
func (q *PriorityQueueClient[P, K, V]) Retry(ctx context.Context, key K) (Outcome[V], error) {
	return q.writer.Retry(ctx, key)
}

// RetryFailed is [PriorityQueue.RetryFailed].
func (q *PriorityQueueClient[P, K, V]) RetryFailed(ctx context.Context) (Outcome[int], error) {
	return q.writer.RetryFailed(ctx)
}

// PurgeFailed is [PriorityQueue.PurgeFailed].
func (q *PriorityQueueClient[P, K, V]) PurgeFailed(ctx context.Context) (Outcome[int], error) {
	return q.writer.PurgeFailed(ctx)
}

// SetPolicy is [PriorityQueue.SetPolicy].
func (q *PriorityQueueClient[P, K, V]) SetPolicy(ctx context.Context, p JobPolicy) (Version, error) {
	return q.writer.SetPolicy(ctx, p)
}

// Take is [PriorityQueue.Take].
func (q *PriorityQueueClient[P, K, V]) Take(ctx context.Context, lease time.Duration) (*Job[P, K, V], error) {
	return q.writer.Take(ctx, lease)
}

// RunPool is [PriorityQueue.RunPool].
func (q *PriorityQueueClient[P, K, V]) RunPool(ctx context.Context, pool Pool, handler func(ctx context.Context, job *Job[P, K, V]) error) error {
	return q.writer.RunPool(ctx, pool, handler)
}

// RunPeriodic is [PriorityQueue.RunPeriodic].
func (q *PriorityQueueClient[P, K, V]) RunPeriodic(ctx context.Context, periodic Periodic, build func(tick time.Time) JobSpec[P, K, V]) error {
	return q.writer.RunPeriodic(ctx, periodic, build)
}

// ExtendLease is [PriorityQueue.ExtendLease].
func (q *PriorityQueueClient[P, K, V]) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	return q.writer.ExtendLease(ctx, token, lease)
}

// CompleteLease is [PriorityQueue.CompleteLease].
func (q *PriorityQueueClient[P, K, V]) CompleteLease(ctx context.Context, token LeaseToken) error {
	return q.writer.CompleteLease(ctx, token)
}

// FailLease is [PriorityQueue.FailLease].
func (q *PriorityQueueClient[P, K, V]) FailLease(ctx context.Context, token LeaseToken, cause error) error {
	return q.writer.FailLease(ctx, token, cause)
}

// ReleaseLease is [PriorityQueue.ReleaseLease].
func (q *PriorityQueueClient[P, K, V]) ReleaseLease(ctx context.Context, token LeaseToken, after time.Duration) error {
	return q.writer.ReleaseLease(ctx, token, after)
}

// CompleteLeaseWith is [PriorityQueue.CompleteLeaseWith].
func (q *PriorityQueueClient[P, K, V]) CompleteLeaseWith(ctx context.Context, token LeaseToken, result json.RawMessage, next ...JobSpec[P, K, V]) error {
	return q.writer.CompleteLeaseWith(ctx, token, result, next...)
}

// JobStatus is [PriorityQueue.JobStatus].
func (q *PriorityQueueClient[P, K, V]) JobStatus(ctx context.Context, key K) (JobStatus, error) {
	return q.writer.JobStatus(ctx, key)
}

// Wait is [PriorityQueue.Wait].
func (q *PriorityQueueClient[P, K, V]) Wait(ctx context.Context, key K) (JobStatus, error) {
	return q.writer.Wait(ctx, key)
}

// SetSchedule is [PriorityQueue.SetSchedule].
func (q *PriorityQueueClient[P, K, V]) SetSchedule(ctx context.Context, spec ScheduleSpec, template JobSpec[P, K, V]) error {
	return q.writer.SetSchedule(ctx, spec, template)
}

// Schedules is [PriorityQueue.Schedules].
func (q *PriorityQueueClient[P, K, V]) Schedules(ctx context.Context) ([]ScheduleInfo, error) {
	return q.writer.Schedules(ctx)
}

// SetSchedulePaused is [PriorityQueue.SetSchedulePaused].
func (q *PriorityQueueClient[P, K, V]) SetSchedulePaused(ctx context.Context, name string, paused bool) (found bool, err error) {
	return q.writer.SetSchedulePaused(ctx, name, paused)
}

// DeleteSchedule is [PriorityQueue.DeleteSchedule].
func (q *PriorityQueueClient[P, K, V]) DeleteSchedule(ctx context.Context, name string) (found bool, err error) {
	return q.writer.DeleteSchedule(ctx, name)
}

// SetPaused is [PriorityQueue.SetPaused].
func (q *PriorityQueueClient[P, K, V]) SetPaused(ctx context.Context, paused bool) error {
	return q.writer.SetPaused(ctx, paused)
}

// ClearAll is [PriorityQueue.ClearAll].
func (q *PriorityQueueClient[P, K, V]) ClearAll(ctx context.Context) (Outcome[int], error) {
	return q.writer.ClearAll(ctx)
}

// Purge is [PriorityQueue.Purge].
func (q *PriorityQueueClient[P, K, V]) Purge(ctx context.Context, state JobState) (Outcome[int], error) {
	return q.writer.Purge(ctx, state)
}

// RetryMany is [PriorityQueue.RetryMany].
func (q *PriorityQueueClient[P, K, V]) RetryMany(ctx context.Context, keys ...K) (Outcome[int], error) {
	return q.writer.RetryMany(ctx, keys...)
}

// RetryDelayed is [PriorityQueue.RetryDelayed].
func (q *PriorityQueueClient[P, K, V]) RetryDelayed(ctx context.Context) (Outcome[int], error) {
	return q.writer.RetryDelayed(ctx)
}
