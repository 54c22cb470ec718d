package collections

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// takeLease implements [Workers.TakeLease]. It returns a nil item if it has claimed none.
func (w *workers) takeLease(ctx context.Context, lease, wait time.Duration, decode func(*rawItem) error) (LeaseToken, *jobItem, error) {
	identity, err := leaseIdentity(ctx, replica.ClaimItems, replica.Text(w.name))
	if err = cmp.Or(err, w.invalid, checkLease(lease)); err != nil {
		return "", nil, err
	}
	lease = min(lease, maxLease)
	for deadline := time.Now().Add(min(wait, maxLease)); ; {
		x := &logAwaitJobs{name: w.name, demand: 1, wait: min(max(time.Until(deadline), 0), logPollTimeout), strong: true, identity: identity}
		if err := w.store.(*logCore).awaitOrCreate(ctx, w, x); err != nil {
			return "", nil, asNotApplied(err)
		}
		if !x.ready && !time.Now().Before(deadline) {
			return "", nil, nil
		}
		if !x.ready {
			continue
		}
		cmd := w.claimCommand(x.ahead, []time.Duration{lease})
		cmd.Identity = identity
		ref, item, err := w.claimLease(ctx, cmd, lease, decode)
		switch {
		case item != nil:
			log := w.store.(*logCore).coll
			if claimed, err := identifyItem(ctx, log, ref, x.ahead.History, item.item.time.UnixNano()); err == nil {
				item.identity = claimed.identity()
			}
			return LeaseToken(leasing.ForClaim(log.instance.access.Group, ref).Token()), item, nil
		case err != nil:
			return "", nil, err
		case len(x.ahead.Keys) == 0: // another worker has claimed the item first
			backoff.Sleep(ctx, claiming.ContentionDelay)
		}
	}
}

// awaitOrCreate is like awaitJobs. It writes to the log only if the group does not exist or is ordered in another way, because
// callers of TakeLease may use a new handle for each call.
func (l *logCore) awaitOrCreate(ctx context.Context, w *workers, x *logAwaitJobs) error {
	x.orderBy = w.options.orderBy
	if err := l.call(ctx, x, callPoll); err != nil || !x.missing {
		return err
	}
	w.forget()
	if err := w.open(ctx); err != nil {
		return err
	}
	return l.awaitJobs(ctx, w, x)
}

// errKeyUsedUp reports that an idempotency key belongs to a claim that has ended, so that it cannot claim another item.
var errKeyUsedUp = notApplied(fmt.Errorf("%w: the job of the idempotency key is settled or lost", ErrLost))

// claimLease executes a claim of one item. It returns neither an item nor an error if the caller should try again.
func (w *workers) claimLease(ctx context.Context, cmd replica.Command, lease time.Duration, decode func(*rawItem) error) (ref replica.JobRef, _ *jobItem, _ error) {
	l := w.store.(*logCore)
	res, version, err := l.coll.backend.apply(ctx, cmd)
	if err != nil {
		return ref, nil, err
	}
	if res.Problem == replica.Duplicate {
		return ref, nil, errKeyUsedUp
	}
	claims, err := w.claimsOf(res)
	if claims.Lost > 0 {
		err = notApplied(&TrimmedError{Lost: claims.Lost, Oldest: claims.Oldest, Estimated: res.Estimated()})
	}
	if len(claims.Jobs) == 0 {
		return ref, nil, err
	}
	ref = w.refOf(claims.Jobs[0])
	items, err := w.fetchClaimed(ctx, claims.Jobs, version)
	if err != nil {
		if cmd.Identity == nil { // no repetition will receive the job
			l.claimer.releaseUntried(ref, 0)
		}
		return ref, nil, claimedBefore(err)
	}
	op := replica.ExtendOp(ref, lease) // the caller of a repetition measures the lease from this call
	if len(items) == 0 || items[0].item.decode == nil {
		op = replica.ReleaseUntriedOp(ref, 0)
	} else if err := decode(&items[0].item); err != nil {
		w.warnUndecodable(err)
		op = failureOp(ref, err)
	} else if !res.Replayed {
		return ref, &items[0], nil
	}
	switch res, err = l.execute(ctx, op); {
	case err != nil:
		return ref, nil, claimedBefore(err)
	case res.OK && op.Act == replica.Extend:
		return ref, &items[0], nil
	case cmd.Identity != nil:
		return ref, nil, errKeyUsedUp
	default:
		return ref, nil, nil
	}
}

// claimedBefore converts an error that occurred after a claim was applied.
func claimedBefore(err error) error {
	return fmt.Errorf("collections: %w: after claiming an item: %s", ErrOutcomeUnknown, err)
}
