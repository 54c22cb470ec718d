// Package daemon implements "mosaik node", a long-lived node that prints how to join its network and replicates
// collections.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/httpserver"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/logqueue"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/web"
)

// Config configures [Run].
type Config struct {
	// Network is the network name.
	Network string
	// Options are additional node options.
	Options []mosaik.Option
	// Collections lists the collections to replicate.
	Collections []Collection
	// Access holds the ticket validators, the secrets and the group options that apply to all collections.
	Access []collections.Option
	// Quota is the size limit of each collection in bytes; see [collections.Quota]. Nil leaves the stored quotas
	// unchanged.
	Quota *int64
	// Retention holds the limits of each log in Collections.
	Retention []collections.Option
	// MaxAttempts is stored in the policy of each queue in Collections. Nil leaves the policies unchanged.
	MaxAttempts *int
	// Data is the directory for the node's key and store.
	Data string
	// InMemory lets a node without Data replicate collections.
	InMemory bool
	// Reserve is the free space in bytes that the store keeps; see [pebble.WithReserve]. Nil selects the default.
	Reserve *int64
	// MemoryLimit is the limit in bytes for which the store sizes its buffers; see [pebble.WithMemoryLimit].
	MemoryLimit int64
	// HTTP describes the listener of the HTTP server. If its address is empty, no HTTP server runs.
	HTTP httpserver.Config
	// Web holds the options of the page and the API.
	Web []web.Option
	// WebAccess is set if Web has an option that admits clients, such as a token.
	WebAccess bool
	// NoAPI limits the HTTP server to /ready, /status and /metrics.
	NoAPI bool
	// JSON selects JSON output for the announcement.
	JSON bool
	// Out receives the announcements.
	Out io.Writer
	// Log is the logger of the node and its store. It must not be nil.
	Log *slog.Logger
}

// Replicates reports whether the node replicates collections. Otherwise Collections must be empty.
func (cfg *Config) Replicates() bool { return cfg.Data != "" || cfg.InMemory }

// Collection describes a collection that the node replicates.
type Collection struct {
	// Kind is the kind's name on the command line, such as "map".
	Kind string
	// Name is the name of the collection.
	Name string
}

// label returns the kind and name, such as "map prices".
func (c Collection) label() string { return c.Kind + " " + c.Name }

// replica is an open collection.
type replica struct {
	Collection
	jsoncollection.Handle
}

// daemon is a running node. Its fields are read-only once Run has started its goroutines.
type daemon struct {
	cfg        Config
	net        *mosaik.Network
	nodeConfig *node.Config      // the configuration that net was opened with
	replicas   []replica         // the collections in cfg.Collections
	keeper     *metastore.Keeper // replicates the run-time collections; nil unless cfg.Replicates
	metrics    *prometheus.Registry
}

// StoreName is the name of the store's subdirectory in the data directory.
const StoreName = "store"

// epochFileName is the name of the file in the data directory that lists the stored run-time collections.
const epochFileName = "collections.json"

// shutdownTimeout limits the shutdown of a node with a data directory. It exceeds the limits for closing the network and the
// store, and is below the 30 s after which Kubernetes kills a process.
const shutdownTimeout = 25 * time.Second

// Run runs the node until ctx is canceled, and then shuts it down gracefully. It returns an error earlier if the HTTP
// server fails, or if a collection fails on this node. A restart may repair the collection.
// If the disk hangs, Run may return an error while goroutines are still blocked, and the process must then exit.
func Run(ctx context.Context, cfg Config) error {
	if cfg.Data == "" {
		return run(ctx, cfg) // transferring the last copy of a collection has no time limit
	}
	var err error
	stopped := chans.Go(func() { err = run(ctx, cfg) })
	if !chans.WaitGrace(ctx, shutdownTimeout, stopped) {
		return fmt.Errorf("the node did not stop within %v; check the disk of %s", shutdownTimeout, cfg.Data)
	}
	return err
}

func run(ctx context.Context, cfg Config) (err error) {
	unqueued := cfg.Log // the network and the store have their own queues
	logQueue := logqueue.New(unqueued.Handler(), nil)
	defer logQueue.Flush()
	cfg.Log = slog.New(logQueue.Handler())
	d := &daemon{cfg: cfg, metrics: prometheus.NewRegistry()}
	opts := append([]mosaik.Option{mosaik.WithMetrics(d.metrics), mosaik.WithLogger(unqueued)}, cfg.Options...)
	if cfg.Data != "" {
		if err := os.MkdirAll(cfg.Data, 0o700); err != nil {
			return err
		}
		storeOpts := []pebble.Option{pebble.WithMetrics(d.metrics), pebble.WithLogger(unqueued), pebble.WaitForSpace(ctx), pebble.WithMemoryLimit(cfg.MemoryLimit)}
		if cfg.Reserve != nil {
			storeOpts = append(storeOpts, pebble.WithReserve(*cfg.Reserve))
		}
		store, err := pebble.Open(filepath.Join(cfg.Data, StoreName), storeOpts...)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, store.Close()) }()
		opts = append(opts, mosaik.WithStorage(store), mosaik.WithKeyFile(filepath.Join(cfg.Data, "node.key")))
	}
	opts = append(opts, func(c *node.Config) error {
		c.Transient = false // other nodes must be able to discover this node
		d.nodeConfig = c
		return nil
	})
	if d.net, err = mosaik.New(ctx, cfg.Network, opts...); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.net.Close()) }()
	if err := d.checkHTTPAccess(); err != nil {
		return err
	}
	if cfg.Replicates() {
		if err := d.open(); err != nil {
			return err
		}
	}
	runCtx, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop(nil)
	if d.cfg.HTTP.Address != "" {
		server, err := httpserver.Listen(runCtx, cfg.HTTP, cfg.Log)
		if err != nil {
			return err
		}
		wg.Go(func() { stop(d.serveHTTP(runCtx, server)) })
	}
	if cfg.Replicates() {
		wg.Go(func() { stop(d.keeper.Run(runCtx)) })
	}
	for _, r := range d.replicas {
		if q, ok := r.Handle.(jobQueue); ok && cfg.MaxAttempts != nil {
			wg.Go(func() { d.storeMaxAttempts(runCtx, r, q) })
		}
		wg.Go(func() {
			if r.When().Online(runCtx) == nil {
				cfg.Log.Info("collection is online", "collection", r.label())
			}
		})
		wg.Go(func() {
			if r.When().Failed(runCtx) == nil {
				stop(fmt.Errorf("%s has failed on this node: %w", r.label(), r.Status().Group.Failed))
			}
		})
	}
	wg.Go(func() { d.announce(runCtx) })
	select {
	case <-runCtx.Done():
		return context.Cause(runCtx)
	case <-ctx.Done():
	}
	cfg.Log.Info("leaving the network")
	node.Of(d.net).Drain() // running calls need the listener and the run-time collections
	return nil
}

// optionsFor returns the options that apply to the configured collections of a kind.
func (cfg *Config) optionsFor(kind string) []collections.Option {
	opts := slices.Clone(cfg.Access)
	switch k := jsoncollection.KindOf(kind); {
	case k == jsoncollection.Logs:
		opts = append(opts, cfg.Retention...)
	case cfg.Quota != nil && k.HasQuota():
		opts = append(opts, collections.Quota(*cfg.Quota))
	}
	return opts
}

// open makes the node a storage node. It adds the tag only once the status shows whether the store has run-time collections,
// because an empty peer would otherwise conclude that there are none.
func (d *daemon) open() error {
	if err := d.checkStoredDefinitions(); err != nil {
		return err
	}
	if err := d.openKeeper(); err != nil {
		return err
	}
	if err := d.net.Discovery().AddTags(metastore.NodeTag); err != nil {
		return err
	}
	return d.openCollections()
}

// openCollections opens the configured collections as a voter, without knowing their types.
func (d *daemon) openCollections() error {
	for _, c := range d.cfg.Collections {
		stored := d.unjoined(c)
		h, err := jsoncollection.KindOf(c.Kind).Replica(d.net, c.Name, append(d.cfg.optionsFor(c.Kind), collections.Voter())...)
		if err == nil && len(d.unjoined(c)) == len(stored) { // The collection uses none of them, not even under a former id.
			err = rejectNamesakes(stored)
		}
		if err != nil {
			return fmt.Errorf("open %s: %w", c.label(), err)
		}
		d.replicas = append(d.replicas, replica{c, h})
	}
	return nil
}

// openKeeper prepares the replication of the run-time collections.
func (d *daemon) openKeeper() error {
	store, err := metastore.Open(d.net, metastore.Options{Access: d.cfg.Access, Voter: true, Members: node.Of(d.net).Members})
	if err != nil {
		return err
	}
	config := metastore.KeeperConfig{Quota: d.cfg.Quota}
	if d.cfg.Data != "" {
		config.EpochFile = filepath.Join(d.cfg.Data, epochFileName)
	}
	for _, c := range d.cfg.Collections {
		config.Flagged = append(config.Flagged, metastore.Key{Kind: c.Kind, Name: input.Text(c.Name)})
	}
	d.keeper, err = metastore.NewKeeper(store, config)
	return err
}
