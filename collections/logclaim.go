package collections

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"time"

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

	// mu guards the following fields.
	mu sync.Mutex
	// waiting holds the calls of Take in FIFO order. One goroutine serves them while serving is set.
	waiting []*takeRequest
	serving bool
	// opened reports whether the group is known to exist. fresh is the replica.ClaimRequest.Fresh of the next claim.
	opened, fresh bool

	// Only the serving goroutine uses the following fields.

	// slot deduplicates claims, so that a claim with an unknown outcome can be repeated.
	slot replica.Once
	// loss is a loss that no call has received yet, or nil.
	loss *TrimmedError
}

func newWorkers(store logStore, name string, opts []WorkersOption) *workers {
	w := &workers{store: store, slot: replica.Once{Mode: replica.OnceSlot}}
	rand.Read(w.slot.ID[:])
	for _, opt := range opts {
		opt(&w.options)
	}
	w.name, w.invalid = consumerName("worker group", name)
	if w.invalid == nil && w.options.orderBy != "" {
		_, w.invalid = consumerName("field", w.options.orderBy)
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
	switch res, err := l.execute(ctx, replica.OpenWorkersOp(w.name, field, start.at.offset)); {
	case err != nil:
		return false, asNotApplied(err)
	case res.Problem == replica.QueueFull:
		return false, errTooManyConsumers("worker group")
	case field != "" && res.Key == "":
		return false, rejected(fmt.Errorf("worker group %q is not ordered; delete it or use another name to order by %q", w.name, field))
	case field != "" && res.Key != field:
		return false, rejected(fmt.Errorf("worker group %q is ordered by %q; delete it or use another name to order by %q", w.name, res.Key, field))
	default:
		return res.Added > 0 && at == Oldest() && start.at.offset < start.end, nil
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

// forget records that the group was deleted. While calls are waiting, it leaves that to the goroutine that serves them.
func (w *workers) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.opened = w.opened && len(w.waiting) > 0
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

// takeRequest is a waiting call of Take.
type takeRequest struct {
	ctx   context.Context
	lease time.Duration
	// response is unbuffered, so that a job that the caller does not receive can be released.
	response chan takeResponse
}

type takeResponse struct {
	job  *job
	item *rawItem
	err  error
}

// respond reports whether the caller has received the response.
func (r *takeRequest) respond(response takeResponse) bool {
	select {
	case r.response <- response:
		return true
	case <-r.ctx.Done():
		return false
	}
}

// take waits for a job.
func (w *workers) take(ctx context.Context, lease time.Duration) (*job, *rawItem, error) {
	if err := checkLease(lease); err != nil {
		return nil, nil, err
	}
	cl := w.store.(*logCore).claimer
	for ctx.Err() == nil {
		req := &takeRequest{ctx, min(lease, maxLease), make(chan takeResponse)}
		w.mu.Lock()
		w.serving = w.serving || cl.start(w.serve)
		if !w.serving {
			w.mu.Unlock()
			return nil, nil, notApplied(ErrClosed)
		}
		w.waiting = append(w.waiting, req)
		w.mu.Unlock()
		select {
		case r := <-req.response:
			if r.err != nil || r.job.ensureLease(ctx) == nil {
				return r.job, r.item, r.err
			}
			cl.releaseUntried(r.job.ref(), 0)
		case <-ctx.Done():
			w.mu.Lock()
			w.waiting = slices.DeleteFunc(w.waiting, func(other *takeRequest) bool { return other == req })
			w.mu.Unlock()
		}
	}
	return nil, nil, notApplied(context.Cause(ctx))
}

// demand returns the number of waiting calls, up to the size of a batch. If there are none, the serving goroutine must exit.
func (w *workers) demand() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.serving = len(w.waiting) > 0
	return min(len(w.waiting), replica.MaxClaims)
}

// dequeue removes up to n waiting calls.
func (w *workers) dequeue(n int) []*takeRequest {
	w.mu.Lock()
	defer w.mu.Unlock()
	n = min(n, len(w.waiting))
	batch := slices.Clone(w.waiting[:n])
	w.waiting = slices.Delete(w.waiting, 0, n)
	return batch
}

// requeue returns calls that have no response to the front of the queue.
func (w *workers) requeue(batch []*takeRequest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiting = append(slices.DeleteFunc(batch, func(r *takeRequest) bool { return r.ctx.Err() != nil }), w.waiting...)
}

// serve claims items until no call is waiting.
func (w *workers) serve() {
	l := w.store.(*logCore)
	ctx := l.claimer.claimCtx
	var x logAwaitJobs
	for n, misses := w.demand(), 0; n > 0; n = w.demand() {
		if w.loss != nil {
			if first := w.dequeue(1); len(first) > 0 && first[0].respond(takeResponse{err: notApplied(w.loss)}) {
				w.loss = nil
			}
			continue
		}
		err := l.persist(ctx, func() error { return w.open(ctx) })
		if err == nil && !x.ready {
			x = logAwaitJobs{name: w.name, demand: n, wait: logPollTimeout}
			err = l.persist(ctx, func() error { return l.awaitJobs(ctx, w, &x) })
		}
		if err == nil && x.ready {
			var progress bool
			progress, x.ready, err = w.serveBatch(ctx, x.ahead)
			if progress {
				misses = 0
			} else if err == nil { // other nodes have claimed the items first
				misses = min(misses+1, 16)
				sleep(ctx, mathrand.N(time.Duration(misses)*contentionDelay)+1, nil)
			}
			x.ahead.Keys = nil
		}
		if err != nil {
			w.failWaiting(ctx, err)
		}
	}
}

// failWaiting fails all waiting calls.
func (w *workers) failWaiting(ctx context.Context, err error) {
	if ctx.Err() != nil {
		err = ErrClosed
	}
	w.mu.Lock()
	waiting := w.waiting
	w.waiting, w.opened = nil, false
	w.mu.Unlock()
	for _, r := range waiting {
		r.respond(takeResponse{err: asNotApplied(err)})
	}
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

// serveBatch tries to claim an item for each waiting call. more reports whether a further claim needs no new lookahead.
func (w *workers) serveBatch(ctx context.Context, ahead replica.Lookahead) (progress, more bool, err error) {
	l := w.store.(*logCore)
	batch := w.dequeue(replica.MaxClaims)
	if len(batch) == 0 {
		return true, false, nil
	}
	defer func() { w.requeue(batch) }()
	leases := make([]time.Duration, len(batch))
	for i, r := range batch {
		leases[i] = r.lease
	}
	cmd, cl := w.claimCommand(ahead, leases), l.claimer
	w.slot.Sequence++
	cmd.Once = new(w.slot)
	var res *result
	var version Version
	sentAt, _ := cl.clock.Read()
	if err := l.persist(ctx, func() (err error) {
		res, version, err = l.coll.backend.apply(l.coll.lifetime, cmd) // shutdown waits for the result and releases the jobs
		return err
	}); err != nil {
		return false, false, err
	}
	claims, err := w.claimsOf(res)
	if claims.Lost > 0 {
		w.loss = &TrimmedError{Lost: claims.Lost, Oldest: claims.Oldest, Estimated: res.Estimated()}
	}
	for _, c := range claims.Jobs {
		cl.track(w.refOf(c))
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
			claimer: cl, row: &row{coll: l.coll, key: w.refOf(c).Key}, attempt: int(c.Attempt), token: c.Token, lease: r.lease,
			origin: replica.Origin{EnqueuedAt: x.item.time.UnixNano(), Trace: x.item.trace}, lastError: x.job.LastError,
			history: ahead.History, extendSem: make(chan struct{}, 1), deadline: leaseDeadline(sentAt, min(r.lease, leases[i])), shortened: make(chan struct{}),
		}
		batch = batch[1:]
		if !r.respond(takeResponse{job: j, item: &x.item}) {
			cl.releaseUntried(j.ref(), 0)
		}
	}
	return len(claims.Jobs) > 0 || len(ahead.Keys) > 0 || claims.Lost > 0, claims.More, err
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
