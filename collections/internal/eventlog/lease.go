package eventlog

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// TakeLease implements Workers.TakeLease. It returns a nil item if it has claimed none.
func (w *workers) TakeLease(ctx context.Context, lease, wait time.Duration, decode func(*RawItem) error) (string, *JobItem, error) {
	identity, err := engine.LeaseIdentity(ctx, replica.ClaimItems, replica.Text(w.name))
	if err = cmp.Or(err, w.invalid, engine.CheckLease(lease)); err != nil {
		return "", nil, err
	}
	lease = min(lease, engine.MaxLease)
	for deadline := time.Now().Add(min(wait, engine.MaxLease)); ; {
		x := &exchange.LogAwaitJobs{Name: w.name, Demand: 1, Wait: min(max(time.Until(deadline), 0), exchange.LogPollTimeout), Strong: true, Identity: identity}
		mayCreate := !clientopt.ExistingConsumer(ctx)
		if mayCreate { // a poll that waits could not tell a deletion from a group that has never existed
			x.Wait = 0
		}
		if err := w.log.awaitOrCreate(ctx, w, x); err != nil {
			return "", nil, fault.AsNotApplied(err)
		}
		if mayCreate {
			ctx = clientopt.WithExistingConsumer(ctx)
		}
		// An idle worker also learns of a rejection, but does not repeat the write.
		if x.Ready || w.stopsKeysStoredAt().IsZero() {
			if err := w.addStopsKeys(ctx); err != nil {
				return "", nil, err
			}
		}
		if !x.Ready && !time.Now().Before(deadline) {
			return "", nil, nil
		}
		if !x.Ready {
			continue
		}
		cmd := w.claimCommand(clientopt.Worker(ctx, w.log.nodeName), x.Ahead, []time.Duration{lease})
		cmd.Identity = identity
		ref, item, err := w.claimLease(ctx, cmd, lease, decode)
		switch {
		case item != nil:
			log := w.log.coll
			if claimed, err := identifyItem(ctx, log, ref, x.Ahead.History, item.Item.Time.UnixNano()); err == nil {
				item.Identity = claimed.identity()
			}
			return leasing.ForClaim(log.Local.Access.Group, ref).Token(), item, nil
		case err != nil:
			return "", nil, err
		case len(x.Ahead.Keys) == 0: // another worker has claimed the item first
			backoff.Sleep(ctx, claiming.ContentionDelay)
		}
	}
}

// awaitOrCreate is like awaitJobs. It opens the group only if that does not exist, because callers of TakeLease may use a new
// handle for each call.
func (l *Log) awaitOrCreate(ctx context.Context, w *workers, x *exchange.LogAwaitJobs) error {
	x.OrderBy = w.options.OrderBy
	if err := l.call(ctx, x, exchange.CallPoll); err != nil || !x.Missing {
		return err
	}
	w.forget()
	if clientopt.ExistingConsumer(ctx) {
		return errConsumerDeleted("worker group", w.name)
	}
	if err := w.open(ctx); err != nil {
		return err
	}
	return l.awaitJobs(ctx, w, x)
}

// errKeyUsedUp reports that an idempotency key belongs to a claim that has ended, so that it cannot claim another item.
var errKeyUsedUp = fault.NotApplied(fmt.Errorf("%w: the job of the idempotency key is settled or lost", fault.ErrLost))

// claimLease executes a claim of one item. It returns neither an item nor an error if the caller should try again.
func (w *workers) claimLease(ctx context.Context, cmd replica.Command, lease time.Duration, decode func(*RawItem) error) (ref replica.JobRef, _ *JobItem, _ error) {
	l := w.log
	res, version, err := l.coll.Apply(ctx, cmd)
	if err != nil {
		return ref, nil, err
	}
	if res.Problem == replica.Duplicate {
		return ref, nil, errKeyUsedUp
	}
	claims, err := w.claimsOf(res)
	if claims.Lost > 0 {
		err = fault.NotApplied(l.trimmed(claims.Lost, claims.Oldest, res.Estimated()))
	}
	if len(claims.Jobs) == 0 {
		return ref, nil, err
	}
	clientopt.SetMoreItems(ctx, claims.More)
	ref = w.refOf(claims.Jobs[0])
	items, err := w.fetchClaimed(ctx, claims.Jobs, []time.Duration{lease}, version, nil, math.MaxInt)
	if isStopsKeysRejection(err) {
		l.claimer.ReleaseUntried(ref, 0)
		return ref, nil, err
	}
	if err != nil {
		if cmd.Identity == nil { // no repetition will receive the job
			l.claimer.ReleaseUntried(ref, 0)
		}
		return ref, nil, jobqueue.ClaimedBefore(err)
	}
	op := replica.ExtendOp(ref, lease) // the caller of a repetition measures the lease from this call
	if len(items) == 0 || items[0].Item.Decode == nil {
		op = replica.ReleaseUntriedOp(ref, 0)
	} else if err := decode(&items[0].Item); err != nil {
		w.WarnUndecodable(err)
		op = jobqueue.FailureOp(ref, err)
	} else if !res.Replayed {
		return ref, &items[0], nil
	}
	switch res, err = l.execute(ctx, op); {
	case err != nil:
		return ref, nil, jobqueue.ClaimedBefore(err)
	case res.OK && op.Act == replica.Extend:
		return ref, &items[0], nil
	case cmd.Identity != nil:
		return ref, nil, errKeyUsedUp
	default:
		return ref, nil, nil
	}
}
