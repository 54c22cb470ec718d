package eventlog

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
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
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// A worker claims items in three steps: it waits at a member until the group has work (exchange.LogAwaitJobs), executes a claim, and
// reads the claimed items (exchange.LogFetch). The handle's claimer then tracks, renews and settles them like the jobs of a queue.
// During a backlog, a worker skips the first step. A distant client sends the other two together (exchange.LogFetchByClaim).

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
	// pools is the number of running pools. They keep opened set, so that they never create the group a second time.
	pools int
	// ahead is the lookahead for the next claim, from the latest poll.
	ahead replica.Lookahead
	state claimState
	// slots holds the slots that no claim is using. They deduplicate claims, so that a claim with an unknown outcome can be repeated.
	slots []replica.Identity
	// losses holds the losses that no call has received yet. Each claim in flight can add one.
	losses []error
}

// claimState is what a handle knows about the ready items of its worker group.
type claimState uint8

const (
	needsPoll  claimState = iota // the next claim needs a new lookahead
	polled                       // a member has reported work, and no claim has returned since
	hasBacklog                   // all claims since the poll have reported further items
)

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
	w := &workers{log: l, options: options}
	cl := l.claimer
	w.calls = claiming.NewQueue(cl.ClaimCtx, cl.Start, w.newSource)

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
	switch res, err := w.executeOpen(ctx, open); {
	case err != nil:
		return false, fault.AsNotApplied(err)
	case res.Problem == replica.QueueFull:
		return false, errTooManyConsumers("worker group")
	case res.Added > 0 && clientopt.ExistingConsumer(ctx):
		return false, l.deleteAgain(ctx, replica.DeleteWorkers, "worker group", w.name)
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

// forget records that the group was deleted. While calls are waiting or a pool is running, it leaves that to the claim loop.
func (w *workers) forget() {
	w.forgetStopsKeys()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.opened = w.opened && (w.calls.Len() > 0 || w.pools > 0)
	w.state = needsPoll
}

// claimCommand returns a command that claims up to one item per lease.
func (w *workers) claimCommand(worker string, ahead replica.Lookahead, leases []time.Duration) replica.Command {
	w.mu.Lock()
	defer w.mu.Unlock()
	req := replica.ClaimRequest{Lookahead: ahead, Leases: leases, Fresh: w.fresh}
	w.fresh = false
	return replica.NewCommand(0, replica.ClaimItemsOp(w.name, worker, &req))
}

// claimsOf decodes the result of a claim, and logs a loss.
func (w *workers) claimsOf(res *exchange.Reply) (claims replica.Claims, err error) {
	if res.Problem == replica.CheckFailed {
		return claims, errConsumerDeleted("worker group", w.name)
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
	if p, ok := errors.AsType[*panics.Panic](err); ok {
		w.log.coll.Coder.ReportDecoderPanic(p)
		return
	}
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

// itemClaims is the claiming.ConcurrentSource of a worker group.
type itemClaims struct{ *workers }

// newSource returns the source for a claim loop. If the log is near, the loop starts with a poll, because items may have expired
// since the previous loop. A distant handle saves that round trip, and notices an expired item when it fetches it.
func (w *workers) newSource() claiming.Source[takenItem] {
	if !w.log.readsRemotely() {
		w.mu.Lock()
		w.state = needsPoll
		w.mu.Unlock()
	}
	return &itemClaims{w}
}

// Await implements claiming.Source.
func (w *itemClaims) Await(ctx context.Context, waiting int) (ready int, err error) {
	w.mu.Lock()
	hasLoss := len(w.losses) > 0
	w.mu.Unlock()
	if hasLoss {
		return 1, nil
	}
	if backlog := w.Backlog(); backlog > 0 && ctx.Err() == nil {
		return backlog, nil
	}
	l := w.log
	poll := &exchange.LogAwaitJobs{Name: w.name, Demand: min(waiting, replica.MaxClaims), Wait: exchange.LogPollTimeout}
	err = l.persist(ctx, func() error { return w.open(ctx) })
	if err == nil {
		err = l.persist(ctx, func() error { return l.awaitJobs(ctx, w.workers, poll) })
	}
	if err != nil || !poll.Ready {
		return 0, w.failure(ctx, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ahead, w.state = poll.Ahead, polled
	return replica.MaxClaims, nil
}

// Distance implements claiming.ConcurrentSource.
func (w *itemClaims) Distance() time.Duration { return engine.Distance(w.log.coll.Backend) }

// Backlog implements claiming.ConcurrentSource. A claim reports only whether there are further items.
func (w *itemClaims) Backlog() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state != hasBacklog || !w.opened {
		return 0
	}
	return replica.MaxClaims
}

// Claim implements claiming.Source. It first reports a loss to one call.
func (w *itemClaims) Claim(ctx context.Context, calls []*claiming.Call[takenItem]) (remaining []*claiming.Call[takenItem], contended bool, err error) {
	loss := w.takeLoss()
	if loss != nil {
		received := calls[0].Respond(takenItem{}, fault.NotApplied(loss))
		if !received {
			w.addLoss(loss)
		}
		return calls[1:], false, nil
	}
	remaining, progress, err := w.claimBatch(ctx, calls)
	return remaining, !progress, w.failure(ctx, err)
}

func (w *itemClaims) addLoss(loss error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.losses = append(w.losses, loss)
}

// takeLoss removes and returns a loss, or returns nil.
func (w *itemClaims) takeLoss() (loss error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.losses) > 0 {
		loss, w.losses = w.losses[0], w.losses[1:]
	}
	return loss
}

// beginClaim returns the slot and the lookahead of a claim. The caller must call endClaim.
func (w *itemClaims) beginClaim() (slot replica.Identity, ahead replica.Lookahead) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.slots); n > 0 {
		slot, w.slots = w.slots[n-1], w.slots[:n-1]
	} else {
		slot.Mode = replica.BySlot
		rand.Read(slot.ID[:])
	}
	slot.Sequence++
	ahead = w.ahead
	w.ahead.Keys = nil
	return slot, ahead
}

// endClaim frees a slot. more reports whether a further claim would get a job without a new lookahead.
func (w *itemClaims) endClaim(slot replica.Identity, more bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.slots = append(w.slots, slot)
	if !more {
		w.state = needsPoll
	} else if w.state == polled {
		w.state = hasBacklog
	}
}

// failure returns the error for the waiting calls, or nil if err is nil. After an error, the next call opens the group again,
// unless a pool is running.
func (w *itemClaims) failure(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = groups.ErrClosed
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.opened, w.state = w.opened && w.pools > 0, needsPoll
	return fault.AsNotApplied(err)
}

// awaitJobs waits at a member until a worker group has work.
func (l *Log) awaitJobs(ctx context.Context, w *workers, x *exchange.LogAwaitJobs) error {
	err := l.call(ctx, x, exchange.CallPoll)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil && x.Missing && w.opened { // if this handle has deleted the group, the next call creates it again
		err = errConsumerDeleted("worker group", w.name)
	}
	return err
}

// claimBatch tries to claim an item for each call. It returns the calls that have received none.
func (w *itemClaims) claimBatch(ctx context.Context, batch []*claiming.Call[takenItem]) (_ []*claiming.Call[takenItem], progress bool, err error) {
	l, more := w.log, false
	slot, ahead := w.beginClaim()
	defer func() { w.endClaim(slot, more) }()
	var early *earlyFetch
	if l.readsRemotely() {
		early = w.fetchEarly(ctx, slot)
		defer early.stop()
	}
	leases := make([]time.Duration, len(batch))
	for i, r := range batch {
		leases[i] = r.Lease
	}
	cmd, cl := w.claimCommand(l.nodeName, ahead, leases), l.claimer
	cmd.Identity = new(slot)
	var res *exchange.Reply
	var version groups.Index
	sentAt, _ := cl.Clock.Read()
	if err := l.persist(ctx, func() (err error) {
		res, version, err = l.coll.Apply(l.coll.Lifetime.Context, cmd) // shutdown waits for the result and releases the jobs
		return err
	}); err != nil {
		return batch, false, err
	}
	claims, err := w.claimsOf(res)
	if claims.Lost > 0 {
		w.addLoss(l.trimmed(claims.Lost, claims.Oldest, res.Estimated()))
	}
	for _, c := range claims.Jobs {
		cl.Held.Add(w.refOf(c))
	}
	items, fetchErr := w.fetchClaimed(ctx, claims.Jobs, leases, version, early, math.MaxInt)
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
	more = claims.More && len(claims.Jobs) > 0 // a lookahead from an earlier history never yields a job
	return batch, len(claims.Jobs) > 0 || len(ahead.Keys) > 0 || claims.Lost > 0, err
}

func (w *workers) refOf(c replica.ItemClaim) replica.JobRef {
	return replica.JobRef{Key: replica.JobKey(w.name, c.Offset), Token: c.Token}
}

// RunPool implements Workers.RunPool.
func (w *workers) RunPool(ctx context.Context, pool jobqueue.Pool, take jobqueue.TakeFunc) error {
	w.mu.Lock()
	w.pools++
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.pools--
		w.opened = w.opened && w.pools > 0
	}()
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
