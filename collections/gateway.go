package collections

import (
	"context"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/clientopt"
)

// This file implements the functions of package clientopt that the HTTP server needs.

func init() {
	clientopt.NeedsReplica = func(opts any) bool {
		o, err := parseOptions("any", opts.([]Option))
		return err == nil && (o.votes || o.quota != nil)
	}
	clientopt.Skip = func(ctx context.Context, handle any) (clientopt.Outcome, error) {
		return handle.(interface{ untypedClient() *client }).untypedClient().skip(ctx)
	}
}

func (h clientHandle) untypedClient() *client { return h.core.(*client) }

// skip implements clientopt.Skip with a command whose checks contradict each other.
func (cl *client) skip(ctx context.Context) (clientopt.Outcome, error) {
	const key = "\xff\xff\xff\xff" // unlikely to exist, so that the recorded result has no value
	res, version, err := cl.applyOnce(ctx, replica.Command{If: []replica.Check{{Key: key, Value: new(replica.Text)}, {Key: key}}})
	if err != nil {
		return clientopt.Outcome{}, err
	}
	first := clientopt.Outcome{Applied: res.Problem == replica.None, Version: uint64(version), Evicted: res.Evicted}
	if first.Applied {
		var value JSON
		cl.decodeResult(res, &value)
		first.Value = string(value)
	}
	return first, nil
}
