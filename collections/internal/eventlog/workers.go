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
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// SetPolicy implements Workers.
func (w *workers) SetPolicy(ctx context.Context, p collectionadmin.JobPolicy) error {
	resolved, err := jobqueue.ResolvePolicy(p)
	if err == nil && p.MaxFailed > replica.MaxOpen {
		err = errors.New("invalid JobPolicy.MaxFailed: a worker group keeps at most 100,000 dead letters")
	}
	if err == nil && p.ResultTTL != 0 {
		err = errors.New("invalid JobPolicy.ResultTTL: a worker group keeps no results")
	}
	if err != nil {
		return fault.Rejected(err)
	}
	switch p.MaxFailed {
	case 0:
		resolved.MaxFailed = replica.KeepFailedItems
	case replica.KeepFailedItems: // the caller means a limit
		resolved.MaxFailed++
	}
	if _, err := w.create(ctx, w.options.Start); err != nil {
		return err
	}
	_, err = w.Administer(ctx, replica.SetPolicyOp(resolved), 0)
	return err
}

// executeOpen executes an OpenWorkers. If that creates the group, the same command makes the group keep its dead letters.
//
// No condition requires that a group is missing. Instead, concurrent creators use the same idempotency key, so that a late one cannot
// replace a policy that was set meanwhile. A deleted group with the same name may have used up some keys.
func (w *workers) executeOpen(ctx context.Context, open replica.Op) (*exchange.Reply, error) {
	l, policy := w.log, replica.DefaultPolicy
	policy.MaxFailed = replica.KeepFailedItems
	keep := replica.SetPolicyOp(policy)
	keep.Key = replica.Text(replica.JobKey(w.name, 0))
	for generation := uint64(0); ; generation++ {
		x := &exchange.LogAwaitJobs{Name: w.name, Strong: true}
		if err := l.call(ctx, x, exchange.CallRead); err != nil {
			return nil, err
		}
		if !x.Missing {
			return l.execute(ctx, open)
		}
		cmd := replica.NewCommand(0, open, keep)
		cmd.Identity = &replica.Identity{Mode: replica.ByKey, ID: replica.NewRecordID(replica.ByKey, "\x00workers "+w.name, generation)}
		res, _, err := l.coll.Apply(ctx, cmd)
		if err != nil || !res.Replayed {
			return res, err
		}
	}
}

// Administer executes an operation of queues on the group, or on its job with an offset.
func (w *workers) Administer(ctx context.Context, op replica.Op, offset uint64) (*exchange.Reply, error) {
	if w.invalid != nil {
		return new(exchange.Reply), w.invalid
	}
	op.Key = replica.Text(replica.JobKey(w.name, offset))
	return w.log.executeIdentified(ctx, op)
}

// Delete implements Workers.
func (w *workers) Delete(ctx context.Context) (bool, error) {
	if w.invalid != nil {
		return false, w.invalid
	}
	res, err := w.log.executeIdentified(ctx, replica.Op{Act: replica.DeleteWorkers, Key: replica.Text(w.name)})
	if err == nil {
		w.forget()
	}
	return res.OK, err
}

func (w *workers) ApplyToLease(ctx context.Context, token string, op func(replica.JobRef) replica.Op) error {
	credential, err := engine.ParseLeaseToken(token)
	if err != nil {
		return err
	}
	if group, _ := replica.SplitJobKey(credential.Key); group != w.name {
		return fault.NotApplied(fault.ErrInvalidLeaseToken)
	}
	return w.log.claimer.ApplyToLease(ctx, token, op)
}

// JobItem is an item with the state of its job.
type JobItem struct {
	// Item.decode is nil if the item is trimmed.
	Item RawItem
	Job  replica.Job // see exchange.FetchedJob
	// Identity is set only by TakeLease.
	Identity string
}

// valueBytes returns the total size of the items' values.
func valueBytes(items []JobItem) (size int) {
	for i := range items {
		size += len(items[i].Item.value)
	}
	return size
}

// fetchJobs executes x and returns its items, prepared for decoding.
func (l *Log) fetchJobs(ctx context.Context, x *exchange.LogFetch, mode exchange.CallMode) ([]JobItem, error) {
	if err := l.call(ctx, x, mode); err != nil || len(x.Items) == 0 {
		return nil, err
	}
	return l.jobItems(ctx, x)
}

// jobItems returns the items of a response, prepared for decoding.
func (l *Log) jobItems(ctx context.Context, x *exchange.LogFetch) ([]JobItem, error) {
	if err := l.role.Prepare(ctx); err != nil {
		return nil, err
	}
	items := make([]JobItem, len(x.Items))
	for i, fetched := range x.Items {
		j := &items[i]
		j.Item.Offset, j.Job = fetched.Offset, fetched.Job
		for r, item := range fetched.Record.Items() {
			l.describeRecord(&j.Item, r, x.Types)
			j.Item.value = item.Value
		}
	}
	return items, nil
}

// earlyFetch reads the items of a claim while that claim is in flight.
type earlyFetch struct {
	cancel  context.CancelFunc
	running sync.WaitGroup
	items   []JobItem
}

// fetchEarly starts to read the items that the claim in a slot will get. The caller must call stop. Errors are ignored, because
// fetchClaimed reads the items that are missing.
func (w *workers) fetchEarly(ctx context.Context, slot replica.Identity) *earlyFetch {
	f := new(earlyFetch)
	ctx, f.cancel = context.WithCancel(ctx)
	f.running.Go(func() {
		x := &exchange.LogFetchByClaim{Name: w.name, Slot: slot}
		if err := w.log.call(ctx, x, exchange.CallPoll); err == nil {
			f.items, _ = w.log.jobItems(ctx, &x.LogFetch)
		}
	})
	return f
}

// wait returns the items of the first claims, or none.
func (f *earlyFetch) wait(claims []replica.ItemClaim) []JobItem {
	f.running.Wait()
	matches := func(j JobItem, c replica.ItemClaim) bool { return j.Item.Offset == c.Offset }
	if len(f.items) > len(claims) || !slices.EqualFunc(f.items, claims[:len(f.items)], matches) {
		return nil
	}
	return f.items
}

func (f *earlyFetch) stop() {
	f.cancel()
	f.running.Wait()
}

// fetchClaimed returns the items of the claims of a version. It returns fewer items with an error, if the member is behind, or
// if they exceed maxBytes. Meanwhile, it renews each claim for its duration in leases. early may be nil.
func (w *workers) fetchClaimed(ctx context.Context, claims []replica.ItemClaim, leases []time.Duration, version groups.Index, early *earlyFetch, maxBytes int) (items []JobItem, err error) {
	stop := w.log.coll.RenewDuringDownload(ctx, slices.Min(leases), len(claims), func(_ context.Context, i int) (replica.Op, bool) {
		return replica.ExtendOp(w.refOf(claims[i]), leases[i]), true
	})
	defer stop()
	if w.options.StopsKeys && len(claims) > 0 {
		if err := w.confirmStopsKeys(ctx); err != nil {
			return nil, err
		}
	}
	if early != nil && len(claims) > 0 {
		items = early.wait(claims)
	}
	for len(items) < len(claims) && valueBytes(items) <= maxBytes {
		x := &exchange.LogFetch{Name: w.name, Version: version}
		for _, c := range claims[len(items):] {
			x.Offsets = append(x.Offsets, c.Offset)
		}
		fetched, err := w.log.fetchJobs(ctx, x, exchange.CallPoll)
		if len(fetched) == 0 {
			return items, err
		}
		if items == nil {
			items = fetched
		} else {
			items = append(items, fetched...)
		}
	}
	return items, nil
}

// FailedJobs calls yield with the dead letters until it returns false.
func (w *workers) FailedJobs(ctx context.Context, yield func(*JobItem) bool) error {
	for after := clientopt.ListingOf(ctx).After; w.invalid == nil; {
		x := &exchange.LogFetch{Name: w.name, After: after, Stale: exchange.IsStale(ctx)}
		items, err := w.log.fetchJobs(ctx, x, exchange.ReadMode(ctx))
		if len(items) == 0 {
			return err
		}
		for i := range items {
			after = items[i].Item.Offset
			if !yield(&items[i]) {
				return nil
			}
		}
	}
	return w.invalid
}
