package collections

import (
	"context"
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/clientopt"
)

// This file implements the functions of package clientopt that the HTTP server needs.

// SetPassive implements clientopt.Passive.
func (o *options) SetPassive() { o.passive, o.shared = true, true }

// SetGateway implements clientopt.Gateway.
func (o *options) SetGateway() { o.gateway = true }

// NeedsReplica implements clientopt.NeedsReplica.
func (*options) NeedsReplica(opts []Option) bool {
	o, err := parseOptions("any", opts)
	return err == nil && (o.votes || o.quota != nil)
}

// OpenTyped implements clientopt.OpenTyped.
func (*options) OpenTyped(net *mosaik.Network, kindName, name string, values clientopt.Values, opts []Option) (io.Closer, error) {
	pairs := [...]struct{ keyed, unkeyed typePair }{
		clientopt.Strings:  {typePairOf[string, string]{}, typePairOf[empty, string]{}},
		clientopt.Integers: {typePairOf[string, int64]{}, typePairOf[empty, int64]{}},
		clientopt.Floats:   {typePairOf[string, float64]{}, typePairOf[empty, float64]{}},
		clientopt.JSON:     {typePairOf[string, any]{}, typePairOf[empty, any]{}},
	}[values]
	for _, k := range []kind{kindMap, kindSet, kindVec, kindCell, kindOnce, kindQueue, kindLog} {
		if k.name != kindName {
			continue
		}
		pair, priorityPair := pairs.unkeyed, typePair(nil)
		switch {
		case !k.valued:
			pair = typePairOf[string, empty]{}
		case k.prioritized:
			pair, priorityPair = pairs.keyed, typePairOf[int, empty]{}
		case k.keyed:
			pair = pairs.keyed
		}
		h, _, err := openClientHandle(net, k, name, pair, priorityPair, opts)
		return h, err
	}
	return clientHandle{}, fmt.Errorf("collections: a %s has no types to declare", kindName)
}

// Skip implements clientopt.Skip with a command whose checks contradict each other.
func (cl *client) Skip(ctx context.Context) (clientopt.Outcome, error) {
	const key = "\xff\xff\xff\xff" // unlikely to exist, so that the recorded result has no value
	res, version, err := cl.applyIdentified(ctx, replica.Command{If: []replica.Check{{Key: key, Value: new(replica.Text)}, {Key: key}}})
	if err != nil {
		return clientopt.Outcome{}, err
	}
	first := clientopt.Outcome{Applied: res.Problem == replica.None || res.Problem == replica.Duplicate, Version: uint64(version), Evicted: res.Evicted}
	if first.Applied {
		var value JSON
		cl.decodeResult(res, &value)
		first.Value = string(value)
	}
	return first, nil
}
