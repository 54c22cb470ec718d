package jobqueue

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// keeperDelay is how long a handler runs before its leaseKeeper starts its goroutines. Short jobs never need them. A
// job starts with at least half of the minimum lease remaining, which is well above this delay.
const keeperDelay = 10 * time.Millisecond

// leaseKeeper renews the lease of a job while its handler runs, and cancels the handler when the job is lost.
type leaseKeeper struct {
	job           *ClaimedJob
	cancelHandler context.CancelCauseFunc
	// ctx is canceled when the handler has returned or the claim is gone.
	ctx    context.Context
	cancel context.CancelFunc
	// superseded is set once the job is known to be replaced or removed. The keeper continues to renew the claim, so that
	// a replacement does not start before the handler has returned.
	superseded atomic.Bool
	start      *time.Timer
	wg         sync.WaitGroup
}

// startLeaseKeeper returns a running keeper, or nil if the handle is closed.
func startLeaseKeeper(j *ClaimedJob, cancelHandler context.CancelCauseFunc) *leaseKeeper {
	k := &leaseKeeper{job: j, cancelHandler: cancelHandler}
	k.ctx, k.cancel = context.WithCancel(context.Background())
	if !j.claimer.cancelOnClose(j, k.lose) {
		k.cancel()
		return nil
	}
	k.wg.Add(1)
	k.start = time.AfterFunc(keeperDelay, func() {
		defer k.wg.Done()
		k.wg.Go(func() {
			leasing.Keep(k.ctx, leasing.JobSchedule(j.lease), leasing.Holder{Remaining: j.remaining, Sleep: backoff.SleepOrWake, Renew: k.renew})
		})
		k.watch()
	})
	return k
}

// stop stops the keeper and returns the state of the claim, as far as the keeper knows it.
func (k *leaseKeeper) stop() replica.ClaimState {
	stopped := k.ctx.Err() != nil
	k.job.claimer.cancelOnClose(k.job, nil)
	k.cancel()
	if k.start.Stop() {
		k.wg.Done()
	}
	k.wg.Wait()
	switch {
	case k.superseded.Load():
		return replica.ClaimSuperseded
	case stopped:
		return replica.ClaimGone
	default:
		return replica.ClaimHeld
	}
}

// lose cancels the handler and stops renewing.
func (k *leaseKeeper) lose() {
	k.cancelHandler(fault.ErrLost)
	k.cancel()
}

// observe acts on a claim that is not held. It ignores the worker's own settlement.
func (k *leaseKeeper) observe(state replica.ClaimState) {
	if inFlight, settled := k.job.settleStatus(); inFlight || settled {
		return
	}
	switch state {
	case replica.ClaimSuperseded:
		k.superseded.Store(true)
		k.cancelHandler(fault.ErrLost)
	case replica.ClaimGone:
		k.lose()
	}
}

// watch cancels the handler when its lease may have expired, or when the local replica shows that its job was replaced
// or removed. It does not depend on the network.
func (k *leaseKeeper) watch() {
	j := k.job
	c := j.claimer.Collection
	check := j.claimer.source.watchClaim(k)
	events, stop := c.Local.Keys.Watch(j.claim.Row.Key)
	defer stop()
	for changed := true; k.ctx.Err() == nil; {
		left, shortened := j.remaining()
		if left == 0 {
			if _, settled := j.settleStatus(); !settled {
				k.lose()
			}
			return
		}
		if changed && !j.running.ReplacedItself.Load() {
			check(left)
			changed = false
			continue
		}
		timer := time.NewTimer(min(left, j.lease/10)) // timers stop while the host is suspended, but the lease does not
		select {
		case <-events:
			changed = true
		case <-shortened:
		case <-timer.C:
			changed = true // a snapshot causes no events
		case <-k.ctx.Done():
		}
		timer.Stop()
	}
}

// renew extends the lease, unless the worker has settled the job.
func (k *leaseKeeper) renew(ctx context.Context) leasing.Result {
	inFlight, settled := k.job.settleStatus()
	switch {
	case settled:
		return leasing.Ended
	case inFlight: // the settlement can still fail
		return leasing.Failed
	}
	switch err := k.job.Extend(ctx, k.job.lease); {
	case errors.Is(err, fault.ErrSuperseded):
		k.observe(replica.ClaimSuperseded)
	case errors.Is(err, fault.ErrLost), sentinel.IsExactly(err, groups.ErrClosed):
		k.observe(replica.ClaimGone)
		return leasing.Failed
	case err != nil:
		return leasing.Failed
	}
	return leasing.Renewed
}
