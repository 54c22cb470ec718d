package collections

import (
	"context"

	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/clientopt"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// ReadyJobs implements clientopt.JobBatcher. It returns zero for a member of an earlier release, which would omit the details
// of the jobs that a batch claims after its completions.
func (cl *client) ReadyJobs() int {
	if r := cl.router.View().Route; r == nil || r.Local == nil && r.Session.Version() < transport.VersionFormat6 {
		return 0
	}
	return int(cl.readyAfterLease.Load())
}

// RunJobBatch implements clientopt.JobBatcher. Each claim has a slot, so that a repetition returns the same jobs. A
// completion needs none, because its repetition only finds that the claim is lost.
func (cl *client) RunJobBatch(ctx context.Context, b clientopt.JobBatch) (out clientopt.JobBatchResult[LeasedJob[JSON, JSON, JSON]], err error) {
	if err := cl.prepare(ctx); err != nil {
		return out, err
	}
	if err := cl.ensureDeclared(ctx); err != nil {
		return out, err
	}
	x := &writeExchange{commands: make([]replica.Command, 0, len(b.Done)+len(b.Take))}
	out.Done = make([]clientopt.CompletionState, len(b.Done))
	var sent []int // the index in b.Done of each command before the claims
	for i, done := range b.Done {
		out.Done[i] = clientopt.Rejected
		if op, ok := cl.completionOp(ctx, done); ok {
			x.commands, sent = append(x.commands, cl.command(op)), append(sent, i)
		}
	}
	// The claims come last. Otherwise they would take over the finished jobs whose leases have expired.
	for i, sequence := range b.Take {
		claim := cl.command(replica.ClaimOp(cl.claimer.worker, min(b.Lease, maxLease), cl.claimer.maxAttempts))
		claim.Identity = &replica.Identity{Mode: replica.BySlot, ID: replica.NewRecordID(replica.BySlot, b.Worker, uint64(i)), Sequence: sequence}
		x.commands = append(x.commands, claim)
	}
	if len(x.commands) == 0 {
		return out, nil
	}
	if err := cl.send(ctx, x, callWrite); err != nil {
		return out, err
	}
	for i, at := range sent {
		switch r := &x.results[i]; {
		case r.Problem == replica.None && r.OK:
			out.Done[at] = clientopt.Completed
		case r.Problem == replica.None || r.Problem == replica.ClaimLost:
			out.Done[at] = clientopt.Lost
		}
	}
	for i := range b.Take {
		if job, ok := cl.leasedJSON(&x.results[len(sent)+i]); ok {
			out.Jobs = append(out.Jobs, job)
		}
	}
	if len(out.Jobs) == len(b.Take) { // otherwise TakeLease must wait, or deal with what has stopped a claim
		out.Ready = x.readyJobs
	}
	return out, nil
}

// completionOp returns false if the token or the result is invalid.
func (cl *client) completionOp(ctx context.Context, done clientopt.Completion) (replica.Op, bool) {
	credential, err := parseLeaseToken(LeaseToken(done.Token))
	if err != nil || cl.claimer.verifyJobLease(ctx, credential) != nil {
		return replica.Op{}, false
	}
	var result string
	if done.Result != nil {
		result, err = encodeResult(done.Result)
	}
	return replica.CompleteWithResultOp(replica.JobRef{Key: credential.Key, Token: credential.Number}, result), err == nil
}

// leasedJSON returns the job of a claim, or false if there is none. It releases a job that has no JSON form.
func (cl *client) leasedJSON(r *writeResult) (j LeasedJob[JSON, JSON, JSON], ok bool) {
	if !r.OK {
		return j, false
	}
	claim := replica.JobRef{Key: r.Key, Token: r.Token}
	if !cl.resultRow(&r.result).read(&j.Entry.Key, &j.Entry.Priority, &j.Entry.Value) {
		cl.claimer.warnUnreadable()
		cl.claimer.releaseUntried(claim, undecodableDelay)
		return j, false
	}
	j.Token, j.Attempt, j.KeepsResult = LeaseToken(leasing.ForClaim(cl.instance.access.Group, claim).Token()), r.Count, r.KeepsResult()
	j.Enqueued, j.LastError, j.trace = timeOrZero(r.origin.EnqueuedAt), r.lastError, r.origin.Trace
	return j, true
}
