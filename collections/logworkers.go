package collections

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/eventlog"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// Workers is a named worker group of a [Log]. Any number of processes share its items, and each item is processed at least
// once. Items are jobs as in a [PriorityQueue], with leases, retries and dead letters. Other worker groups, cursors and reads
// are independent.
//
// The log creates the group when it is first used, and keeps it until Delete. A group prevents retention from removing
// items only with [KeepUnread]. Its methods are safe for concurrent use.
type Workers[T any] struct{ workersOps }

// workersOps provides the methods of [Workers] that do not depend on the type of the items.
type workersOps struct {
	group   eventlog.Workers
	options *workersOptions
}

// Workers returns a handle to the worker group with a name of 1 to 256 bytes. It does not contact the log.
func (l logOps[T]) Workers(name string, opts ...WorkersOption) *Workers[T] {
	o := new(workersOptions)
	for _, set := range opts {
		set(o)
	}
	return &Workers[T]{workersOps{l.store.NewWorkers(name, o.WorkersConfig), o}}
}

// WorkersOption configures a handle to a worker group.
type WorkersOption func(*workersOptions)

type workersOptions struct {
	eventlog.WorkersConfig
	onTrimmed func(*TrimmedError)
}

// OrderBy makes a field of the items their key. An item is not delivered before every earlier item with the same key is
// completed or has become a dead letter; see [StopAtDeadLetter]. Other keys continue meanwhile, until 100,000 items are open; [WorkersInfo].Note then
// names the item that they wait for.
//
// The field has its name in the JSON form of the item (see codec.JSON), with dots between the names of nested fields. As in
// encoding/json, a name that differs in case matches if the item lacks the exact name. Items that lack the field share one key.
// The field is stored when the group is created. A handle without the option uses the
// stored field, and a handle with another field fails.
func OrderBy(field string) WorkersOption {
	return func(o *workersOptions) { o.OrderBy = input.Text(field) }
}

// StopAtDeadLetter makes the later items of a key wait while the key has a dead letter, until that item is retried and completed,
// or purged. [WorkersInfo].Note reports such keys. The option requires [OrderBy].
//
// The group then never drops a dead letter, so MaxFailed and FailedTTL of its policy are zero. Dead letters count toward the limit
// of 100,000 open items instead.
//
// The option is stored in the group until Delete, and applies to all of its workers. It can be added to an existing group while
// that has no dead letters. Otherwise Take, TakeLease and RunPool fail with [ErrNotApplied] until those are retried or purged. A worker
// also adds the option to a group that another program has created in its place, or fails. That check takes one linearizable read per claim.
func StopAtDeadLetter() WorkersOption { return func(o *workersOptions) { o.StopsKeys = true } }

// StartAt sets where a new worker group starts. The default is [Oldest]. It has no effect on an existing group.
func StartAt(p Position) WorkersOption { return func(o *workersOptions) { o.Start = p.at } }

// OnTrimmed makes [Workers.RunPool] call f and continue when the group has lost items, instead of returning the error. f may be
// called concurrently. If it panics, RunPool returns the error.
func OnTrimmed(f func(*TrimmedError)) WorkersOption {
	return func(o *workersOptions) { o.onTrimmed = f }
}

// LogJob is an item of a [Log] that this process has claimed. Except for Item, it has the methods of [Job].
type LogJob[T any] struct {
	jobOps
	item Item[T]
}

// Item returns the job's item.
func (j *LogJob[T]) Item() Item[T] { return j.item }

// Take claims the oldest ready item, and waits if there is none or the log is offline. The item is hidden from the group's other
// workers for the duration of the lease, which must be at least 100 ms; see [PriorityQueue.Take].
//
// If retention has removed items that the group had not completed, one call of one worker fails with [ErrTrimmed], and the group
// continues with the oldest retained item. An item that T cannot decode is not returned, and counts as a failed attempt.
func (w *Workers[T]) Take(ctx context.Context, lease time.Duration) (*LogJob[T], error) {
	for {
		j, raw, err := w.group.Take(ctx, lease)
		if err != nil {
			return nil, err
		}
		out := &LogJob[T]{jobOps: jobOps{j}}
		if p := panics.Catch(func() { err = itemOf(raw, nil, &out.item) }); p != nil {
			err = fmt.Errorf("%w: offset %d: %w", ErrUndecodable, raw.Offset, p)
		}
		if err == nil {
			return out, nil
		}
		w.group.WarnUndecodable(err)
		_ = j.Fail(ctx, err) // otherwise the lease expires
	}
}

// RunPool processes the group's items with a pool of concurrent handlers until ctx is done. Results, leases and draining are as
// in [PriorityQueue.RunPool], and the handler's context has the trace context of the item's append.
//
// If the group has lost items, the pool that learns of it drains and returns [ErrTrimmed], unless the handle has the option
// [OnTrimmed].
func (w *Workers[T]) RunPool(ctx context.Context, pool Pool, handler func(ctx context.Context, job *LogJob[T]) error) error {
	if handler == nil {
		return fault.NotApplied(errors.New("the handler is nil"))
	}
	return w.group.RunPool(ctx, jobqueue.Pool(pool), func(ctx context.Context, lease time.Duration) (jobqueue.Job, func(context.Context) error, error) {
		for {
			job, err := w.Take(ctx, lease)
			if err == nil {
				return job.held, func(ctx context.Context) error { return handler(ctx, job) }, nil
			}
			if err := w.handleLoss(err); err != nil {
				return nil, nil, err
			}
		}
	})
}

// handleLoss passes a loss to the function of [OnTrimmed]. It returns err unless that function has handled it.
func (w workersOps) handleLoss(err error) error {
	loss, trimmed := errors.AsType[*TrimmedError](err)
	if !trimmed || w.options.onTrimmed == nil {
		return err
	}
	if p := panics.Isolate(func() { w.options.onTrimmed(loss) }); p != nil {
		return fmt.Errorf("%w; OnTrimmed: %w", err, p)
	}
	return nil
}

// LeasedItem is an item that [Workers.TakeLease] has claimed.
type LeasedItem[T any] struct {
	Token LeaseToken
	Item  Item[T]
	// Attempt is the number of the current attempt, starting at 1.
	Attempt int
	// LastError describes the latest failed attempt. It is empty if no attempt has failed.
	LastError string
	// Traceback is the traceback of that attempt, if it has one; see [JobInfo].
	Traceback string
	// Identity makes the writes for the item take effect once.
	Identity ItemIdentity
}

// TakeLease is like Take, but does not bind the lease to this process. Any handle to the group can use the token with
// ExtendLease, CompleteLease, FailLease and ReleaseLease.
//
// TakeLease returns false if no item becomes ready within wait. If wait is zero, it makes one linearizable check. With
// [WithIdempotencyKey], a repetition returns the same item and restarts its lease, or fails with [ErrLost] if that lease is over.
func (w *Workers[T]) TakeLease(ctx context.Context, lease, wait time.Duration) (out LeasedItem[T], ok bool, err error) {
	token, claimed, err := w.group.TakeLease(ctx, lease, wait, func(raw *eventlog.RawItem) error { return itemOf(raw, nil, &out.Item) })
	if claimed == nil {
		return LeasedItem[T]{}, false, err
	}
	return leasedItemOf(token, out.Item, claimed), true, nil
}

func leasedItemOf[T any](token string, item Item[T], claimed *eventlog.JobItem) LeasedItem[T] {
	failure := names.ParseFailure(claimed.Job.LastError)
	return LeasedItem[T]{LeaseToken(token), item, int(claimed.Job.Attempts), failure.Message, failure.Traceback, ItemIdentity(claimed.Identity)}
}

// FailedItem is a dead letter of a worker group.
type FailedItem[T any] struct {
	Item Item[T]
	// Unavailable is [ErrTrimmed] or [ErrUndecodable] if Item has no value, and nil otherwise.
	Unavailable error
	Attempts    int
	// Worker is the name of the node or the HTTP worker that made the last attempt, and LastError describes that attempt.
	Worker, LastError string
	// Traceback is the traceback of that attempt, if it has one; see [JobInfo].
	Traceback string
	// FailedAt is when the item became a dead letter, on the group's clock.
	FailedAt time.Time
}

// FailedJobs returns the dead letters in the order of their offsets. An error ends the sequence.
func (w *Workers[T]) FailedJobs(ctx context.Context) iter.Seq2[FailedItem[T], error] {
	return func(yield func(FailedItem[T], error) bool) {
		err := w.group.FailedJobs(ctx, func(x *eventlog.JobItem) bool {
			failure := names.ParseFailure(x.Job.LastError)
			out := FailedItem[T]{
				Attempts: int(x.Job.Attempts), Worker: x.Job.Worker, FailedAt: engine.TimeOrZero(x.Job.Since),
				LastError: failure.Message, Traceback: failure.Traceback,
			}
			if x.Item.Decode == nil {
				out.Unavailable = ErrTrimmed
			}
			out.Unavailable = itemOf(&x.Item, out.Unavailable, &out.Item)
			return yield(out, nil)
		})
		if err != nil {
			yield(FailedItem[T]{}, err)
		}
	}
}

// SetPolicy replaces the group's policy, and creates the group if necessary. The defaults differ from a queue's: an item
// becomes a dead letter after 20 attempts, and without a MaxFailed the group delivers no items while it has more than 10,000 dead
// letters. MaxFailed is at most 100,000, and the dead letters that it drops count as [Progress].Lost. See also [StopAtDeadLetter].
func (w workersOps) SetPolicy(ctx context.Context, p JobPolicy) error {
	return w.group.SetPolicy(ctx, collectionadmin.JobPolicy(p))
}

// Retry makes the dead letter or the delayed item with an offset ready, and resets its attempts. It reports whether there was
// such an item. A dead letter of an ordered group waits for the item of its key that is currently being processed.
func (w workersOps) Retry(ctx context.Context, offset uint64) (bool, error) {
	res, err := w.group.Administer(ctx, replica.Op{Act: replica.Retry}, offset)
	return res.OK, err
}

// RetryFailed is Retry for all dead letters. It returns their number.
func (w workersOps) RetryFailed(ctx context.Context) (int, error) {
	res, err := w.group.Administer(ctx, replica.Op{Act: replica.RetryFailed}, 0)
	return res.Count, err
}

// PurgeFailed removes all dead letters, and returns their number. The keys that they have stopped continue.
func (w workersOps) PurgeFailed(ctx context.Context) (int, error) {
	res, err := w.group.Administer(ctx, replica.Op{Act: replica.PurgeFailed}, 0)
	return res.Count, err
}

// Seek makes the group continue at a position, and creates the group if necessary.
//
// A position after the group's [Progress].Offset skips the unfinished items before it, and repeats no item that was started before the
// call. If the group has started items at or after the position, everything else stays as it is, and the skipped items count as
// completed. Such a move can take several writes, so after [ErrOutcomeUnknown], it may have skipped only some items.
//
// Any other move restarts the group: it forgets its open items, dead letters and [Progress].Lost, and delivers all items from the
// position on. A handler that loses its job may overlap with the next handlers until it notices the loss.
func (w workersOps) Seek(ctx context.Context, p Position) error {
	_, err := w.Move(ctx, p)
	return err
}

// Move is the effect of [Workers.Seek]. Workers that run during the call can change the numbers.
type Move struct {
	// From is the group's [Progress].Offset before the move, and To is the offset of the position.
	From, To uint64
	// Skipped is the number of unfinished items that the group will not deliver.
	Skipped uint64
	// Repeated is the number of items that the group has passed and will deliver again, including dead letters.
	Repeated uint64
	// Restarts reports whether the move restarts the group.
	Restarts bool
	// Claims is the number of jobs that their workers lose.
	Claims int
	// DeadLetters is the number of dead letters that the group forgets.
	DeadLetters int
}

// Move is like Seek, and also returns its effect. A repetition with [WithIdempotencyKey] reports only what it has changed itself.
func (w workersOps) Move(ctx context.Context, p Position) (Move, error) {
	m, err := w.group.Move(ctx, p.at)
	return Move(m), err
}

// PlanMove returns the effect that Seek would have. It is linearizable, and changes nothing.
func (w workersOps) PlanMove(ctx context.Context, p Position) (Move, error) {
	m, err := w.group.PlanMove(ctx, p.at)
	return Move(m), err
}

// Delete removes the group from the log, and reports whether it existed. Running calls of Take, TakeLease and RunPool fail with [ErrLost].
// A later call creates the group again.
func (w workersOps) Delete(ctx context.Context) (bool, error) { return w.group.Delete(ctx) }

// ExtendLease is [Job.Extend] for the lease of TakeLease or [Job.Detach]. If the token is malformed or its job is lost, the error
// wraps [ErrLost].
func (w workersOps) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	if err := engine.CheckLease(lease); err != nil {
		return err
	}
	return w.group.ApplyToLease(ctx, string(token), func(j replica.JobRef) replica.Op { return replica.ExtendOp(j, min(lease, engine.MaxLease)) })
}

// CompleteLease is [Job.Done] for a lease; see ExtendLease.
func (w workersOps) CompleteLease(ctx context.Context, token LeaseToken) error {
	return w.group.ApplyToLease(ctx, string(token), replica.CompleteOp)
}

// FailLease is [Job.Fail] for a lease; see ExtendLease.
func (w workersOps) FailLease(ctx context.Context, token LeaseToken, cause error) error {
	return w.group.ApplyToLease(ctx, string(token), func(j replica.JobRef) replica.Op { return jobqueue.FailureOp(j, cause) })
}

// ReleaseLease is [Job.Return] for a lease; see ExtendLease.
func (w workersOps) ReleaseLease(ctx context.Context, token LeaseToken, after time.Duration) error {
	return w.group.ApplyToLease(ctx, string(token), func(j replica.JobRef) replica.Op { return replica.ReleaseOp(j, max(after, 0)) })
}
