// Package nodes starts mosaik nodes in the process of a benchmark.
package nodes

import (
	"context"
	"log/slog"
	"path/filepath"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

// Start starts a node that does not log, and registers its shutdown with c. The node keeps its store and its key in dir,
// or in memory if dir is empty.
func Start(ctx context.Context, c *harness.Cleanup, network, dir string, opts ...mosaik.Option) (*mosaik.Network, error) {
	all := []mosaik.Option{mosaik.WithLogger(slog.New(slog.DiscardHandler))}
	if dir != "" {
		store, err := pebble.Open(filepath.Join(dir, "store"))
		if err != nil {
			return nil, err
		}
		c.Add(func() { store.Close() })
		all = append(all, mosaik.WithStorage(store), mosaik.WithKeyFile(filepath.Join(dir, "node.key")))
	}
	net, err := mosaik.New(ctx, network, append(all, opts...)...)
	if err == nil {
		c.Add(func() { net.Close() })
	}
	return net, err
}
