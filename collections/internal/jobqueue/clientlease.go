package jobqueue

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// This file takes jobs for the bearer of a lease token, in one command. Nothing in the process
// remembers such a lease. A call with an idempotency key never releases its lease, because a repetition at another
// member may have returned it.

// LeasedJob is the untyped form of a LeasedJob.
type LeasedJob struct {
	Token       string
	Attempt     int
	Origin      replica.Origin
	LastError   string
	KeepsResult bool
}

// TakeLease implements Leaser.
func (c *clientClaims) TakeLease(ctx context.Context, lease, wait time.Duration, accept AcceptFunc) (bool, error) {
	identity, err := engine.LeaseIdentity(ctx, replica.Claim, "")
	if err = cmp.Or(err, engine.CheckLease(lease)); err != nil {
		return false, err
	}
	lease = min(lease, engine.MaxLease)
	for deadline := time.Now().Add(min(wait, engine.MaxLease)); ; {
		poll := &exchange.AwaitJobs{Want: 1, Deadline: deadline, Identity: identity}
		if err := c.client.Prepare(ctx); err != nil {
			return false, err
		}
		if identity != nil && identity.Mode != replica.BySource && c.client.IsSettled() {
			poll.Claim = new(c.claimCommand(ctx, lease, identity))
		}
		mode := exchange.CallRead
		if time.Now().Before(deadline) {
			mode = exchange.CallPoll
		}
		if err := c.client.Perform(ctx, poll, mode); err != nil || poll.Ready == 0 {
			return false, err
		}
		// The lease starts after sentAt. If another attempt has claimed the job earlier, the extension below restarts it.
		x, sentAt := poll.Claimed, poll.ProposedAt
		if x == nil {
			sentAt = time.Now()
			x, err = c.claimFor(ctx, lease, identity)
		}
		if poll.Proposed && errors.Is(err, groups.ErrNotApplied) {
			return false, c.client.CallError(err, true)
		}
		if err != nil {
			return false, err
		}
		c.readyAfterLease.Store(int32(x.ReadyJobs))
		r := &x.Results[0]
		claim := replica.JobRef{Key: r.Key, Token: r.Token}
		switch {
		case !r.OK && (r.Replayed || identity.IsCallerSlot() && r.Problem == replica.None): // the sequence number is used up
			return false, fault.NotApplied(fault.ErrLost)
		case !r.OK:
			continue
		case r.Replayed: // the caller measures the lease from this call
			res, _, err := c.client.Apply(ctx, c.client.Coder.Command(replica.ExtendOp(claim, lease)))
			if err == nil && !res.OK {
				err = fault.NotApplied(fault.ErrLost)
			}
			if err != nil {
				return false, err
			}
		case identity == nil && ctx.Err() != nil:
			c.ReleaseUntried(claim, 0)
			return false, fault.NotApplied(context.Cause(ctx))
		}
		if c.deliver(r, accept) {
			clientopt.SetLeaseStart(ctx, sentAt)
			return true, nil
		}
		if identity != nil {
			return false, fault.NotApplied(fault.ErrLost) // the key is used up
		}
	}
}

// claimFor sends one claim. Without an identity, it waits briefly for the response even if ctx is done, so that the caller
// can release the job.
func (c *clientClaims) claimFor(ctx context.Context, lease time.Duration, identity *replica.Identity) (*exchange.Write, error) {
	if err := c.client.EnsureDeclared(ctx); err != nil {
		return nil, err
	}
	if identity == nil {
		caller := ctx
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(caller, func() { time.AfterFunc(claimGrace, cancel) })()
	}
	x := &exchange.Write{Commands: []replica.Command{c.claimCommand(ctx, lease, identity)}}
	if err := c.client.Submit(ctx, x); err != nil {
		return nil, err
	}
	var err error
	switch x.Results[0].Problem {
	case replica.UnknownTypes:
		err = c.client.Declare(ctx)
	case replica.Undecodable:
		c.skipUnreadable()
	}
	return x, err
}

// claimCommand returns the command that claims a job. identity may be nil.
func (c *clientClaims) claimCommand(ctx context.Context, lease time.Duration, identity *replica.Identity) replica.Command {
	cmd := c.client.Coder.Command(replica.ClaimOp(clientopt.Worker(ctx, c.worker), lease, 0))
	cmd.Identity = identity
	return cmd
}

// claimGrace is how long claimFor waits for a response after its context is done.
const claimGrace = 100 * time.Millisecond

// deliver passes the job of a successful claim to accept. If accept returns false, deliver releases the job.
func (c *clientClaims) deliver(r *exchange.WriteResult, accept AcceptFunc) bool {
	claim := replica.JobRef{Key: r.Key, Token: r.Token}
	lease := LeasedJob{leasing.ForClaim(c.Collection.Local.Access.Group, claim).Token(), r.Count, r.Origin, r.LastError, r.KeepsResult()}
	if accept(c.Collection.Coder.ResultRow(&r.Reply), lease) {
		return true
	}
	c.warnUnreadable()
	c.ReleaseUntried(claim, undecodableDelay)
	return false
}

// AttemptOf implements Leaser.
func (c *clientClaims) AttemptOf(ctx context.Context, d clientopt.Delivery) (clientopt.Attempt, error) {
	credential, err := engine.ParseLeaseToken(d.Token)
	if err != nil {
		return nil, err
	}
	a, claim := &engine.Attempt{Source: c.Collection}, replica.JobRef{Key: credential.Key, Token: credential.Number}
	switch {
	case d.First != 0:
		batch := replica.Unit{First: d.First, Last: d.Last, FirstTime: d.FirstTime.UnixNano(), LastTime: d.LastTime.UnixNano()}
		a.Delivery = replica.BatchDelivery(credential.CursorRef(), batch)
		return a, nil // the log compares the proof
	case c.Collection.Kind == engine.KindLog:
		a.Delivery = replica.ItemDelivery(claim, d.LastTime.UnixNano(), 0)
	default:
		a.Delivery.Claim = claim
	}
	return a, c.verifyJobLease(ctx, credential)
}
