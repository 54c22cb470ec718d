package eventlog

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// A worker claims items in three steps: it waits at a member until the group has work (exchange.LogAwaitJobs), executes a claim, and
// reads the claimed items (exchange.LogFetch). The handle's claimer then tracks, renews and settles them like the jobs of a queue.

var errWorkersDeleted = fault.NotApplied(fmt.Errorf("%w: the worker group was deleted", fault.ErrLost))

// workers is the untyped part of Workers.
type workers struct {
	log     *Log
	name    string
	options WorkersConfig
	// invalid is the error for an invalid name, which all methods return.
	invalid error
	warned  sync.Once // see WarnUndecodable

	// calls holds the waiting calls of Take.
	calls *claiming.Queue[takenItem]

	// mu guards the following fields.
	mu sync.Mutex
	// opened reports whether the group is known to exist. fresh is the replica.ClaimRequest.Fresh of the next claim.
	opened, fresh bool

	// Only the claim loop uses the following fields.

	// slot deduplicates claims, so that a claim with an unknown outcome can be repeated.
	slot replica.Identity
	// loss is a loss that no call has received yet, or nil.
	loss error
}

// WorkersConfig holds the options of a worker group's handle.
type WorkersConfig struct {
	// OrderBy is the field by which items are ordered, or empty. StopsKeys makes a dead letter stop the later items of its key.
	OrderBy   string
	StopsKeys bool
	// Start is where a new group starts.
	Start logread.Position
}

// NewWorkers implements Handle.
func (l *Log) NewWorkers(name string, options WorkersConfig) Workers {
	w := &workers{log: l, options: options, slot: replica.Identity{Mode: replica.BySlot}}
	rand.Read(w.slot.ID[:])
	cl := l.claimer
	w.calls = claiming.NewQueue(cl.ClaimCtx, cl.Start, func() claiming.Source[takenItem] { return &itemClaims{workers: w} })

	w.name, w.invalid = consumerName("worker group", name)
	if w.invalid == nil && w.options.OrderBy != "" {
		_, w.invalid = consumerName("field", w.options.OrderBy)
	}
	if w.invalid == nil && w.options.StopsKeys && w.options.OrderBy == "" {
		w.invalid = fault.Rejected(errors.New("a worker group can stop at dead letters only if it is ordered by a field"))
	}
	return w
}

// create creates the group at a position unless it exists. It reports whether it has created the group at the oldest item of a
// log that is not empty.
func (w *workers) create(ctx context.Context, at logread.Position) (fresh bool, err error) {
	if w.invalid != nil {
		return false, w.invalid
	}
	l, field := w.log, w.options.OrderBy
	start, err := l.locateStart(ctx, at)
	if err == nil && field != "" {
		err = l.checkField(ctx, field)
	}
	if err != nil {
		return false, fault.AsNotApplied(err)
	}
	open := replica.OpenWorkersOp(w.name, field, start.At.Offset)
	if w.options.StopsKeys {
		open = replica.StoppingKeys(open)
	}
	switch res, err := l.execute(ctx, open); {
	case err != nil:
		return false, fault.AsNotApplied(err)
	case res.Problem == replica.QueueFull:
		return false, errTooManyConsumers("worker group")
	case res.Problem == replica.CheckFailed:
		return false, fault.Rejected(fmt.Errorf("worker group %q has dead letters whose keys have continued; retry or purge them before it can stop at dead letters", w.name))
	case field != "" && res.Key == "":
		return false, fault.Rejected(fmt.Errorf("worker group %q is not ordered; delete it or use another name to order by %q", w.name, field))
	case field != "" && res.Key != field:
		return false, fault.Rejected(fmt.Errorf("worker group %q is ordered by %q; delete it or use another name to order by %q", w.name, res.Key, field))
	default:
		return res.Added > 0 && at.Kind == logread.KindOldest && start.At.Offset < start.End, nil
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
	fresh, err := w.create(ctx, w.options.Start)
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
func (w *workers) claimCommand(worker string, ahead replica.Lookahead, leases []time.Duration) replica.Command {
	l := w.log
	w.mu.Lock()
	defer w.mu.Unlock()
	req := replica.ClaimRequest{Lookahead: ahead, Leases: leases, MaxAttempts: l.claimer.MaxAttempts, Fresh: w.fresh}
	w.fresh = false
	return replica.NewCommand(0, replica.ClaimItemsOp(w.name, worker, &req))
}

// claimsOf decodes the result of a claim, and logs a loss.
func (w *workers) claimsOf(res *exchange.Reply) (claims replica.Claims, err error) {
	if res.Problem == replica.CheckFailed {
		return claims, errWorkersDeleted
	}
	if err := wirefmt.Decode([]byte(res.Key), &claims); err != nil {
		return claims, fmt.Errorf("collections: %w: the result of a claim: %w", groups.ErrOutcomeUnknown, err)
	}
	if claims.Lost > 0 {
		w.log.logger.Warn("retention has removed items that a worker group had not processed", "workers", w.name, "lost", claims.Lost)
	}
	return claims, nil
}

func (w *workers) WarnUndecodable(err error) {
	w.warned.Do(func() {
		w.log.logger.Warn("this program cannot decode some items; compare the value types in the log's status", "workers", w.name, "err", err)
	})
}

// takenItem is an item that a call of Take receives.
type takenItem struct {
	job  *jobqueue.ClaimedJob
	item *RawItem
}

// Take waits for a job.
func (w *workers) Take(ctx context.Context, lease time.Duration) (jobqueue.Job, *RawItem, error) {
	if err := engine.CheckLease(lease); err != nil {
		return nil, nil, err
	}
	for {
		r, err := w.calls.Wait(ctx, min(lease, engine.MaxLease))
		if err != nil {
			return nil, nil, jobqueue.TakeError(ctx, err)
		}
		if r.job.EnsureLease(ctx) == nil {
			return r.job, r.item, nil
		}
		w.log.claimer.ReleaseUntried(r.job.Ref(), 0)
	}
}

// itemClaims is the claiming.Source of a worker group.
type itemClaims struct {
	*workers
	// poll is the latest response of a member. It stays ready while further claims need no new lookahead.
	poll exchange.LogAwaitJobs
}

// Await implements claiming.Source.
func (w *itemClaims) Await(ctx context.Context, waiting int) (ready int, err error) {
	if w.loss != nil {
		return 1, nil
	}
	l := w.log
	err = l.persist(ctx, func() error { return w.open(ctx) })
	if err == nil && !w.poll.Ready {
		w.poll = exchange.LogAwaitJobs{Name: w.name, Demand: min(waiting, replica.MaxClaims), Wait: exchange.LogPollTimeout}
		err = l.persist(ctx, func() error { return l.awaitJobs(ctx, w.workers, &w.poll) })
	}
	if err != nil || !w.poll.Ready {
		return 0, w.failure(ctx, err)
	}
	w.poll.Ready = false
	return replica.MaxClaims, nil
}

// Claim implements claiming.Source. It first reports a loss to one call.
func (w *itemClaims) Claim(ctx context.Context, calls []*claiming.Call[takenItem]) (remaining []*claiming.Call[takenItem], contended bool, err error) {
	if w.loss != nil {
		received := calls[0].Respond(takenItem{}, fault.NotApplied(w.loss))
		if received {
			w.loss = nil
		}
		return calls[1:], false, nil
	}
	remaining, progress, err := w.claimBatch(ctx, calls)
	w.poll.Ahead.Keys = nil
	return remaining, !progress, w.failure(ctx, err)
}

// failure returns the error for the waiting calls, or nil if err is nil. After an error, the next call opens the group again.
func (w *itemClaims) failure(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = groups.ErrClosed
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.opened = false
	return fault.AsNotApplied(err)
}

// awaitJobs waits at a member until a worker group has work.
func (l *Log) awaitJobs(ctx context.Context, w *workers, x *exchange.LogAwaitJobs) error {
	err := l.call(ctx, x, exchange.CallPoll)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil && x.Missing && w.opened { // if this handle has deleted the group, the next call creates it again
		err = errWorkersDeleted
	}
	return err
}

// claimBatch tries to claim an item for each call. It returns the calls that have received none.
func (w *itemClaims) claimBatch(ctx context.Context, batch []*claiming.Call[takenItem]) (_ []*claiming.Call[takenItem], progress bool, err error) {
	l, ahead := w.log, w.poll.Ahead
	leases := make([]time.Duration, len(batch))
	for i, r := range batch {
		leases[i] = r.Lease
	}
	cmd, cl := w.claimCommand(l.nodeName, ahead, leases), l.claimer
	w.slot.Sequence++
	cmd.Identity = new(w.slot)
	var res *exchange.Reply
	var version groups.Index
	sentAt, _ := cl.Clock.Read()
	if err := l.persist(ctx, func() (err error) {
		res, version, err = l.coll.Apply(l.coll.Lifetime, cmd) // shutdown waits for the result and releases the jobs
		return err
	}); err != nil {
		return batch, false, err
	}
	claims, err := w.claimsOf(res)
	if claims.Lost > 0 {
		w.loss = l.trimmed(claims.Lost, claims.Oldest, res.Estimated())
	}
	for _, c := range claims.Jobs {
		cl.Held.Add(w.refOf(c))
	}
	items, fetchErr := w.fetchClaimed(ctx, claims.Jobs, leases, version)
	if err == nil && !fault.IsTransient(fetchErr) {
		err = fetchErr
	}
	for i, c := range claims.Jobs {
		if i >= len(items) || items[i].Item.Decode == nil { // the next claim counts a trimmed item as lost
			claims.More = false
			cl.ReleaseUntried(w.refOf(c), 0)
			continue
		}
		r, x := batch[0], &items[i]
		claim := jobqueue.Claim{
			Row: &engine.Row{Key: w.refOf(c).Key}, Attempt: int(c.Attempt), Token: c.Token, History: ahead.History,
			Origin: replica.Origin{EnqueuedAt: x.Item.Time.UnixNano(), Trace: x.Item.Trace}, LastError: x.Job.LastError,
		}
		j := cl.NewJob(claim, r.Lease, leasing.Deadline(sentAt, min(r.Lease, leases[i])))
		batch = batch[1:]
		received := r.Respond(takenItem{j, &x.Item}, nil)
		if !received {
			cl.ReleaseUntried(j.Ref(), 0)
		}
	}
	w.poll.Ready = claims.More && len(claims.Jobs) > 0 // a lookahead from an earlier history never yields a job
	return batch, len(claims.Jobs) > 0 || len(ahead.Keys) > 0 || claims.Lost > 0, err
}

func (w *workers) refOf(c replica.ItemClaim) replica.JobRef {
	return replica.JobRef{Key: replica.JobKey(w.name, c.Offset), Token: c.Token}
}

// RunPool implements Workers.RunPool.
func (w *workers) RunPool(ctx context.Context, pool jobqueue.Pool, take jobqueue.TakeFunc) error {
	return w.log.claimer.RunPool(ctx, pool, take)
}

// checkField returns an error if the handle's type cannot have a field, so that a misspelled name does not give all items the
// same key.
func (l *Log) checkField(ctx context.Context, field string) error {
	if err := l.role.Prepare(ctx); err != nil {
		return err
	}
	own := l.coll.Types.Current.Load()
	if own == nil {
		return nil
	}
	text, err := codec.JSONSchema(replica.SplitType(own.Row.Value))
	if err != nil {
		return fault.Rejected(fmt.Errorf("OrderBy: the items have no JSON form: %w", err))
	}
	for name := range strings.SplitSeq(field, ".") {
		var schema struct {
			Type       any
			Properties map[string]json.RawMessage
		}
		_ = json.Unmarshal(text, &schema) // a schema that is not an object allows any field
		_, hasType := schema.Type.(string)
		switch next, ok := schema.Properties[name]; {
		case ok:
			text = next
		case len(schema.Properties) > 0:
			return fault.Rejected(fmt.Errorf("OrderBy: there is no field %q, only %s", name, strings.Join(slices.Sorted(maps.Keys(schema.Properties)), ", ")))
		case hasType && schema.Type != "object":
			return fault.Rejected(fmt.Errorf("OrderBy: there is no field %q, because the JSON form is of type %s", name, schema.Type))
		default:
			return nil
		}
	}
	return nil
}
