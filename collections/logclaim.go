package collections

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// A worker claims items in three steps: it waits at a member until the group has work (logAwaitJobs), executes a claim, and
// reads the claimed items (logFetch). The handle's claimer then tracks, renews and settles them like the jobs of a queue.

var errWorkersDeleted = notApplied(fmt.Errorf("%w: the worker group was deleted", ErrLost))

// workers is the untyped part of [Workers].
type workers struct {
	store   logStore
	name    string
	options workersOptions
	// invalid is the error for an invalid name, which all methods return.
	invalid error
	warned  sync.Once // see warnUndecodable

	// calls holds the waiting calls of Take. The interface keeps generic code from instantiating a claiming.Queue; see core.
	calls interface {
		Wait(ctx context.Context, lease time.Duration) (takenItem, error)
		Len() int
	}

	// mu guards the following fields.
	mu sync.Mutex
	// opened reports whether the group is known to exist. fresh is the replica.ClaimRequest.Fresh of the next claim.
	opened, fresh bool

	// Only the claim loop uses the following fields.

	// slot deduplicates claims, so that a claim with an unknown outcome can be repeated.
	slot replica.Identity
	// loss is a loss that no call has received yet, or nil.
	loss *TrimmedError
}

func newWorkers(store logStore, name string, opts []WorkersOption) *workers {
	w := &workers{store: store, slot: replica.Identity{Mode: replica.BySlot}}
	rand.Read(w.slot.ID[:])
	cl := store.(*logCore).claimer
	w.calls = claiming.NewQueue(cl.claimCtx, cl.start, func() claiming.Source[takenItem] { return &itemClaims{workers: w} })
	for _, opt := range opts {
		opt(&w.options)
	}
	w.name, w.invalid = consumerName("worker group", name)
	if w.invalid == nil && w.options.orderBy != "" {
		_, w.invalid = consumerName("field", w.options.orderBy)
	}
	if w.invalid == nil && w.options.stopsKeys && w.options.orderBy == "" {
		w.invalid = rejected(errors.New("a worker group can stop at dead letters only if it is ordered by a field"))
	}
	return w
}

// create creates the group at a position unless it exists. It reports whether it has created the group at the oldest item of a
// log that is not empty.
func (w *workers) create(ctx context.Context, at Position) (fresh bool, err error) {
	if w.invalid != nil {
		return false, w.invalid
	}
	l, field := w.store.(*logCore), w.options.orderBy
	start, err := l.locateStart(ctx, at)
	if err == nil && field != "" {
		err = l.checkField(ctx, field)
	}
	if err != nil {
		return false, asNotApplied(err)
	}
	open := replica.OpenWorkersOp(w.name, field, start.At.Offset)
	if w.options.stopsKeys {
		open = replica.StoppingKeys(open)
	}
	switch res, err := l.execute(ctx, open); {
	case err != nil:
		return false, asNotApplied(err)
	case res.Problem == replica.QueueFull:
		return false, errTooManyConsumers("worker group")
	case res.Problem == replica.CheckFailed:
		return false, rejected(fmt.Errorf("worker group %q has dead letters whose keys have continued; retry or purge them before it can stop at dead letters", w.name))
	case field != "" && res.Key == "":
		return false, rejected(fmt.Errorf("worker group %q is not ordered; delete it or use another name to order by %q", w.name, field))
	case field != "" && res.Key != field:
		return false, rejected(fmt.Errorf("worker group %q is ordered by %q; delete it or use another name to order by %q", w.name, res.Key, field))
	default:
		return res.Added > 0 && at == Oldest() && start.At.Offset < start.End, nil
	}
}

// open creates the group unless the handle knows that it exists.
func (w *workers) open(ctx context.Context) error {
	w.mu.Lock()
	opened := w.opened
	w.mu.Unlock()
	if opened {
		return nil
	}
	fresh, err := w.create(ctx, w.options.start)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.opened, w.fresh = err == nil, w.fresh || fresh
	return err
}

// forget records that the group was deleted. While calls are waiting, it leaves that to the claim loop.
func (w *workers) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.opened = w.opened && w.calls.Len() > 0
}

// claimCommand returns a command that claims up to one item per lease.
func (w *workers) claimCommand(ahead replica.Lookahead, leases []time.Duration) replica.Command {
	l := w.store.(*logCore)
	w.mu.Lock()
	defer w.mu.Unlock()
	req := replica.ClaimRequest{Lookahead: ahead, Leases: leases, MaxAttempts: l.claimer.maxAttempts, Fresh: w.fresh}
	w.fresh = false
	return replica.NewCommand(0, replica.ClaimItemsOp(w.name, l.nodeName, &req))
}

// claimsOf decodes the result of a claim, and logs a loss.
func (w *workers) claimsOf(res *result) (claims replica.Claims, err error) {
	if res.Problem == replica.CheckFailed {
		return claims, errWorkersDeleted
	}
	if err := wirefmt.Decode([]byte(res.Key), &claims); err != nil {
		return claims, fmt.Errorf("collections: %w: the result of a claim: %w", ErrOutcomeUnknown, err)
	}
	if claims.Lost > 0 {
		w.store.(*logCore).logger.Warn("retention has removed items that a worker group had not processed", "workers", w.name, "lost", claims.Lost)
	}
	return claims, nil
}

func (w *workers) warnUndecodable(err error) {
	w.warned.Do(func() {
		w.store.(*logCore).logger.Warn("this program cannot decode some items; compare the value types in the log's status", "workers", w.name, "err", err)
	})
}

// takenItem is an item that a call of Take receives.
type takenItem struct {
	job  *job
	item *rawItem
}

// take waits for a job.
func (w *workers) take(ctx context.Context, lease time.Duration) (*job, *rawItem, error) {
	if err := checkLease(lease); err != nil {
		return nil, nil, err
	}
	for {
		r, err := w.calls.Wait(ctx, min(lease, maxLease))
		if err != nil {
			return nil, nil, takeError(ctx, err)
		}
		if r.job.ensureLease(ctx) == nil {
			return r.job, r.item, nil
		}
		claimerOf(r.job).releaseUntried(r.job.ref(), 0)
	}
}

// itemClaims is the claiming.Source of a worker group.
type itemClaims struct {
	*workers
	// poll is the latest response of a member. It stays ready while further claims need no new lookahead.
	poll logAwaitJobs
}

// Await implements claiming.Source.
func (w *itemClaims) Await(ctx context.Context, waiting int) (ready int, err error) {
	if w.loss != nil {
		return 1, nil
	}
	l := w.store.(*logCore)
	err = l.persist(ctx, func() error { return w.open(ctx) })
	if err == nil && !w.poll.ready {
		w.poll = logAwaitJobs{name: w.name, demand: min(waiting, replica.MaxClaims), wait: logPollTimeout}
		err = l.persist(ctx, func() error { return l.awaitJobs(ctx, w.workers, &w.poll) })
	}
	if err != nil || !w.poll.ready {
		return 0, w.failure(ctx, err)
	}
	w.poll.ready = false
	return replica.MaxClaims, nil
}

// Claim implements claiming.Source. It first reports a loss to one call.
func (w *itemClaims) Claim(ctx context.Context, calls []*claiming.Call[takenItem]) (remaining []*claiming.Call[takenItem], contended bool, err error) {
	if w.loss != nil {
		received := calls[0].Respond(takenItem{}, notApplied(w.loss))
		if received {
			w.loss = nil
		}
		return calls[1:], false, nil
	}
	remaining, progress, err := w.claimBatch(ctx, calls)
	w.poll.ahead.Keys = nil
	return remaining, !progress, w.failure(ctx, err)
}

// failure returns the error for the waiting calls, or nil if err is nil. After an error, the next call opens the group again.
func (w *itemClaims) failure(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = ErrClosed
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.opened = false
	return asNotApplied(err)
}

// awaitJobs waits at a member until a worker group has work.
func (l *logCore) awaitJobs(ctx context.Context, w *workers, x *logAwaitJobs) error {
	err := l.call(ctx, x, callPoll)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil && x.missing && w.opened { // if this handle has deleted the group, the next call creates it again
		err = errWorkersDeleted
	}
	return err
}

// claimBatch tries to claim an item for each call. It returns the calls that have received none.
func (w *itemClaims) claimBatch(ctx context.Context, batch []*claiming.Call[takenItem]) (_ []*claiming.Call[takenItem], progress bool, err error) {
	l, ahead := w.store.(*logCore), w.poll.ahead
	leases := make([]time.Duration, len(batch))
	for i, r := range batch {
		leases[i] = r.Lease
	}
	cmd, cl := w.claimCommand(ahead, leases), l.claimer
	w.slot.Sequence++
	cmd.Identity = new(w.slot)
	var res *result
	var version Version
	sentAt, _ := cl.clock.Read()
	if err := l.persist(ctx, func() (err error) {
		res, version, err = l.coll.backend.apply(l.coll.lifetime, cmd) // shutdown waits for the result and releases the jobs
		return err
	}); err != nil {
		return batch, false, err
	}
	claims, err := w.claimsOf(res)
	if claims.Lost > 0 {
		w.loss = &TrimmedError{Lost: claims.Lost, Oldest: claims.Oldest, Estimated: res.Estimated()}
	}
	for _, c := range claims.Jobs {
		cl.held.Add(w.refOf(c))
	}
	items, fetchErr := w.fetchClaimed(ctx, claims.Jobs, version)
	if err == nil && !isTransient(fetchErr) {
		err = fetchErr
	}
	for i, c := range claims.Jobs {
		if i >= len(items) || items[i].item.decode == nil { // the next claim counts a trimmed item as lost
			claims.More = false
			cl.releaseUntried(w.refOf(c), 0)
			continue
		}
		r, x := batch[0], &items[i]
		j := &job{
			claimer: cl, row: &row{coll: l.coll, key: w.refOf(c).Key}, attempt: int(c.Attempt), token: c.Token, lease: r.Lease,
			origin: replica.Origin{EnqueuedAt: x.item.time.UnixNano(), Trace: x.item.trace}, lastError: x.job.LastError,
			history: ahead.History, extendSem: make(chan struct{}, 1), deadline: leasing.Deadline(sentAt, min(r.Lease, leases[i])), shortened: make(chan struct{}),
		}
		batch = batch[1:]
		received := r.Respond(takenItem{j, &x.item}, nil)
		if !received {
			cl.releaseUntried(j.ref(), 0)
		}
	}
	w.poll.ready = claims.More
	return batch, len(claims.Jobs) > 0 || len(ahead.Keys) > 0 || claims.Lost > 0, err
}

func (w *workers) refOf(c replica.ItemClaim) replica.JobRef {
	return replica.JobRef{Key: replica.JobKey(w.name, c.Offset), Token: c.Token}
}

// runPool implements [Workers.RunPool].
func (w *workers) runPool(ctx context.Context, pool Pool, take takeFunc) error {
	return w.store.(*logCore).claimer.runPool(ctx, pool, func(ctx context.Context, lease time.Duration) (*job, func(context.Context) error, error) {
		for {
			j, handler, err := take(ctx, lease)
			loss, trimmed := errors.AsType[*TrimmedError](err)
			if !trimmed || w.options.onTrimmed == nil {
				return j, handler, err
			}
			w.options.onTrimmed(loss)
		}
	})
}
