package netflags

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
)

// Metastore holds the flags of the commands that use the shared state of the storage nodes.
type Metastore struct {
	network Network
	access  Access
	wait    time.Duration
	cmd     *cobra.Command
}

// Add defines the flags.
func (f *Metastore) Add(cmd *cobra.Command) {
	f.cmd = cmd
	f.network.Add(cmd)
	f.access.Add(cmd)
	cmd.Flags().DurationVar(&f.wait, "wait", 30*time.Second, "how long to wait for the nodes")
}

// DefaultIdentity returns an option that keeps the node's identity in a file, unless --identity names another.
func (f *Metastore) DefaultIdentity(path string) mosaik.Option {
	return mosaik.WithKeyFile(cmp.Or(f.network.KeyFile, path))
}

// Run joins the network with further options, and calls do with a context that ends after --wait. Distant nodes
// extend the default of that flag.
func (f *Metastore) Run(ctx context.Context, network string, do func(context.Context, *metastore.Store) error, more ...mosaik.Option) error {
	opts, err := f.network.Options()
	if err != nil {
		return err
	}
	access, err := f.access.Options()
	if err != nil {
		return err
	}
	net, err := mosaik.New(ctx, network, append(opts, more...)...)
	if err != nil {
		return err
	}
	defer net.Close()
	store, err := metastore.Open(net, metastore.Options{Access: access})
	if err != nil {
		return err
	}
	start, wait := time.Now(), f.wait
	if !f.cmd.Flags().Changed("wait") {
		roundtrip.AwaitFirstPeer(ctx, net)
		wait += 2 * roundtrip.SetupRequests * roundtrip.Allowance(net) // for the shared state and for one collection
	}
	waitCtx, cancel := context.WithDeadline(ctx, start.Add(wait))
	defer cancel()
	switch err := do(waitCtx, store); {
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, metastore.ErrNoStorageNodes) && net.Discovery().Catalog().Len() <= 1:
		return inspect.NotFound(net, time.Since(start))
	default:
		return err
	}
}

// Check returns the error that Run would return for invalid network flags.
func (f *Metastore) Check() error {
	_, err := f.network.Options()
	return err
}
