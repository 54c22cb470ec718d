package jobqueue

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// BatchSender executes the commands of a [clientopt.JobBatch], for a queue or for a worker group.
type BatchSender interface {
	// SendBatch executes the completions and then the claims, in one call of the group. The caller may repeat it, so each claim
	// must have a [BatchSlot]. A completion needs none, because its repetition only finds that the claim is lost.
	SendBatch(ctx context.Context, done []clientopt.Completion, complete CompletionFunc, claims []replica.Command) (SentBatch, error)
}

// CompletionFunc returns the operation that completes a job, or false to reject the completion.
type CompletionFunc func(replica.JobRef, clientopt.Completion) (replica.Op, bool)

// SentBatch holds the results of a batch's commands.
type SentBatch struct {
	Done   []clientopt.CompletionState
	Claims []exchange.WriteResult
	ready  int // see exchange.Write.ReadyJobs
}

// BatchSlot returns the identity of a claim in a [clientopt.JobBatch].
func BatchSlot(worker string, index int, sequence uint64) *replica.Identity {
	return &replica.Identity{Mode: replica.BySlot, ID: replica.NewRecordID(replica.BySlot, worker, uint64(index)), Sequence: sequence}
}

// ReadyCount implements Leaser.
func (c *clientClaims) ReadyCount() int { return int(c.readyAfterLease.Load()) }

// RunBatch implements Leaser.
func (c *clientClaims) RunBatch(ctx context.Context, b clientopt.JobBatch, accept AcceptFunc) (done []clientopt.CompletionState, ready int, err error) {
	if err := c.prepareBatch(ctx); err != nil { // the commands need the digest of the types
		return nil, 0, err
	}
	claims := make([]replica.Command, len(b.Take))
	for i, sequence := range b.Take {
		claims[i] = c.claimCommand(ctx, min(b.Lease, engine.MaxLease), BatchSlot(b.Worker, i, sequence))
		claims[i].Do[0].SetOmittable()
	}
	sent, err := c.SendBatch(ctx, b.Done, completeWithResult, claims)
	if err != nil {
		return sent.Done, 0, err
	}
	ready = sent.ready
	for i := range sent.Claims {
		r := &sent.Claims[i]
		// The member omits the last claims if their jobs would not fit into the response.
		omitted := !r.OK && r.Problem == replica.None && i > 0
		if !omitted && !(r.OK && c.deliver(r, accept)) { // TakeLease must wait, or deal with what has stopped the claim
			ready = 0
		}
	}
	return sent.Done, ready, nil
}

// ClaimedBefore converts an error that occurred after a claim was applied.
func ClaimedBefore(err error) error {
	return fmt.Errorf("collections: %w: after a claim: %s", groups.ErrOutcomeUnknown, err)
}

// completeWithResult is the CompletionFunc of a queue. It rejects an invalid result.
func completeWithResult(job replica.JobRef, done clientopt.Completion) (replica.Op, bool) {
	if done.Result == nil {
		return replica.CompleteOp(job), true
	}
	result, err := encodeResult(done.Result)
	return replica.CompleteWithResultOp(job, result), err == nil
}

func (c *clientClaims) prepareBatch(ctx context.Context) error {
	if err := c.client.Prepare(ctx); err != nil {
		return err
	}
	return c.client.EnsureDeclared(ctx)
}

// SendBatch implements BatchSender.
func (c *clientClaims) SendBatch(ctx context.Context, done []clientopt.Completion, complete CompletionFunc, claims []replica.Command) (out SentBatch, err error) {
	if len(done) > 0 { // the claim of a worker group needs no types, and an empty log has none
		if err := c.prepareBatch(ctx); err != nil {
			return out, err
		}
	}
	x := &exchange.Write{Commands: make([]replica.Command, 0, len(done)+len(claims))}
	out.Done = make([]clientopt.CompletionState, len(done))
	var sent []int // the index in done of each command before the claims
	for i, completion := range done {
		out.Done[i] = clientopt.Rejected
		credential, err := engine.ParseLeaseToken(completion.Token)
		if err != nil || c.verifyJobLease(ctx, credential) != nil {
			continue
		}
		if op, ok := complete(replica.JobRef{Key: credential.Key, Token: credential.Number}, completion); ok {
			x.Commands, sent = append(x.Commands, c.client.Coder.Command(op)), append(sent, i)
		}
	}
	// The claims come last. Otherwise they would take over the finished jobs whose leases have expired.
	x.Commands = append(x.Commands, claims...)
	if len(x.Commands) == 0 {
		return out, nil
	}
	if err := c.client.Send(ctx, x, exchange.CallWrite); err != nil {
		return out, err
	}
	for i, at := range sent {
		switch r := &x.Results[i]; {
		case r.Problem == replica.None && r.OK:
			out.Done[at] = clientopt.Completed
		case r.Problem == replica.None || r.Problem == replica.ClaimLost:
			out.Done[at] = clientopt.Lost
		}
	}
	out.Claims, out.ready = x.Results[len(sent):], x.ReadyJobs
	return out, nil
}
