package jobqueue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// ClaimedJob is the untyped part of a Job: a queue entry that this process has claimed. A worker settles a job by completing,
// failing, releasing or detaching it.
type ClaimedJob struct {
	claimer *Claimer
	claim   Claim
	// lease is the duration for which a leaseKeeper renews the lease.
	lease time.Duration

	running engine.RunningJob
	attempt engine.Attempt
	// keepsResult reports whether the queue kept results at the time of the claim. result is nil until SetResult is called.
	keepsResult bool
	result      atomic.Pointer[jobResult]

	// extendSem serializes calls of Extend, because concurrent responses would not show which extension was applied
	// last.
	extendSem chan struct{}
	// credential is set by the first call of Detach. extendSem guards it.
	credential *leasing.Credential

	// mu guards the following fields.
	mu sync.Mutex
	// deadline is the reading of the claimer's clock until which no other worker can claim the job.
	deadline time.Duration
	// shortened is closed and replaced when deadline decreases.
	shortened chan struct{}
	// settlement is the result of the command that settles the job, and settleOps are its operations. settlement is nil
	// until such a command is sent, and again after it has failed with an error other than ErrLost.
	settlement *engine.Future
	settleOps  []replica.Op
}

// Claim describes a job that a command has claimed.
type Claim struct {
	// Row is the entry at the time of the claim.
	Row       *engine.Row
	Attempt   int
	Token     uint64
	Origin    replica.Origin
	LastError string
	// History is the replica.History.Number in which the job of a log was claimed.
	History uint64
}

// NewJob returns the job for a claim. deadline is the reading of the claimer's clock at which its lease may expire.
func (c *Claimer) NewJob(claim Claim, lease, deadline time.Duration) *ClaimedJob {
	j := &ClaimedJob{
		claimer: c, claim: claim, lease: lease, running: engine.RunningJob{Queue: c.Collection.Local, Key: claim.Row.Key},
		extendSem: make(chan struct{}, 1), deadline: deadline, shortened: make(chan struct{}),
	}
	j.attempt.Source, j.attempt.Delivery = c.Collection, replica.Delivery{Claim: j.Ref()}
	if c.Collection.Kind == engine.KindLog {
		j.attempt.Delivery = replica.ItemDelivery(j.Ref(), claim.Origin.EnqueuedAt, claim.History)
	}
	return j
}

// Attempt implements Job.
func (j *ClaimedJob) Attempt() *engine.Attempt { return &j.attempt }

// Claim implements Job.
func (j *ClaimedJob) Claim() *Claim { return &j.claim }

// Collection returns the queue or the log of the job.
func (j *ClaimedJob) Collection() *engine.Collection { return j.claimer.Collection }

// Take implements Queue.
func (c *Claimer) Take(ctx context.Context, lease time.Duration) (Job, error) {
	if c.Collection.Local.TxnOf(ctx) != nil {
		return nil, engine.Reject(c.Collection.Backend, errClaimInTxn)
	}
	if err := engine.CheckLease(lease); err != nil {
		return nil, err
	}
	lease = min(lease, engine.MaxLease)
	for {
		res, err := c.calls.Wait(ctx, lease)
		if err != nil {
			return nil, TakeError(ctx, err)
		}
		claim := Claim{Row: c.Collection.Coder.ResultRow(&res.Reply), Attempt: res.Count, Token: res.Token, Origin: res.Origin, LastError: res.LastError}
		j := c.NewJob(claim, lease, leasing.Deadline(res.sentAt, lease))
		j.keepsResult = res.KeepsResult()
		if j.EnsureLease(ctx) == nil {
			return j, nil
		}
		c.ReleaseUntried(res.Ref(), 0)
	}
}

// EnsureLease renews the lease if the claim's response arrived so late that less than half of the lease remains. If a
// renewal is also that slow, EnsureLease doubles the lease.
func (j *ClaimedJob) EnsureLease(ctx context.Context) error {
	for renewed := false; ; renewed = true {
		if left, _ := j.remaining(); left >= j.lease/2 {
			return nil
		}
		if renewed {
			j.lease *= 2
		}
		if err := j.Extend(ctx, j.lease); err != nil {
			return err
		}
	}
}

// undecodableDelay is how long a job is delayed after a worker's decoder has rejected it.
const undecodableDelay = 10 * time.Second

// Skip releases a job that this program cannot decode. The attempt does not count.
func (j *ClaimedJob) Skip() {
	cl := j.claimer
	cl.warnUnreadable()
	cl.ReleaseUntried(j.Ref(), undecodableDelay)
}

// remaining returns how long the job stays exclusive to this worker, and a channel that is closed if Extend shortens
// that time.
func (j *ClaimedJob) remaining() (time.Duration, <-chan struct{}) {
	j.mu.Lock()
	defer j.mu.Unlock()
	now, _ := j.claimer.Clock.Read()
	return max(j.deadline-now, 0), j.shortened
}

// Done implements Job.
func (j *ClaimedJob) Done(ctx context.Context) error {
	return j.complete(ctx, j.completeOp())
}

// Return implements Job.
func (j *ClaimedJob) Return(ctx context.Context, after time.Duration) error {
	return j.settle(ctx, replica.ReleaseOp(j.Ref(), max(after, 0)))
}

// Fail implements Job.
func (j *ClaimedJob) Fail(ctx context.Context, cause error) error {
	return j.settle(ctx, FailureOp(j.Ref(), cause))
}

// releaseUntried releases the job without counting the attempt.
func (j *ClaimedJob) releaseUntried(ctx context.Context) error {
	return j.settle(ctx, replica.ReleaseUntriedOp(j.Ref(), 0))
}

// Extend implements Job.
func (j *ClaimedJob) Extend(ctx context.Context, lease time.Duration) error {
	if err := engine.CheckLease(lease); err != nil {
		return err
	}
	if err := engine.Acquire(ctx, j.extendSem); err != nil {
		return err
	}
	defer func() { <-j.extendSem }()
	lease = min(lease, engine.MaxLease)
	sentAt, _ := j.claimer.Clock.Read()
	until := leasing.Deadline(sentAt, lease)
	j.mu.Lock()
	if j.settlement != nil && j.settleOps[0].Act == replica.Detach {
		j.mu.Unlock()
		return fault.NotApplied(errors.New("the job's lease is detached"))
	}
	j.mu.Unlock()
	j.limitDeadline(until)
	err := j.claimer.send(ctx, replica.ExtendOp(j.Ref(), lease))
	if err == nil || errors.Is(err, fault.ErrSuperseded) {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.deadline = until
	}
	return err
}

// limitDeadline must be called before sending a command that may shorten the lease, because the command may be applied
// even if its response is lost. The caller must hold extendSem.
func (j *ClaimedJob) limitDeadline(until time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if until < j.deadline {
		close(j.shortened)
		j.deadline, j.shortened = until, make(chan struct{})
	}
}

// Ref identifies the claim in commands.
func (j *ClaimedJob) Ref() replica.JobRef {
	return replica.JobRef{Key: j.claim.Row.Key, Token: j.claim.Token}
}

// settle sends the command that settles the job and waits for its result. The first operation refers to the job.
// Repeated calls share one command.
func (j *ClaimedJob) settle(ctx context.Context, ops ...replica.Op) error {
	c := j.claimer
	if err := j.attempt.Steps.Err(); err != nil && ops[0].Act == replica.Complete {
		return err
	}
	if t := c.Collection.Local.TxnOf(ctx); t != nil {
		return c.settleInTxn(t, j, ops)
	}
	j.mu.Lock()
	if j.settlement == nil {
		j.settlement, j.settleOps = c.settle(ctx, ops), ops
	}
	settlement, same := j.settlement, j.settleOps[0].Act == ops[0].Act && slices.Equal(j.settleOps[1:], ops[1:])
	j.mu.Unlock()
	if !same {
		return fault.NotApplied(errors.New("the job was already settled in a different way"))
	}
	resolved, err := settlement.Wait(ctx)
	if !resolved {
		return fmt.Errorf("collections: %w: %w", groups.ErrOutcomeUnknown, sentinel.Nested(context.Cause(ctx), groups.ErrOutcomeUnknown))
	}
	if err != nil && !errors.Is(err, fault.ErrLost) { // allow a retry
		j.mu.Lock()
		if j.settlement == settlement {
			j.settlement = nil
		}
		j.mu.Unlock()
	}
	return err
}

// settleInTxn settles a job as part of a transaction.
func (c *Claimer) settleInTxn(t engine.Transaction, j *ClaimedJob, ops []replica.Op) error {
	cmd := c.Collection.Coder.Command(ops...)
	res, err := t.StageVisible(&cmd, c.Collection.Backend.Now())
	if cause := claimError(&res, ops); err == nil && cause != nil {
		t.Abort(cause)
		err = fault.NotApplied(cause)
	}
	t.AfterCommit(func() {
		s := engine.NewFuture()
		s.Resolve(nil)
		j.mu.Lock()
		j.settlement, j.settleOps = s, ops
		j.mu.Unlock()
		c.Held.Remove(j.claim.Token)
	})
	return err
}

// settleStarted reports whether the worker has started to settle the job.
func (j *ClaimedJob) settleStarted() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.settlement != nil
}

// settleStatus reports whether a settlement is in flight, and whether a settlement has succeeded.
func (j *ClaimedJob) settleStatus() (inFlight, succeeded bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.settlement == nil {
		return false, false
	}
	resolved, err := j.settlement.Result()
	return !resolved, resolved && err == nil
}

// Detach implements Job.
func (j *ClaimedJob) Detach(ctx context.Context, lease time.Duration) (string, error) {
	if err := engine.CheckLease(lease); err != nil {
		return "", err
	}
	if c := j.claimer.Collection; c.Local.TxnOf(ctx) != nil {
		return "", fault.NotApplied(errors.New("a job cannot be detached within a transaction"))
	}
	if err := engine.Acquire(ctx, j.extendSem); err != nil { // a renewal in flight must not be applied after the Detach
		return "", err
	}
	defer func() { <-j.extendSem }()
	if j.credential == nil {
		j.credential = leasing.NewCredential(j.claim.Row.Key, j.claim.Token)
	}
	proof, lease := j.credential.Proof(), min(lease, engine.MaxLease)
	now, _ := j.claimer.Clock.Read()
	j.limitDeadline(leasing.Deadline(now, lease))
	if err := j.settle(ctx, replica.DetachOp(j.Ref(), lease, string(proof[:]))); err != nil {
		return "", err
	}
	return j.credential.Token(), nil
}

// ApplyToLease implements Queue.
func (w jobWriter) ApplyToLease(ctx context.Context, token string, op func(replica.JobRef) replica.Op, then ...replica.Op) error {
	credential, err := engine.ParseLeaseToken(token)
	if err != nil {
		return err
	}
	claim := replica.JobRef{Key: credential.Key, Token: credential.Number}
	ops := append([]replica.Op{op(claim)}, then...)
	cmd := w.Collection.Coder.Command(ops...)
	if cmd.Identity, err = w.Collection.TokenIdentity(ctx, token, ops...); err != nil {
		return err
	}
	var a *exchange.Reply
	switch err = w.verifyJobLease(ctx, credential); {
	case err == nil:
		a, _, err = w.apply(ctx, cmd)
	case errors.Is(err, fault.ErrLost):
		a, _, err = w.Collection.RecordedOr(ctx, cmd.Identity, err)
	}
	if err != nil || a.Problem == replica.Duplicate {
		return err
	}
	return engine.Reject(w.Collection.Backend, claimError(a, ops))
}

// verifyJobLease checks that a credential belongs to a claim of this queue. Otherwise it fails with ErrLost.
func (w jobWriter) verifyJobLease(ctx context.Context, credential *leasing.Credential) error {
	claim := replica.JobRef{Key: credential.Key, Token: credential.Number}
	if credential.IsClaim() {
		if *credential != *leasing.ForClaim(w.Collection.Local.Access.Group, claim) {
			return fault.NotApplied(fault.ErrInvalidLeaseToken)
		}
		return nil
	}
	return engine.VerifyLease(func(stale bool) (bool, error) {
		x := &exchange.ReadClaim{Claim: claim, Stale: stale}
		err := w.Collection.Backend.Perform(ctx, x, exchange.CallRead)
		return credential.Matches([]byte(x.Proof)), err
	})
}
