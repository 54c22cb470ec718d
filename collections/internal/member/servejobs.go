package member

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// claimedJob returns what a queue has recorded about a claimed job.
func claimedJob(m *stateMachine, claim replica.JobRef) (origin replica.Origin, lastError string) {
	if q := m.data.Queue(); q.Managed() && q.ClaimState(claim) == replica.ClaimHeld {
		return q.Origin(claim.Key), q.Job(claim.Key).LastError
	}
	return replica.Origin{}, ""
}

// claimable returns how many jobs a proxy's clients can claim now, and the time until that may change without a
// command. The time is zero if no job is due.
func (c *member) claimable(ctx context.Context, consistency groups.Consistency) (n int, next time.Duration, err error) {
	err = c.runQuery(ctx, queryFunc(func(m *stateMachine) {
		now, due := c.Now(), int64(0)
		n, due = m.claimable(now, c.Types.Digest(), claiming.MaxBatch)
		if due != 0 {
			next = time.Duration(max(due-now, 0)) + claiming.ContentionDelay
		}
	}), consistency)
	return n, next, err
}

// awaitOffer waits until jobs are offered to the caller, and returns their number. It registers early, which may be nil, once
// the caller is first in the queue and no job is ready.
func (c *member) awaitOffer(ctx context.Context, want int, early *earlyClaim) (int, error) {
	var readErr error
	n, err := c.offers.Await(ctx, want, func() (ready int, next time.Duration, committed groups.Watch, _ error) {
		committed = c.group.When().Committed()
		ready, next, readErr = c.claimable(ctx, groups.Weak)
		if ready == 0 && early != nil {
			c.earlyClaims.register(early)
			c.requestPushes()
			early = nil
		}
		return ready, next, committed, readErr
	})
	return n, cmp.Or(readErr, fault.NotApplied(err))
}

var errNotAQueue = fault.NotApplied(errors.New("the collection is not a queue"))

func serveJobs(ctx context.Context, m *member, x *exchange.AwaitJobs) error {
	if m.Kind != engine.KindQueue {
		return errNotAQueue
	}
	ready, _, err := m.claimable(ctx, groups.Weak)
	x.Ready, _ = m.offers.Offer(ready, max(x.Want, 1), nil)
	if x.Ready > 0 || err != nil {
		return err
	}
	if x.Deadline.IsZero() {
		x.Ready, err = m.awaitOffer(ctx, max(x.Want, 1), nil)
		return err
	}
	if time.Now().Before(x.Deadline) {
		if err := awaitJob(ctx, x, m); x.Ready > 0 || err != nil {
			return err
		}
	}
	inFlight := m.earlyClaims.revoke(x.Identity)
	if inFlight { // an abandoned attempt may be getting a job
		x.Ready = 1
		return nil
	}
	if ready, _, err = m.claimable(ctx, groups.Strong); err == nil {
		if first, _ := m.Recorded(ctx, x.Identity, groups.Weak); first != nil || ready > 0 {
			x.Ready = 1
		}
	}
	return err
}

// awaitJob waits for an offer or for a push that includes the claim. It leaves x.ready at zero if the deadline passes first, if ctx
// is done first, or if another attempt has claimed a job.
func awaitJob(ctx context.Context, x *exchange.AwaitJobs, m *member) (err error) {
	wait, cancel := context.WithDeadline(ctx, x.Deadline)
	defer cancel()
	wait, stop := m.untilRecorded(wait, x.Identity)
	defer stop()
	var early *earlyClaim
	if x.Claim != nil && m.instance.hasFormat(replica.FormatDeduplicated) {
		early = &earlyClaim{command: *x.Claim, interrupt: cancel}
	}
	x.Ready, err = m.awaitOffer(wait, 1, early)
	if wait.Err() != nil {
		err = nil
	}
	included := early != nil && m.earlyClaims.withdraw(early)
	if !included {
		return err
	}
	x.Proposed, x.ProposedAt = true, early.begunAt
	m.offers.Settle(x.Ready)
	x.Ready = 1 // without a result, the client repeats the claim to learn its outcome
	select {
	case <-early.done:
	case <-ctx.Done():
		return nil
	}
	if early.result != nil && early.result.Problem == replica.None {
		x.Claimed = &exchange.Write{Commands: []replica.Command{early.command}, Results: []exchange.WriteResult{{Reply: *early.result}}}
		describeClaims(x.Claimed, m, 0)
	}
	return nil
}

func serveClaim(ctx context.Context, m *member, x *exchange.ReadClaim) error {
	if m.Kind != engine.KindQueue && m.Kind != engine.KindLog {
		return errNotAQueue
	}
	read := queryFunc(func(sm *stateMachine) { x.State, x.Proof = sm.data.QueueOf(x.Claim.Key).ClaimProof(x.Claim) })
	if !x.Await {
		return m.runQuery(ctx, read, consistencyOf(x.Stale))
	}
	events, stop := m.instance.Keys.Watch(x.Claim.Key)
	defer stop()
	for {
		err := m.runQuery(ctx, read, groups.Weak)
		if err == nil && x.State != replica.ClaimHeld { // this member may not have applied the claim yet
			err = m.runQuery(ctx, read, groups.Strong)
		}
		if err != nil || x.State != replica.ClaimHeld {
			return err
		}
		backoff.SleepOrWake(ctx, engine.PollInterval, events) // a snapshot causes no events
	}
}

func serveFindClaim(ctx context.Context, m *member, x *exchange.FindClaim) error {
	recorded := &exchange.ReadRecorded{Identity: x.Identity, Stale: true}
	err := serveRecorded(ctx, m, recorded)
	if r := recorded.Result; r != nil && r.OK {
		x.Claim = replica.JobRef{Key: r.Key, Token: r.Token}
	}
	return err
}

// readQueue calls read with the local replica, which must be a queue.
func (c *member) readQueue(ctx context.Context, stale bool, read func(*replica.Replica)) error {
	if c.Kind != engine.KindQueue {
		return errNotAQueue
	}
	return c.runQuery(ctx, queryFunc(func(m *stateMachine) { read(m.data) }), consistencyOf(stale))
}

// statusOf returns the status of the job with a key at a time.
func statusOf(q *replica.Queue, key string, now int64) exchange.JobStatus {
	if completed, ok := q.Completed(key, now); ok {
		if completed.Result == replica.DroppedResult { // clients would take any completed job for a success with its result
			completed.Result, completed.LastError = "", replica.DroppedResultReason
			return exchange.JobStatus{CompletedJob: completed, State: exchange.JobUnknown}
		}
		return exchange.JobStatus{CompletedJob: completed, State: exchange.JobCompleted}
	}
	s := exchange.JobStatus{Key: key, State: exchange.JobUnknown}
	if _, ok := q.Get(key); ok {
		j := visibleJob(replica.JobRow{Job: q.Job(key)}, q, now).Job
		s.State = j.State
		s.Attempts = j.Attempts
		s.LastError = j.LastError
		s.Until = j.Until
		if s.State == replica.JobFailed {
			s.At = j.Since
		}
	}
	return s
}

// serveJobStatus starts with a linearizable read, because the replica may still have the result of an earlier job with the key.
func serveJobStatus(ctx context.Context, m *member, x *exchange.ReadJobStatus) error {
	for stale := false; ; stale = true {
		finished, err := pollStatus(ctx, x, m, stale)
		if finished || err != nil {
			return err
		}
	}
}

// pollStatus reads the status. Unless that ends the exchange, it waits until the status should be read again.
func pollStatus(ctx context.Context, x *exchange.ReadJobStatus, m *member, stale bool) (finished bool, err error) {
	untilEvent, stop := m.instance.finished.UntilEvent(ctx, x.Key)
	defer stop()
	read := func(r *replica.Replica) { x.Status = statusOf(r.Queue(), x.Key, m.Now()) }
	err = m.readQueue(ctx, stale, read)
	if err == nil && stale && x.Status.State == exchange.JobUnknown { // the replica may have been reset
		err = m.readQueue(ctx, false, read)
	}
	if err != nil || !x.Wait || x.Status.State >= replica.JobFailed {
		return true, err
	}
	// A snapshot, a Clear and the expiry of a lease cause no event.
	if !m.Sleep(untilEvent, engine.PollInterval) && untilEvent.Err() == nil {
		return true, cmp.Or(m.Strong(ctx), fault.NotApplied(groups.ErrOffline)) // the group has stopped
	}
	return false, fault.NotApplied(context.Cause(ctx))
}

func serveCompleted(ctx context.Context, m *member, x *exchange.ReadCompleted) error {
	return m.readQueue(ctx, x.Stale, func(r *replica.Replica) {
		x.KeyType = r.Schema().Key
		x.Jobs = nil
		x.More = false
		x.Next = x.Cursor
		x.Version = groups.Index(r.Applied().Version)
		size := 0
		for cursor, j := range r.Queue().CompletedAfter(x.Cursor, m.Now()) {
			x.More = len(x.Jobs) >= x.Limit || size >= exchange.MaxPageBytes
			if x.More {
				break
			}
			x.Jobs, x.Next = append(x.Jobs, exchange.JobStatus{CompletedJob: j, State: exchange.JobCompleted}), cursor
			size += len(j.Key) + len(j.Result) + len(j.LastError)
		}
	})
}

func servePolicy(ctx context.Context, m *member, x *exchange.ReadPolicy) error {
	return m.readQueue(ctx, x.Stale, func(r *replica.Replica) { x.Policy = r.QueuePolicy() })
}

// queueReplica implements jobqueue.LocalQueue.
type queueReplica struct{ *member }

// NewClaimer implements Opened.
func (c *member) NewClaimer(o *engine.Config) *jobqueue.Claimer {
	return jobqueue.NewMemberClaimer(c.Collection, queueReplica{c}, o)
}

func (q queueReplica) Committed() groups.Watch { return q.group.When().Committed() }

func (q queueReplica) ClaimLock() chan struct{} { return q.instance.claimSem }

func (q queueReplica) ClaimableJobs(limit int) (n int, next int64) {
	now := q.Now()
	q.inspect(func(m *stateMachine) { n, next = m.claimable(now, q.Types.Digest(), limit) })
	return n, next
}

// claimable is replica.Replica.Claimable. It reports the skipped jobs on this node, because an idle client never learns of them.
func (m *stateMachine) claimable(now int64, digest uint64, limit int) (n int, next int64) {
	return m.data.Claimable(now, digest, limit, func(key string, cause error) { m.instance.skippedJobs.Add(key, "", cause) })
}

func (q queueReplica) AppliedPosition() (at replica.LogPosition) {
	q.inspect(func(m *stateMachine) { at = m.data.Applied() })
	return at
}

func (q queueReplica) DescribeClaims(responses []jobqueue.ClaimResponse) {
	q.inspect(func(m *stateMachine) {
		for i := range responses {
			r := &responses[i]
			r.Origin, r.LastError = claimedJob(m, r.Ref())
		}
	})
}

func (q queueReplica) ClaimedSince(worker string, since replica.LogPosition) (refs []replica.JobRef) {
	if f := q.frozen(); f != nil {
		for token, key := range f.Queue().ClaimedSince(worker, since) {
			refs = append(refs, replica.JobRef{Key: key, Token: token})
		}
	}
	return refs
}
