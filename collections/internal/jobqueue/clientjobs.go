package jobqueue

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// A client claims jobs in two steps. It waits at its member until jobs are ready, which writes nothing, and then sends one
// command per job. The response describes how many jobs are left, so a busy worker skips the first step.

// clientClaims is the claimSource of a client.
type clientClaims struct {
	*Claimer
	client *client.Client
	// readyJobs is the number of ready jobs that the member has reported last, or zero after a claim has failed.
	readyJobs atomic.Int32
	// readyAfterLease is the number of ready jobs that the member has reported to the latest TakeLease.
	readyAfterLease atomic.Int32
}

// NewClientClaims returns the claims of a client of a queue or a log.
func NewClientClaims(cl *client.Client, o *engine.Config) *clientClaims {
	c := &clientClaims{Claimer: newClaimer(cl.Collection, o), client: cl}
	c.source = c
	cl.ReleaseClaim = func(ref replica.JobRef) {
		c.Held.Add(ref)
		c.ReleaseUntried(ref, 0)
	}
	return c
}

// Await implements claiming.Source.
func (c *clientClaims) Await(ctx context.Context, waiting int) (ready int, err error) {
	cl := c.client
	x := &exchange.AwaitJobs{Want: min(waiting, claiming.MaxBatch), Ready: int(c.readyJobs.Load())}
	if x.Ready == 0 {
		err = cl.Prepare(ctx)
		if err == nil {
			err = cl.Perform(ctx, x, exchange.CallPoll)
		}
	}
	switch {
	case ctx.Err() != nil || err != nil && !fault.IsTransient(err):
		return 0, c.failure(err)
	case err != nil && x.Ready == 0:
		cl.Sleep(ctx, engine.OfflineRetryDelay)
	}
	return x.Ready, nil
}

// Claim implements claiming.Source. The member's offers prevent contention.
func (c *clientClaims) Claim(_ context.Context, calls []*claiming.Call[ClaimResponse]) ([]*claiming.Call[ClaimResponse], bool, error) {
	return c.claimBatch(calls), false, nil
}

// Distance implements claiming.ConcurrentSource.
func (c *clientClaims) Distance() time.Duration { return engine.Distance(c.client.Backend) }

// Backlog implements claiming.ConcurrentSource.
func (c *clientClaims) Backlog() int { return int(c.readyJobs.Load()) }

// execute implements claimSource. If the outcome is unknown, the client's next write releases the claimed
// jobs; see client.Client.fenceAbandoned.
func (c *clientClaims) execute(n int, command func(i int) replica.Command) ([]ClaimResponse, error) {
	cl, ready := c.client, 0
	defer func() { c.readyJobs.Store(int32(ready)) }()
	for {
		if err := cl.EnsureDeclared(cl.Lifetime.Context); err != nil {
			return nil, err
		}
		x := &exchange.Write{Commands: make([]replica.Command, n)}
		for i := range x.Commands {
			x.Commands[i] = command(i)
		}
		sentAt, _ := c.Clock.Read()
		if err := cl.Submit(cl.Lifetime.Context, x); err != nil {
			return nil, err
		}
		if x.Results[0].Problem == replica.UnknownTypes { // the group switched to a history that lacks the types
			if err := cl.Declare(cl.Lifetime.Context); err != nil {
				return nil, err
			}
			continue
		}
		ready = x.ReadyJobs
		responses := make([]ClaimResponse, n)
		for i, r := range x.Results {
			responses[i] = ClaimResponse{r, sentAt}
			if r.OK {
				c.Held.Add(responses[i].Ref())
			}
		}
		return responses, nil
	}
}

// settleInBatchLocked implements claimSource. The response to a batch could exceed the size limit, because a member of an earlier
// release includes the jobs' values.
func (*clientClaims) settleInBatchLocked(context.Context, []replica.Op, *engine.Future) bool {
	return false
}

// watchAtMember notifies the keeper of a client's job when the job is replaced or removed.
func (k *leaseKeeper) watchAtMember(cl *client.Client) {
	for !k.superseded.Load() {
		x := &exchange.ReadClaim{Claim: k.job.Ref(), Await: true}
		if cl.Perform(k.ctx, x, exchange.CallPoll) == nil && !k.job.running.ReplacedItself.Load() {
			k.observe(x.State)
		}
		if !cl.Sleep(k.ctx, engine.PollInterval) {
			return
		}
	}
}

// watchClaim implements claimSource. The member reports the changes, so there is nothing to check.
func (c *clientClaims) watchClaim(k *leaseKeeper) func(time.Duration) {
	k.wg.Go(func() { k.watchAtMember(c.client) })
	return func(time.Duration) {}
}
