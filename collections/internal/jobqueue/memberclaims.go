package jobqueue

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// memberClaims is the claimSource of a handle with a replica.
type memberClaims struct {
	*Claimer
	local LocalQueue
	// early reports that the next claims are sent before their jobs are committed; see expectJobs.
	early bool

	// Claimer.mu guards the following fields.

	completions []completion // wait for the next batch
	completing  bool         // a goroutine sends a batch
	holding     bool         // see holdCompletions
}

// LocalQueue is the local replica of a queue.
type LocalQueue interface {
	// Committed returns a watch for the next commit.
	Committed() groups.Watch
	// ClaimableJobs returns how many jobs the handle can claim now, up to limit, and the group's time at which the next job becomes
	// ready. That time is zero if no job is due.
	ClaimableJobs(limit int) (n int, next int64)
	// ClaimLock returns the semaphore that serializes the claims of the node's handles.
	ClaimLock() chan struct{}
	// AppliedPosition returns the position of the latest command.
	AppliedPosition() replica.LogPosition
	// DescribeClaims adds what the queue has recorded about the claimed jobs.
	DescribeClaims([]ClaimResponse)
	// ClaimedSince returns the jobs that a worker has claimed after a position and still holds.
	ClaimedSince(worker string, since replica.LogPosition) []replica.JobRef
}

// NewMemberClaimer returns the claimer of a handle with a replica.
func NewMemberClaimer(coll *engine.Collection, local LocalQueue, o *engine.Config) *Claimer {
	c := newClaimer(coll, o)
	c.source = &memberClaims{Claimer: c, local: local}
	return c
}

// Await implements claiming.Source.
func (c *memberClaims) Await(ctx context.Context, waiting int) (ready int, err error) {
	if ctx.Err() != nil {
		return 0, c.failure(nil)
	}
	committed := c.local.Committed()
	ready, next := c.local.ClaimableJobs(min(waiting, claiming.MaxBatch))
	c.early = ready == 0
	if c.early {
		ready, err = c.awaitJobs(committed, next)
	}
	if err != nil {
		return 0, c.failure(err)
	}
	return min(ready, claiming.MaxBatch), nil
}

// Claim implements claiming.Source. Early claims that overtake their jobs are repeated without a backoff.
func (c *memberClaims) Claim(_ context.Context, calls []*claiming.Call[ClaimResponse]) ([]*claiming.Call[ClaimResponse], bool, error) {
	defer c.holdCompletions(false)
	remaining := c.claimBatch(calls)
	if len(calls)-len(remaining) > 1 {
		claiming.Gather(c.calls.Len)
	}
	return remaining, len(remaining) == len(calls) && !c.early, nil
}

// awaitJobs waits until the queue changes, the group's time reaches next, or expectJobs is called. In the last case, it
// returns the number of expected jobs.
func (c *memberClaims) awaitJobs(committed groups.Watch, next int64) (expected int, err error) {
	ctx, wake := context.WithCancel(c.ClaimCtx)
	defer wake()
	if next != 0 {
		defer time.AfterFunc(max(time.Duration(next-c.Collection.Backend.Now()), 0)+claiming.ContentionDelay, wake).Stop()
	}
	c.mu.Lock()
	c.wake = wake
	c.mu.Unlock()
	_, err = committed.Changed(ctx)
	if ctx.Err() != nil && c.ClaimCtx.Err() == nil {
		err = nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	expected, c.expected, c.wake = c.expected, 0, nil
	return expected, err
}

// execute executes n commands that each claim a job, and tracks the claimed jobs. If the outcome is unknown, it
// releases any jobs that were claimed before it returns the error.
//
// The handles of a node execute claims one at a time. Therefore, every job that the node has claimed since these
// commands were sent was claimed by them.
func (c *memberClaims) execute(n int, command func(i int) replica.Command) ([]ClaimResponse, error) {
	select {
	case c.local.ClaimLock() <- struct{}{}:
		defer func() { <-c.local.ClaimLock() }()
	case <-c.ClaimCtx.Done():
		return nil, fault.NotApplied(groups.ErrClosed)
	}
	cmds := make([]replica.Command, n)
	for {
		if err := c.Collection.EnsureDeclared(c.Collection.Lifetime.Context); err != nil {
			return nil, err
		}
		for i := range cmds {
			cmds[i] = command(i)
		}
		before := c.local.AppliedPosition()
		sentAt, _ := c.Clock.Read()
		res, err := c.executeAfter(c.takeCompletions(), cmds)
		if errors.Is(err, groups.ErrOutcomeUnknown) {
			c.releaseOrphans(before)
		}
		if err != nil {
			return nil, err
		}
		if res[0].Problem == replica.UnknownTypes { // the group switched to a history that lacks the types
			c.Collection.Declared.Store(false)
			continue
		}
		responses := make([]ClaimResponse, n)
		for i, r := range res {
			responses[i] = ClaimResponse{Reply: *r, sentAt: sentAt}
			if r.OK {
				c.Held.Add(responses[i].Ref())
			}
		}
		c.local.DescribeClaims(responses)
		c.holdCompletions(n > 1 && res[n-1].OK)
		return responses, nil
	}
}

// releaseOrphans releases the jobs that this node claimed after a log position without receiving the response. It waits
// until the group is reachable.
func (c *memberClaims) releaseOrphans(since replica.LogPosition) {
	// The group applies a node's commands in order, so the claims are applied before this command or never.
	if !engine.Retry(c.Collection.Lifetime.Context, c.Collection.Backend, func(ctx context.Context) error {
		_, err := c.Collection.Backend.ExecuteMany(ctx, replica.Command{})
		return err
	}) {
		return
	}
	for _, ref := range c.local.ClaimedSince(c.worker, since) {
		if c.Held.Add(ref) {
			c.ReleaseUntried(ref, 0)
		}
	}
}

// watchClaim implements claimSource. It reads the local replica, and so does not depend on the network.
func (c *memberClaims) watchClaim(k *leaseKeeper) func(time.Duration) {

	return func(limit time.Duration) {
		ctx, cancel := context.WithTimeout(k.ctx, limit) // the state machine may be busy
		defer cancel()
		x := &exchange.ReadClaim{Claim: k.job.Ref(), Stale: true}
		if c.Collection.Backend.Perform(ctx, x, exchange.CallStale) == nil {
			k.observe(x.State)
		}
	}
}
