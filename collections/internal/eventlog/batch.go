package eventlog

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// AcceptFunc receives an item that was claimed for the bearer of a token. It fails if it cannot decode the item.
type AcceptFunc func(token string, item *JobItem) error

// BatchResult is the result of Workers.RunBatch, without the items.
type BatchResult struct {
	Done []clientopt.CompletionState
	// Ready is the number of items that a further batch should claim. It is zero if that batch would probably get none.
	Ready int
	// Loss describes the items that the group has lost to retention, or is nil. A batch with a loss claims no items.
	Loss error
}

var errMemberBehind = errors.New("the member has not applied the claim yet")

// RunBatch implements Workers.
func (w *workers) RunBatch(ctx context.Context, sender jobqueue.BatchSender, b clientopt.JobBatch, accept AcceptFunc) (out BatchResult, err error) {
	if w.invalid != nil {
		return out, w.invalid
	}
	lease := min(b.Lease, engine.MaxLease)
	poll := &exchange.LogAwaitJobs{Name: w.name, Demand: len(b.Take)}
	var claim []replica.Command
	if len(b.Take) > 0 {
		// The claim follows even if no item is ready, because the completions can free the keys of further items.
		if err := w.log.awaitOrCreate(ctx, w, poll); err != nil {
			return out, fault.AsNotApplied(err)
		}
		if err := w.addStopsKeys(ctx); err != nil {
			return out, err
		}
		cmd := w.claimCommand(clientopt.Worker(ctx, w.log.nodeName), poll.Ahead, slices.Repeat([]time.Duration{lease}, len(b.Take)))
		// One command claims all items, so the slot of the first claim identifies it. The key separates the groups of a log.
		cmd.Identity = jobqueue.BatchSlot(replica.JobKey(w.name, 0)+b.Worker, 0, b.Take[0])
		claim = append(claim, cmd)
	}
	sent, err := sender.SendBatch(ctx, b.Done, w.completeOp, claim)
	out.Done = sent.Done
	if err != nil || len(claim) == 0 || sent.Claims[0].Problem != replica.None { // TakeLease deals with what has stopped the claim
		return out, err
	}
	res := &sent.Claims[0]
	claims, err := w.claimsOf(&res.Reply)
	if claims.Lost > 0 {
		out.Loss = w.log.trimmed(claims.Lost, claims.Oldest, res.Estimated())
	}
	if len(claims.Jobs) == 0 {
		return out, err
	}
	items, err := w.fetchPage(ctx, claims.Jobs, lease, res)
	// After a rejection, all claims are surplus, and the worker's next request fails. The completions of this batch are applied.
	if err != nil && !isStopsKeysRejection(err) { // the claims must stay, because a repetition of the batch delivers them
		return out, jobqueue.ClaimedBefore(err)
	}
	// The replicated state does not have the sizes of the items, so the claim cannot stop at the end of the page.
	surplus := claims.Jobs[len(items):]
	for _, c := range surplus {
		w.log.claimer.ReleaseUntried(w.refOf(c), 0)
	}
	if len(items) == 0 {
		return out, nil
	}
	complete := w.deliver(ctx, claims.Jobs[:len(items)], items, poll.Ahead.History, accept)
	// In an ordered group, the completion of each item usually frees another one.
	if more := claims.More || len(surplus) > 0 || poll.Ahead.OrderBy != ""; more && complete {
		meanSize := max(valueBytes(items)/len(items), 1)
		out.Ready = min(max(exchange.MaxPageBytes/meanSize, 1), replica.MaxClaims)
	}
	return out, nil
}

// fetchPage returns the items of the first claims that fit into a page, and at least one. A repetition of the claim gets no item
// whose claim an earlier attempt has released.
func (w *workers) fetchPage(ctx context.Context, claims []replica.ItemClaim, lease time.Duration, res *exchange.WriteResult) ([]JobItem, error) {
	items, err := w.fetchClaimed(ctx, claims, slices.Repeat([]time.Duration{lease}, len(claims)), res.Version, nil, exchange.MaxPageBytes)
	if err != nil {
		return nil, err
	}
	if len(items) < len(claims) && valueBytes(items) <= exchange.MaxPageBytes {
		return nil, errMemberBehind
	}
	for len(items) > 1 && valueBytes(items) > exchange.MaxPageBytes {
		items = items[:len(items)-1]
	}
	if !res.Replayed || !slices.ContainsFunc(items, func(j JobItem) bool { return j.Item.Decode == nil }) {
		return items, nil
	}
	// Items have been trimmed, so this page may have room for more claims than the page of an earlier attempt.
	for i := range items {
		x := &exchange.ReadClaim{Claim: w.refOf(claims[i])}
		if err := w.log.coll.Backend.Perform(ctx, x, exchange.CallRead); err != nil {
			return nil, err
		}
		if x.State != replica.ClaimHeld {
			items[i] = JobItem{}
		}
	}
	return items, nil
}

// completeOp implements jobqueue.CompletionFunc. A worker group keeps no results.
func (w *workers) completeOp(job replica.JobRef, _ clientopt.Completion) (replica.Op, bool) {
	group, _ := replica.SplitJobKey(job.Key)
	return replica.CompleteOp(job), group == w.name
}

// deliver passes the items of claims to accept, and settles the claims that have no readable item. It reports whether accept has
// taken all of them.
func (w *workers) deliver(ctx context.Context, claims []replica.ItemClaim, items []JobItem, history uint64, accept AcceptFunc) (complete bool) {
	log := w.log.coll
	// The items share one mark, which saves an exchange for each. After an error, they have no identity, as in TakeLease.
	claimed, _ := identifyItem(ctx, log, w.refOf(claims[0]), history, 0)
	var failing sync.WaitGroup // the failures share commits, so that the leases of the other items do not run out
	defer failing.Wait()
	complete = true
	for i, c := range claims {
		ref := w.refOf(c)
		if items[i].Item.Decode == nil { // the next claim counts a trimmed item as lost
			w.log.claimer.ReleaseUntried(ref, 0)
			complete = false
			continue
		}
		item := &items[i]
		item.Job.Attempts = c.Attempt // for a repeated batch, the job may have changed since
		if claimed != nil {
			claimed.offset, claimed.mark.Time = c.Offset, item.Item.Time.UnixNano()
			item.Identity = claimed.identity()
		}
		if err := accept(leasing.ForClaim(log.Local.Access.Group, ref).Token(), item); err != nil {
			w.WarnUndecodable(err)
			failing.Go(func() { _, _ = w.log.execute(ctx, jobqueue.FailureOp(ref, err)) }) // otherwise the lease expires
			complete = false
		}
	}
	return complete
}
