package collections

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Detach hands the job's lease over to the bearer of the returned token, and makes the queue managed; see
// [PriorityQueue]. The lease expires after the given duration, which must be at least 100 ms, even if this node stops or
// closes the queue. Any node can use the token with [PriorityQueue.ExtendLease], [PriorityQueue.CompleteLease],
// [PriorityQueue.FailLease] and [PriorityQueue.ReleaseLease].
//
// Afterwards this Job can neither be extended nor settled, and a worker pool leaves it alone. Detach reports the same
// errors as [Job.Done]. A repeated call returns the same token.
func (j *job) Detach(ctx context.Context, lease time.Duration) (LeaseToken, error) {
	if err := checkLease(lease); err != nil {
		return "", err
	}
	if c := claimerOf(j).coll; c.txnOf(ctx) != nil {
		return "", notApplied(errors.New("a job cannot be detached within a transaction"))
	}
	select { // a renewal in flight must not be applied after the Detach
	case j.extendSem <- struct{}{}:
		defer func() { <-j.extendSem }()
	case <-ctx.Done():
		return "", notApplied(context.Cause(ctx))
	}
	if j.credential == nil {
		j.credential = leasing.NewCredential(j.row.key, j.token)
	}
	proof, lease := j.credential.Proof(), min(lease, maxLease)
	now, _ := claimerOf(j).clock.Read()
	j.limitDeadline(leasing.Deadline(now, lease))
	if err := j.settle(ctx, replica.DetachOp(j.ref(), lease, string(proof[:]))); err != nil {
		return "", err
	}
	return LeaseToken(j.credential.Token()), nil
}

// ExtendLease is [Job.Extend] for a detached lease. If the token is malformed or its job is lost, the error wraps
// [ErrLost].
func (q *PriorityQueue[P, K, V]) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	if err := checkLease(lease); err != nil {
		return err
	}
	return q.jobs.applyToLease(ctx, token, func(j replica.JobRef) replica.Op { return replica.ExtendOp(j, min(lease, maxLease)) })
}

// CompleteLease is [Job.Done] for a detached lease; see [PriorityQueue.ExtendLease].
func (q *PriorityQueue[P, K, V]) CompleteLease(ctx context.Context, token LeaseToken) error {
	return q.jobs.applyToLease(ctx, token, replica.CompleteOp)
}

// FailLease is [Job.Fail] for a detached lease; see [PriorityQueue.ExtendLease].
func (q *PriorityQueue[P, K, V]) FailLease(ctx context.Context, token LeaseToken, cause error) error {
	return q.jobs.applyToLease(ctx, token, func(j replica.JobRef) replica.Op { return failureOp(j, cause) })
}

// ReleaseLease is [Job.Return] for a detached lease; see [PriorityQueue.ExtendLease].
func (q *PriorityQueue[P, K, V]) ReleaseLease(ctx context.Context, token LeaseToken, after time.Duration) error {
	return q.jobs.applyToLease(ctx, token, func(j replica.JobRef) replica.Op { return replica.ReleaseOp(j, max(after, 0)) })
}

// applyToLease implements jobCore.
func (w jobWriter) applyToLease(ctx context.Context, token LeaseToken, op func(replica.JobRef) replica.Op, then ...replica.Op) error {
	credential, err := parseLeaseToken(token)
	if err != nil {
		return err
	}
	claim := replica.JobRef{Key: credential.Key, Token: credential.Number}
	ops := append([]replica.Op{op(claim)}, then...)
	cmd := w.coll.command(ops...)
	if cmd.Identity, err = w.coll.tokenIdentity(ctx, token, ops...); err != nil {
		return err
	}
	var a *result
	switch err = w.verifyJobLease(ctx, credential); {
	case err == nil:
		a, _, err = w.coll.backend.apply(ctx, cmd)
	case errors.Is(err, ErrLost):
		a, _, err = w.coll.recordedOr(ctx, cmd.Identity, err)
	}
	if err != nil || a.Problem == replica.Duplicate {
		return err
	}
	return w.coll.reject(claimError(a, ops))
}

// verifyJobLease checks that a credential belongs to a claim of this queue. Otherwise it fails with [ErrLost].
func (w jobWriter) verifyJobLease(ctx context.Context, credential *leasing.Credential) error {
	claim := replica.JobRef{Key: credential.Key, Token: credential.Number}
	if credential.IsClaim() {
		if *credential != *leasing.ForClaim(w.coll.instance.access.Group, claim) {
			return notApplied(errInvalidLeaseToken)
		}
		return nil
	}
	return verifyLease(func(stale bool) (bool, error) {
		x := &claimExchange{claim: claim, stale: stale}
		err := w.coll.backend.perform(ctx, x, callRead)
		return credential.Matches([]byte(x.proof)), err
	})
}
