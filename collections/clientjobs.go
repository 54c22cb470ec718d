package collections

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// A client claims jobs in two steps. It waits at its member until jobs are ready, which writes nothing, and then sends one
// command per job. The response describes how many jobs are left, so a busy worker skips the first step.

// jobOffers notifies the clients that wait at a member of ready jobs, in FIFO order. It offers each job to one client only,
// so that idle clients do not all send a command for it. It is safe for concurrent use.
type jobOffers struct {
	// head holds a value while a client is first in the queue. Only that client watches the replica.
	head chan struct{}

	mu sync.Mutex // guards the following fields
	// open is the number of offered jobs whose claims have not arrived. They are offered again at expiry.
	open   int
	expiry time.Time
	// wake interrupts the wait of the first client. It may be nil.
	wake context.CancelFunc
}

// offerTimeout is how long an offered job is withheld from other clients.
const offerTimeout = 100 * time.Millisecond

func newJobOffers() *jobOffers { return &jobOffers{head: make(chan struct{}, 1)} }

// settle records that n claims have been applied.
func (o *jobOffers) settle(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open > 0 && o.wake != nil {
		o.wake()
	}
	o.open = max(o.open-n, 0)
}

// offer offers up to want of the ready jobs and returns their number. If it offers none, retry is the time after which it
// may do so, or zero, and a call of settle calls wake.
func (o *jobOffers) offer(ready, want int, wake context.CancelFunc) (n int, retry time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	if !now.Before(o.expiry) {
		o.open = 0
	}
	n = min(ready-o.open, want)
	if n > 0 {
		o.open, o.expiry = o.open+n, now.Add(offerTimeout)
		return n, 0
	}
	if wake != nil {
		o.wake = wake
	}
	if ready > 0 {
		retry = o.expiry.Sub(now)
	}
	return 0, retry
}

// claimable returns how many jobs a proxy handle's clients can claim now, and the time until that may change without a
// command. The time is zero if no job is due.
func (c *member) claimable(ctx context.Context, consistency groups.Consistency) (n int, next time.Duration, err error) {
	err = c.runQuery(ctx, queryFunc(func(m *stateMachine) {
		now, due := c.now(), int64(0)
		n, due, _ = m.data.Claimable(now, c.types.digest(), maxClaimBatch)
		if due != 0 {
			next = time.Duration(max(due-now, 0)) + contentionDelay
		}
	}), consistency)
	return n, next, err
}

// awaitOffer waits until jobs are offered to the caller, and returns their number.
func (c *member) awaitOffer(ctx context.Context, want int) (int, error) {
	if !acquire(ctx, c.offers.head, nil) {
		return 0, notApplied(context.Cause(ctx))
	}
	defer func() { <-c.offers.head }()
	for {
		committed := c.group.When().Committed()
		ready, next, err := c.claimable(ctx, groups.Weak)
		if err != nil {
			return 0, err
		}
		wait, wake := context.WithCancel(ctx)
		n, retry := c.offers.offer(ready, want, wake)
		if n > 0 {
			wake()
			return n, nil
		}
		if next == 0 || retry != 0 && retry < next {
			next = retry
		}
		if next == 0 {
			next = math.MaxInt64
		}
		timer := time.AfterFunc(next, wake)
		_, err = committed.Changed(wait)
		woken := wait.Err() != nil
		timer.Stop()
		wake()
		if err != nil && !woken {
			return 0, notApplied(err)
		}
	}
}

var errNotAQueue = notApplied(errors.New("the collection is not a queue"))

// jobsExchange waits until jobs are ready.
type jobsExchange struct {
	want int
	// deadline limits the wait. Zero means no limit. It is sent as a duration.
	deadline time.Time
	// once identifies the claim that will follow. It may be nil.
	once *replica.Once

	// ready is the number of claims to send. It is zero only if a linearizable read has found no job after the deadline.
	ready int
}

func (*jobsExchange) method() method { return methodAwaitJobs }

func (x *jobsExchange) request(c *wirefmt.Cursor) {
	wirefmt.Int(c, &x.want, maxClaimBatch)
	limited, wait := !x.deadline.IsZero(), max(time.Until(x.deadline), 0)
	c.Bool(&limited)
	wirefmt.Int(c, &wait, math.MaxInt64)
	if limited && !c.Writes() {
		x.deadline = time.Now().Add(wait)
	}
	if optionalField(c, &x.once) {
		x.once.Fields(c)
	}
}

func (x *jobsExchange) response(c *wirefmt.Cursor) { wirefmt.Int(c, &x.ready, maxClaimBatch) }

func (x *jobsExchange) serve(ctx context.Context, m *member, _ func() error) error {
	if m.kind != kindQueue {
		return errNotAQueue
	}
	ready, _, err := m.claimable(ctx, groups.Weak)
	x.ready, _ = m.offers.offer(ready, max(x.want, 1), nil)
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
		wait, stop := m.untilRecorded(wait, x.once)
		defer stop()
		if x.ready, err = m.awaitOffer(wait, 1); err == nil || wait.Err() == nil {
			return err
		}
	}
	if ready, _, err = m.claimable(ctx, groups.Strong); err == nil {
		if first, _ := m.recorded(ctx, x.once, groups.Weak); first != nil || ready > 0 {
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

// serve implements claimSource.
func (c *clientClaims) serve() {
	cl := c.client
	for {
		c.mu.Lock()
		x := &jobsExchange{want: min(len(c.waiting), maxClaimBatch), ready: int(c.readyJobs.Load())}
		c.mu.Unlock()
		var err error
		if x.ready == 0 && x.want > 0 {
			if err = cl.prepare(c.claimCtx); err == nil {
				err = cl.perform(c.claimCtx, x, callPoll)
			}
		}
		if c.claimCtx.Err() != nil || err != nil && !isTransient(err) {
			c.failWaiting(err)
			return
		}
		if !cl.instance.deduplicates.Load() {
			x.ready = min(x.ready, maxUndeduplicatedClaims)
		}
		batch, more := c.nextBatch(x.ready)
		if !more {
			return
		}
		c.readyJobs.Store(0)
		if len(batch) > 0 {
			c.serveBatch(batch)
		} else if err != nil {
			c.coll.backend.sleep(c.claimCtx, offlineRetryDelay)
		}
	}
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
				c.track(responses[i].ref())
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

func (x *claimExchange) request(c *wirefmt.Cursor) {
	c.Text(&x.claim.Key, maxWireText)
	wirefmt.Uint(c, &x.claim.Token)
	c.Bool(&x.stale)
	c.Bool(&x.await)
}

func (x *claimExchange) response(c *wirefmt.Cursor) {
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
		sleep(ctx, pollInterval, events) // a snapshot causes no events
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
