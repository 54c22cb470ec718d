package collections

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// This file takes jobs and acquires locks for the bearer of a LeaseToken, in one command. Nothing in the process
// remembers such a lease. A call with an idempotency key never releases its lease, because a repetition at another
// member may have returned it.

// LeasedJob is a job that [PriorityQueueClient.TakeLease] has claimed.
type LeasedJob[P cmp.Ordered, K comparable, V any] struct {
	// Token extends and settles the job on any handle of the queue; see [PriorityQueue.ExtendLease].
	Token LeaseToken
	Entry Entry[P, K, V]
	// Attempt, Enqueued and LastError are as for a [Job].
	Attempt   int
	Enqueued  time.Time
	LastError string
	// KeepsResult reports whether the queue keeps the job's result; see [PriorityQueue.CompleteLeaseWith].
	KeepsResult bool

	trace string
}

// TraceContext returns ctx with the trace context of the job's push; see [Job.TraceContext].
func (j LeasedJob[P, K, V]) TraceContext(ctx context.Context) context.Context {
	return withJobTrace(ctx, j.trace)
}

// leasedJob is the untyped form of a LeasedJob.
type leasedJob struct {
	token       LeaseToken
	attempt     int
	origin      replica.Origin
	lastError   string
	keepsResult bool
}

// leaseIdentity returns the Identity for the attempts to take a job or to acquire a key, or nil if ctx has no identity.
func leaseIdentity(ctx context.Context, act replica.Action, key replica.Text) (*replica.Identity, error) {
	id, err := writeIDOf(ctx)
	identity := id.identity(&replica.Command{Do: []replica.Op{{Act: act, Key: key}}}, 0)
	if identity != nil {
		identity.Tentative = true
	}
	return identity, err
}

// takeLease implements clientCore.
func (cl *client) takeLease(ctx context.Context, lease, wait time.Duration, decode func(*row) bool) (*leasedJob, error) {
	identity, err := leaseIdentity(ctx, replica.Claim, "")
	if err = cmp.Or(err, checkLease(lease)); err != nil {
		return nil, err
	}
	lease = min(lease, maxLease)
	for deadline := time.Now().Add(min(wait, maxLease)); ; {
		poll := &jobsExchange{want: 1, deadline: deadline, identity: identity}
		if err := cl.prepare(ctx); err != nil {
			return nil, err
		}
		mode := callRead
		if time.Now().Before(deadline) {
			mode = callPoll
		}
		if err := cl.perform(ctx, poll, mode); err != nil || poll.ready == 0 {
			return nil, err
		}
		r, err := cl.claimFor(ctx, lease, identity)
		if err != nil {
			return nil, err
		}
		claim := replica.JobRef{Key: r.Key, Token: r.Token}
		switch {
		case !r.OK && r.Replayed: // a source has used the sequence number long ago
			return nil, notApplied(ErrLost)
		case !r.OK:
			continue
		case r.Replayed: // the caller measures the lease from this call
			res, _, err := cl.apply(ctx, cl.command(replica.ExtendOp(claim, lease)))
			if err == nil && !res.OK {
				err = notApplied(ErrLost)
			}
			if err != nil {
				return nil, err
			}
		case identity == nil && ctx.Err() != nil:
			cl.claimer.releaseUntried(claim, 0)
			return nil, notApplied(context.Cause(ctx))
		}
		if decode(cl.resultRow(&r.result)) {
			return &leasedJob{LeaseToken(leasing.ForClaim(cl.instance.access.Group, claim).Token()), r.Count, r.origin, r.lastError, r.KeepsResult()}, nil
		}
		cl.claimer.warnUnreadable()
		cl.claimer.releaseUntried(claim, undecodableDelay)
		if identity != nil {
			return nil, notApplied(ErrLost) // the key is used up
		}
	}
}

// claimFor sends one claim. Without an identity, it waits briefly for the response even if ctx is done, so that the caller
// can release the job.
func (cl *client) claimFor(ctx context.Context, lease time.Duration, identity *replica.Identity) (*writeResult, error) {
	if err := cl.ensureDeclared(ctx); err != nil {
		return nil, err
	}
	if identity == nil {
		caller := ctx
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(caller, func() { time.AfterFunc(claimGrace, cancel) })()
	}
	x := &writeExchange{commands: []replica.Command{cl.command(replica.ClaimOp(cl.claimer.worker, lease, cl.claimer.maxAttempts))}}
	x.commands[0].Identity = identity
	if err := cl.submit(ctx, x); err != nil {
		return nil, err
	}
	cl.readyAfterLease.Store(int32(x.readyJobs))
	var err error
	switch x.results[0].Problem {
	case replica.UnknownTypes:
		err = cl.declare(ctx)
	case replica.Undecodable:
		cl.claimer.skipUnreadable()
	}
	return &x.results[0], err
}

// claimGrace is how long claimFor waits for a response after its context is done.
const claimGrace = 100 * time.Millisecond

// acquireLease acquires an encoded key for the bearer of the returned token. The token is empty if the key does not become
// available within wait.
func (l *lock) acquireLease(ctx context.Context, key replica.Text, lease, wait time.Duration) (LeaseToken, error) {
	identity, err := leaseIdentity(ctx, replica.Grant, key)
	if err = cmp.Or(err, checkLease(lease)); err != nil {
		return "", err
	}
	if err := l.ensureDeclared(ctx); err != nil { // newTurn needs the group's time
		return "", err
	}
	lease = min(lease, maxLease)
	credential := leasing.ForGrant(l.instance.access.Group, string(key), identity)
	row, err := detachedCodec().Append(nil, &detachedHolding{Holder: l.self, Proof: credential.Proof()})
	if err != nil {
		return "", notApplied(err)
	}
	grant := replica.GrantOp(replica.Text(row[8:]), lease, l.instance.token.Load(), wait > 0) // the replica prepends the token
	grant.Key = key
	cmd := replica.NewCommand(l.detachedType().Digest(), grant)
	cmd.Turn, cmd.Identity = l.newTurn(), identity

	res, err := l.awaitGrant(ctx, &cmd, wait)
	if err != nil || res.Token == 0 {
		if wait > 0 || errors.Is(err, ErrOutcomeUnknown) {
			l.abandonTurn(queuedTurn{turn: cmd.Turn, key: key, keepGrant: identity != nil})
		}
		return "", err
	}
	credential.Number = res.Token
	l.instance.observeToken(res.Token)
	if res.Replayed { // the caller measures the lease from this call
		if err := l.extendDetached(withoutWriteID(ctx), LeaseToken(credential.Token()), lease); err != nil {
			return "", err
		}
	}
	return LeaseToken(credential.Token()), nil
}

// awaitGrant repeats a command with a Grant whenever it is its turn, until it succeeds or wait has elapsed.
func (l *lock) awaitGrant(ctx context.Context, cmd *replica.Command, wait time.Duration) (*result, error) {
	call := queuedTurn{turn: cmd.Turn, key: cmd.Do[0].Key, keepGrant: true}
	l.trackCall(call, true)
	defer l.trackCall(call, false)
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		res, _, err := l.backend.apply(ctx, *cmd)
		switch {
		case err != nil:
			return res, err
		case res.Problem == replica.UnknownTypes:
			if err := l.declareDetached(ctx); err != nil {
				return res, err
			}
			continue
		case res.Token != 0 || res.Replayed || wait <= 0:
			return res, nil
		}
		switch err := l.backend.awaitTurn(waiting, cmd); {
		case err == nil && waiting.Err() == nil:
		case ctx.Err() != nil || waiting.Err() == nil:
			return res, notApplied(cmp.Or(err, context.Cause(ctx)))
		case cmd.Identity == nil: // the strong read distinguishes a held lock from a lost quorum
			return res, l.backend.strong(ctx)
		default:
			first, err := l.recorded(ctx, cmd.Identity, groups.Strong)
			return cmp.Or(first, res), err
		}
	}
}

// withoutWriteID returns a context for the commands that are not the caller's write.
func withoutWriteID(ctx context.Context) context.Context {
	return context.WithValue(ctx, writeIDKey{}, nil)
}
