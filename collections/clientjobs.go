package collections

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// A client claims jobs in two steps. It waits at its member until jobs are ready, which writes nothing, and then sends one
// command per job. The response describes how many jobs are left, so a busy worker skips the first step.

// claimable returns how many jobs a proxy's clients can claim now, and the time until that may change without a
// command. The time is zero if no job is due.
func (c *member) claimable(ctx context.Context, consistency groups.Consistency) (n int, next time.Duration, err error) {
	err = c.runQuery(ctx, queryFunc(func(m *stateMachine) {
		now, due := c.now(), int64(0)
		n, due, _ = m.data.Claimable(now, c.types.digest(), claiming.MaxBatch)
		if due != 0 {
			next = time.Duration(max(due-now, 0)) + claiming.ContentionDelay
		}
	}), consistency)
	return n, next, err
}

// awaitOffer waits until jobs are offered to the caller, and returns their number.
func (c *member) awaitOffer(ctx context.Context, want int) (int, error) {
	var readErr error
	n, err := c.offers.Await(ctx, want, func() (ready int, next time.Duration, committed groups.Watch, _ error) {
		committed = c.group.When().Committed()
		ready, next, readErr = c.claimable(ctx, groups.Weak)
		return ready, next, committed, readErr
	})
	return n, cmp.Or(readErr, notApplied(err))
}

var errNotAQueue = notApplied(errors.New("the collection is not a queue"))

// jobsExchange waits until jobs are ready.
type jobsExchange struct {
	want int
	// deadline limits the wait. Zero means no limit. It is sent as a duration.
	deadline time.Time
	// identity identifies the claim that will follow. It may be nil.
	identity *replica.Identity

	// ready is the number of claims to send. It is zero only if a linearizable read has found no job after the deadline.
	ready int
}

func (*jobsExchange) method() method { return methodAwaitJobs }

func (x *jobsExchange) request(c *wirefmt.Coder) {
	wirefmt.Int(c, &x.want, claiming.MaxBatch)
	limited, wait := !x.deadline.IsZero(), max(time.Until(x.deadline), 0)
	c.Bool(&limited)
	wirefmt.Int(c, &wait, math.MaxInt64)
	if limited && !c.Writes() {
		x.deadline = time.Now().Add(wait)
	}
	if optionalField(c, &x.identity) {
		x.identity.Fields(c)
	}
}

func (x *jobsExchange) response(c *wirefmt.Coder) { wirefmt.Int(c, &x.ready, claiming.MaxBatch) }

func (x *jobsExchange) serve(ctx context.Context, m *member, _ func() error) error {
	if m.kind != kindQueue {
		return errNotAQueue
	}
	ready, _, err := m.claimable(ctx, groups.Weak)
	x.ready, _ = m.offers.Offer(ready, max(x.want, 1), nil)
	if x.ready > 0 || err != nil {
		return err
	}
	if x.deadline.IsZero() {
		x.ready, err = m.awaitOffer(ctx, max(x.want, 1))
		return err
	}
	if time.Now().Before(x.deadline) {
		wait, cancel := context.WithDeadline(ctx, x.deadline)
		defer cancel()
		wait, stop := m.untilRecorded(wait, x.identity)
		defer stop()
		if x.ready, err = m.awaitOffer(wait, 1); err == nil || wait.Err() == nil {
			return err
		}
	}
	if ready, _, err = m.claimable(ctx, groups.Strong); err == nil {
		if first, _ := m.recorded(ctx, x.identity, groups.Weak); first != nil || ready > 0 {
			x.ready = 1
		}
	}
	return err
}

// clientClaims is the claimSource of a client.
type clientClaims struct {
	*claimer
	client *client
	// readyJobs is the number of ready jobs that the member has reported last.
	readyJobs atomic.Int32
}

func newClientClaimer(cl *client, o *options) *claimer {
	cl.claimer = newClaimer(cl.collection, o)
	cl.claimer.source = &clientClaims{claimer: cl.claimer, client: cl}
	return cl.claimer
}

// Await implements claiming.Source.
func (c *clientClaims) Await(ctx context.Context, waiting int) (ready int, err error) {
	cl := c.client
	x := &jobsExchange{want: min(waiting, claiming.MaxBatch), ready: int(c.readyJobs.Swap(0))}
	if x.ready == 0 {
		err = cl.prepare(ctx)
		if err == nil {
			err = cl.perform(ctx, x, callPoll)
		}
	}
	switch {
	case ctx.Err() != nil || err != nil && !isTransient(err):
		return 0, c.failure(err)
	case err != nil && x.ready == 0:
		cl.sleep(ctx, offlineRetryDelay)
	case !cl.deduplicates.Load():
		return min(x.ready, maxUndeduplicatedClaims), nil
	}
	return x.ready, nil
}

// Claim implements claiming.Source. The member's offers prevent contention.
func (c *clientClaims) Claim(_ context.Context, calls []*claiming.Call[claimResponse]) ([]*claiming.Call[claimResponse], bool, error) {
	return c.claimBatch(calls), false, nil
}

// execute implements claimSource. If the outcome is unknown, the client's next write releases the claimed
// jobs; see client.fenceAbandoned.
func (c *clientClaims) execute(n int, command func(i int) replica.Command) ([]claimResponse, error) {
	cl := c.client
	for {
		if err := cl.ensureDeclared(cl.lifetime); err != nil {
			return nil, err
		}
		x := &writeExchange{commands: make([]replica.Command, n)}
		for i := range x.commands {
			x.commands[i] = command(i)
		}
		sentAt, _ := c.clock.Read()
		if err := cl.submit(cl.lifetime, x); err != nil {
			return nil, err
		}
		if x.results[0].Problem == replica.UnknownTypes { // the group switched to a history that lacks the types
			if err := cl.declare(cl.lifetime); err != nil {
				return nil, err
			}
			continue
		}
		c.readyJobs.Store(int32(x.readyJobs))
		responses := make([]claimResponse, n)
		for i, r := range x.results {
			responses[i] = (claimResponse{result: r.result, origin: r.origin, lastError: r.lastError, sentAt: sentAt})
			if r.OK {
				c.held.Add(responses[i].ref())
			}
		}
		return responses, nil
	}
}

// claimExchange reads the state of a claim.
type claimExchange struct {
	claim replica.JobRef
	// stale allows a read that is not linearizable. await waits until the claim is no longer held.
	stale, await bool

	state replica.ClaimState
	proof string
}

func (*claimExchange) method() method { return methodClaim }

func (x *claimExchange) request(c *wirefmt.Coder) {
	c.Text(&x.claim.Key, maxWireText)
	wirefmt.Uint(c, &x.claim.Token)
	c.Bool(&x.stale)
	c.Bool(&x.await)
}

func (x *claimExchange) response(c *wirefmt.Coder) {
	wirefmt.Byte(c, &x.state)
	c.Text(&x.proof, replica.ProofSize)
}

func (x *claimExchange) serve(ctx context.Context, m *member, _ func() error) error {
	if m.kind != kindQueue && m.kind != kindLog {
		return errNotAQueue
	}
	read := queryFunc(func(sm *stateMachine) { x.state, x.proof = sm.data.QueueOf(x.claim.Key).ClaimProof(x.claim) })
	if !x.await {
		return m.runQuery(ctx, read, consistencyOf(x.stale))
	}
	events, stop := m.instance.keys.watch(x.claim.Key)
	defer stop()
	for {
		err := m.runQuery(ctx, read, groups.Weak)
		if err == nil && x.state != replica.ClaimHeld { // this member may not have applied the claim yet
			err = m.runQuery(ctx, read, groups.Strong)
		}
		if err != nil || x.state != replica.ClaimHeld {
			return err
		}
		backoff.SleepOrWake(ctx, pollInterval, events) // a snapshot causes no events
	}
}

// watchAtMember notifies the keeper of a client's job when the job is replaced or removed.
func (k *leaseKeeper) watchAtMember(cl *client) {
	for !k.superseded.Load() {
		x := &claimExchange{claim: k.job.ref(), await: true}
		if cl.perform(k.ctx, x, callPoll) == nil && !k.job.replacedItself.Load() {
			k.observe(x.state)
		}
		if !cl.sleep(k.ctx, pollInterval) {
			return
		}
	}
}

// watchClaim implements claimSource. The member reports the changes, so there is nothing to check.
func (c *clientClaims) watchClaim(k *leaseKeeper) func(time.Duration) {
	k.wg.Go(func() { k.watchAtMember(c.client) })
	return func(time.Duration) {}
}
