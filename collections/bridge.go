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

// Package bridge documents the hooks.
func init() {
	bridge.Passive = func() any { return Option(passive) }
	bridge.Gateway = func() any { return Option(gateway) }
	bridge.NeedsReplica = func(opts any) bool { return needsReplica(opts.([]Option)) }
	bridge.CheckKind = func(kind, name string, opts any) error { return checkKind(kind, name, opts.([]Option)) }
	bridge.CollectionAccess = func(kind, name string, opts any) (groupaccess.Access, error) {
		return accessOf(kind, name, opts.([]Option))
	}
	bridge.OpenTyped = func(net *mosaik.Network, kind, name string, values clientopt.Values, opts any) (io.Closer, error) {
		return openTyped(net, kind, name, values, opts.([]Option))
	}
	bridge.CountExpired = countExpired
	bridge.Replica = func(handle any) collectionadmin.Replica { return backendOf(handle).(collectionadmin.Replica) }
	bridge.ClientBackend = backendOf
}

// backendOf returns the backend in the baseHandle of a replica or a client, whatever its kind and type arguments are.
func backendOf(handle any) any { return handle.(interface{ privateBackend() any }).privateBackend() }

func (h baseHandle) privateBackend() any { return h.backend }

func passive(o *options) error {
	o.Passive = true
	return nil
}

func gateway(o *options) error {
	o.Gateway = true
	return nil
}

func needsReplica(opts []Option) bool {
	o, err := parseOptions("any", opts)
	return err == nil && (o.Votes || o.Quota != nil)
}

func checkKind(kind, name string, opts []Option) error {
	o, err := parseOptions(name, opts)
	if err != nil {
		return err
	}
	return o.checkScopes(engine.Kind{Name: kind}, roleWriter)
}

func accessOf(kind, name string, opts []Option) (groupaccess.Access, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return groupaccess.Access{}, err
	}
	return bridge.GroupAccess(o.Key, engine.Kind{Name: kind}.Signature(), o.Groups)
}

func openTyped(net *mosaik.Network, kindName, name string, values clientopt.Values, opts []Option) (io.Closer, error) {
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

func countExpired(kind string, snapshot io.Reader, then, now time.Time) (none collectionadmin.Expired, _ error) {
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
