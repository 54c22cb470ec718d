package collections

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/member"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
)

func init() { bridge.Collections = hooks{} }

// hooks implements bridge.Collections, which documents the methods.
type hooks struct{}

func (hooks) Passive() any {
	return Option(func(o *options) error {
		o.Passive = true
		return nil
	})
}

func (hooks) Gateway() any {
	return Option(func(o *options) error {
		o.Gateway = true
		return nil
	})
}

func (hooks) OnlyUnset() any {
	return Option(func(o *options) error {
		o.Retention.OnlyUnset = true
		return nil
	})
}

func (hooks) Remaining(lease any) time.Duration { return lease.(*Lease).held.Remaining() }

func (hooks) NeedsReplica(opts any) bool {
	o, err := parseOptions("any", opts.([]Option))
	return err == nil && (o.Votes || o.Quota != nil)
}

func (hooks) CheckKind(kind, name string, opts any) error {
	o, err := parseOptions(name, opts.([]Option))
	if err != nil {
		return err
	}
	return o.checkScopes(engine.Kind{Name: kind}, roleWriter)
}

func (hooks) Access(kind, name string, opts any) (groupaccess.Access, error) {
	o, err := parseOptions(name, opts.([]Option))
	if err != nil {
		return groupaccess.Access{}, err
	}
	return bridge.Groups.Access(o.Key, engine.Kind{Name: kind}.Signature(), o.Groups)
}

func (hooks) OpenTyped(net *mosaik.Network, kindName, name string, values clientopt.Values, opts any) (io.Closer, error) {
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
		h, _, err := openClientHandle(net, k, name, pair, priorityPair, opts.([]Option))
		return h, err
	}
	return nil, fmt.Errorf("collections: a %s has no types to declare", kindName)
}

func (hooks) CountExpired(kind string, snapshot io.Reader, then, now time.Time) (none collectionadmin.Expired, _ error) {
	kinds := []engine.Kind{engine.KindMap, engine.KindSet, engine.KindCell, engine.KindOnce, engine.KindQueue, engine.KindLog}
	i := slices.IndexFunc(kinds, func(k engine.Kind) bool { return k.Name == kind })
	if i < 0 {
		return none, nil
	}
	if snapshot == nil {
		return none, errors.ErrUnsupported
	}
	return member.CountExpired(kinds[i], snapshot, then, now)
}

func (hooks) Replica(handle any) collectionadmin.Replica {
	return backendOf(handle).(collectionadmin.Replica)
}

func (hooks) ClientBackend(client any) any { return backendOf(client) }

// backendOf returns the backend in the baseHandle of a replica or a client, whatever its kind and type arguments are.
func backendOf(handle any) any { return handle.(interface{ privateBackend() any }).privateBackend() }

func (h baseHandle) privateBackend() any { return h.backend }
