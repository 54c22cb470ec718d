package collections

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/eventlog"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// clientBackend implements jsoncollection.Backend, which documents the methods.
type clientBackend struct {
	core   client.Handle
	leases jobqueue.Leaser
}

func (a *clientBackend) Skip(ctx context.Context) (clientopt.Outcome, error) {
	var value JSON
	out, err := a.core.Skip(ctx, &value)
	return clientopt.Outcome{Applied: out.OK, Value: string(value), Evicted: out.Evicted, Version: uint64(out.Version)}, err
}

func (a *clientBackend) WithProgressTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return a.core.WithProgressTimeout(ctx, d)
}

func (a *clientBackend) QuorumSilence() (time.Duration, bool) { return a.core.QuorumSilence() }

func (a *clientBackend) WatchKeys(ctx context.Context, w clientopt.KeyWatch, yield func(Change[JSON, JSON]) bool) error {
	return a.core.KeyChanges(ctx, new(JSON(w.Key)), w.Prefix, Version(w.From), w.Follow, func(e *engine.Event) bool {
		change, ok := decodeChange[JSON, JSON](e)
		return !ok || yield(change)
	}, func(position Version) bool {
		return yield(Change[JSON, JSON]{Version: Version(replica.VersionOf(uint64(position))), Resume: position})
	})
}

func (a *clientBackend) AttemptOf(ctx context.Context, d clientopt.Delivery) (clientopt.Attempt, error) {
	return a.leases.AttemptOf(ctx, d)
}

func (a *clientBackend) ReadyJobs() int { return a.leases.ReadyCount() }

func (a *clientBackend) RunJobBatch(ctx context.Context, b clientopt.JobBatch) (out clientopt.JobBatchResult[LeasedJob[JSON, JSON, JSON]], err error) {
	out.Done, out.Ready, err = a.leases.RunBatch(ctx, b, func(x *engine.Row, lease jobqueue.LeasedJob) bool {
		var j LeasedJob[JSON, JSON, JSON]
		ok := j.decode(x, lease)
		if ok {
			out.Jobs = append(out.Jobs, j)
		}
		return ok
	})
	return out, err
}

func (a *clientBackend) RunItemBatch(ctx context.Context, w *Workers[JSON], b clientopt.JobBatch) (out clientopt.JobBatchResult[LeasedItem[JSON]], _ error) {
	res, err := w.group.RunBatch(ctx, a.leases, b, func(token string, claimed *eventlog.JobItem) error {
		var item Item[JSON]
		err := itemOf(&claimed.Item, nil, &item)
		if err == nil {
			out.Jobs = append(out.Jobs, leasedItemOf(token, item, claimed))
		}
		return err
	})
	out.Done, out.Ready, out.Loss = res.Done, res.Ready, res.Loss
	return out, err
}
