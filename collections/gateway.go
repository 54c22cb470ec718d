package collections

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/eventlog"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
)

// This file implements the functions of package clientopt that the HTTP server needs.

// SetPassive implements clientopt.Passive.
func (o *options) SetPassive() { o.Passive = true }

// SetGateway implements clientopt.Gateway.
func (o *options) SetGateway() { o.Gateway = true }

// NeedsReplica implements clientopt.NeedsReplica.
func (*options) NeedsReplica(opts []Option) bool {
	o, err := parseOptions("any", opts)
	return err == nil && (o.Votes || o.Quota != nil)
}

// CheckKind implements clientopt.CheckKind.
func (*options) CheckKind(kind, name string, opts []Option) error {
	o, err := parseOptions(name, opts)
	if err != nil {
		return err
	}
	return o.checkScopes(engine.Kind{Name: kind}, roleWriter)
}

// OpenTyped implements clientopt.OpenTyped.
func (*options) OpenTyped(net *mosaik.Network, kindName, name string, values clientopt.Values, opts []Option) (io.Closer, error) {
	pairs := [...]struct{ keyed, unkeyed coding.Pair }{
		clientopt.Strings:  {typePairOf[string, string]{}, typePairOf[empty, string]{}},
		clientopt.Integers: {typePairOf[string, int64]{}, typePairOf[empty, int64]{}},
		clientopt.Floats:   {typePairOf[string, float64]{}, typePairOf[empty, float64]{}},
		clientopt.JSON:     {typePairOf[string, any]{}, typePairOf[empty, any]{}},
	}[values]
	for _, k := range []engine.Kind{engine.KindMap, engine.KindSet, engine.KindVec, engine.KindCell, engine.KindOnce, engine.KindQueue, engine.KindLog} {
		if k.Name != kindName {
			continue
		}
		pair, priorityPair := pairs.unkeyed, coding.Pair(nil)
		switch {
		case !k.Valued:
			pair = typePairOf[string, empty]{}
		case k.Prioritized:
			pair, priorityPair = pairs.keyed, typePairOf[int, empty]{}
		case k.Keyed:
			pair = pairs.keyed
		}
		h, _, err := openClientHandle(net, k, name, pair, priorityPair, opts)
		return h, err
	}
	return nil, fmt.Errorf("collections: a %s has no types to declare", kindName)
}

// clientAdmin implements the interfaces of package clientopt for a client with JSON values.
type clientAdmin struct {
	core   client.Handle
	leases jobqueue.Leaser
}

// Skip implements clientopt.Skipper.
func (a *clientAdmin) Skip(ctx context.Context) (clientopt.Outcome, error) {
	var value JSON
	out, err := a.core.Skip(ctx, &value)
	return clientopt.Outcome{Applied: out.OK, Value: string(value), Evicted: out.Evicted, Version: uint64(out.Version)}, err
}

// WithProgressTimeout implements clientopt.ProgressTimer.
func (a *clientAdmin) WithProgressTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return a.core.WithProgressTimeout(ctx, d)
}

// QuorumSilence implements clientopt.QuorumObserver.
func (a *clientAdmin) QuorumSilence() (time.Duration, bool) { return a.core.QuorumSilence() }

// WatchKeys implements clientopt.KeyWatcher.
func (a *clientAdmin) WatchKeys(ctx context.Context, w clientopt.KeyWatch, yield func(Change[JSON, JSON]) bool) error {
	return a.core.KeyChanges(ctx, new(JSON(w.Key)), w.Prefix, Version(w.From), w.Follow, func(e *engine.Event) bool {
		change, ok := decodeChange[JSON, JSON](e)
		return !ok || yield(change)
	}, func(position Version) bool {
		return yield(Change[JSON, JSON]{Version: Version(replica.VersionOf(uint64(position))), Resume: position})
	})
}

// AttemptOf implements clientopt.StepSource.
func (a *clientAdmin) AttemptOf(ctx context.Context, d clientopt.Delivery) (clientopt.Attempt, error) {
	return a.leases.AttemptOf(ctx, d)
}

// ReadyJobs implements clientopt.JobBatcher.
func (a *clientAdmin) ReadyJobs() int { return a.leases.ReadyCount() }

// RunJobBatch implements clientopt.JobBatcher.
func (a *clientAdmin) RunJobBatch(ctx context.Context, b clientopt.JobBatch) (out clientopt.JobBatchResult[LeasedJob[JSON, JSON, JSON]], err error) {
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

// RunItemBatch implements clientopt.ItemBatcher.
func (a *clientAdmin) RunItemBatch(ctx context.Context, w *Workers[JSON], b clientopt.JobBatch) (out clientopt.JobBatchResult[LeasedItem[JSON]], _ error) {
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

// adminHandle hides the name of the embedded field.
type adminHandle = collectionadmin.Handle

// GroupID implements collectionadmin.GroupID.
func (o *options) GroupID(kindName, name string, opts []Option) (id.ID, error) {
	access, err := o.GroupAccess(kindName, name, opts)
	return access.Group, err
}

// GroupAccess implements groupaccess.OfCollection.
func (*options) GroupAccess(kindName, name string, opts []Option) (groupaccess.Access, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return groupaccess.Access{}, err
	}
	return groupaccess.Of(o.Key, engine.Kind{Name: kindName}.Signature(), o.Groups)
}
