// Package daemon is the command's long-running node: it tells others how to join, and keeps collections for them.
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

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/node"
)

// Config says what the node does.
type Config struct {
	Network string
	Options []mosaik.Option
	Keep    []Item
	Access  []collections.Option // the ticket validators of all kept collections
	Members int                  // nodes that keep the collections, see [collections.ExpectMembers]; zero: not told
	Quota   *int64               // bytes for each collection, see [collections.Quota]; nil: the collections keep the quota that they have
	Data    string               // directory for the node's key and store; empty: all is in memory
	HTTP    string               // address for probes and metrics; empty: none
	JSON    bool                 // print the announcement as JSON
	Out     io.Writer
	Log     *slog.Logger
}

// Item is a collection to keep.
type Item struct {
	Kind string // as the command has it
	Name string
	Open func(*mosaik.Network, string, ...collections.Option) (collection.Kept, error)
}

// label returns how people call the collection.
func (i Item) label() string { return i.Kind + " " + i.Name }

// kept is a collection that is open.
type kept struct {
	Item
	collection.Kept
}

// daemon is a running node.
type daemon struct {
	cfg     Config
	net     *mosaik.Network
	opened  *node.Config // what the node was opened with
	kept    []kept
	metrics *prometheus.Registry
}

// StoreName is the directory of the store in that of the node.
const StoreName = "store"

// Run runs the node until ctx ends, and then closes everything in order. It fails earlier if a collection has failed here,
// which a restart may repair.
func Run(ctx context.Context, cfg Config) (err error) {
	d := &daemon{cfg: cfg, metrics: prometheus.NewRegistry()}
	opts := append([]mosaik.Option{mosaik.WithMetrics(d.metrics), mosaik.WithLogger(cfg.Log), mosaik.WithTags(collection.KeeperTag)}, cfg.Options...)
	if cfg.Data != "" {
		if err := os.MkdirAll(cfg.Data, 0o700); err != nil {
			return err
		}
		store, err := pebble.Open(filepath.Join(cfg.Data, StoreName), pebble.WithMetrics(d.metrics), pebble.WithLogger(cfg.Log))
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, store.Close()) }()
		opts = append(opts, mosaik.WithStorage(store), mosaik.WithKeyFile(filepath.Join(cfg.Data, "node.key")))
	}
	opts = append(opts, func(c *node.Config) error {
		c.Passing = false // others are to find this node
		d.opened = c
		return nil
	})
	if d.net, err = mosaik.New(ctx, cfg.Network, opts...); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.net.Close()) }()
	if err := d.keep(); err != nil {
		return err
	}
	work, end := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer end(nil)
	if err := d.serveHTTP(work, &wg, end); err != nil {
		return err
	}
	for _, k := range d.kept {
		wg.Go(func() {
			if k.When().Online(work) == nil {
				cfg.Log.Info("a collection takes writes", "collection", k.label())
			}
		})
		wg.Go(func() {
			if k.When().Failed(work) == nil {
				end(fmt.Errorf("%s has failed on this node: %w", k.label(), k.Status().Group.Failed))
			}
		})
	}
	wg.Go(func() { d.announce(work) })
	<-work.Done()
	if ctx.Err() == nil {
		return context.Cause(work)
	}
	cfg.Log.Info("leaving the network")
	return nil
}

// keep opens the collections.
func (d *daemon) keep() error {
	opts := slices.Clone(d.cfg.Access)
	if d.cfg.Quota != nil {
		opts = append(opts, collections.Quota(*d.cfg.Quota))
	}
	if d.cfg.Members > 0 {
		opts = append(opts, collections.ExpectMembers(d.cfg.Members))
	}
	for _, i := range d.cfg.Keep {
		h, err := i.Open(d.net, i.Name, opts...)
		if err != nil {
			return fmt.Errorf("keep %s: %w", i.label(), err)
		}
		d.kept = append(d.kept, kept{i, h})
	}
	return nil
}

// ready returns why a roll-out should wait for this node; empty: it need not.
func (d *daemon) ready() string {
	for _, k := range d.kept {
		if s := k.Status(); !s.Group.Ready {
			return k.label() + ": " + s.Group.Reason
		}
	}
	return ""
}
