package main

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/daemon"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/input"
)

func nodeCommand() *cobra.Command {
	network := networkFlags{identityFlags: identityFlags{mayWait: true}}
	var require requireFlags
	var advertise, tags []string
	var name, level, quota string
	var noMapping bool
	cfg := daemon.Config{}
	cmd := &cobra.Command{
		Use:   "node NETWORK",
		Short: "Run a node that others find, and that keeps collections for them",
		Long: `Runs a node until SIGTERM or Ctrl-C, and prints what others need to join. Programs that come later
find the network through it, also when all others have stopped.

With --map, --queue and their like it keeps collections, whatever types they have. Three such nodes
are a replicated store for shells and programs in any language:

  mosaik node shop --data shop-data --map stock --members 3 --reach lan --peer host1,host2,host3
  mosaik map put shop stock apples 12

A collection that "mosaik map put" writes first has text for keys and values. Go programs that open
it first give it their own types.

The secret of the collections, if they have one, is in $` + collectionSecretEnv + `.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := network.options()
			if err != nil {
				return err
			}
			if len(advertise) > 0 {
				opts = append(opts, flagged("advertise", mosaik.WithAdvertise(advertise...)))
			}
			if len(tags) > 0 {
				opts = append(opts, flagged("tag", mosaik.WithTags(tags...)))
			}
			if noMapping {
				opts = append(opts, mosaik.WithoutPortMapping())
			}
			if name != "" {
				opts = append(opts, flagged("name", mosaik.WithName(name)))
			}
			if network.identity != "" && cfg.Data != "" {
				return errors.New("--identity and --data exclude each other: the node's identity is the file node.key in the data directory")
			}
			if cfg.Access, err = require.options(); err != nil {
				return err
			}
			if require.given() && len(cfg.Keep) == 0 {
				return errors.New("--require-ticket applies to the collections that the node keeps, and none is given")
			}
			var least slog.Level
			if err := least.UnmarshalText([]byte(level)); err != nil {
				return fmt.Errorf("--log: unknown level %q: want debug, info, warn or error", level)
			}
			if quota != "" {
				bytes, err := humanize.ParseBytes(input.Setting(quota))
				if err != nil || bytes > math.MaxInt64 {
					return fmt.Errorf("--quota: %q is not a size such as 512MiB or 2GB", quota)
				}
				cfg.Quota = new(int64(bytes))
			}
			if err := checkData(cfg.Data); err != nil {
				return fmt.Errorf("--data: %w", err)
			}
			cfg.Network, cfg.Options, cfg.Out = args[0], opts, cmd.OutOrStdout()
			cfg.Log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: least}))
			return daemon.Run(cmd.Context(), cfg)
		},
	}
	network.add(cmd)
	require.add(cmd)
	flags := cmd.Flags()
	for _, k := range collection.Kinds {
		flags.Var(&keepFlag{&cfg.Keep, k.Name, k.Keep}, k.Name, "`name` of a "+k.Name+" to keep; may be repeated")
	}
	flags.Var(&keepFlag{&cfg.Keep, "lock", keepLock}, "lock", "`name` of a lock to keep; may be repeated")
	flags.StringVar(&cfg.Data, "data", "", "`directory` for the node's identity and its collections; without it they are lost when it ends")
	flags.IntVar(&cfg.Members, "members", 0, "`number` of nodes that keep the collections, the same on all: more than half must be there before one begins")
	flags.StringVar(&quota, "quota", "", "maximum `size` of each collection, such as 512MiB; it is stored in the collection, and 0 removes it")
	flags.StringArrayVar(&advertise, "advertise", nil, "`address` at which others reach the node, behind a router or the published port of a container; may be repeated")
	flags.BoolVar(&noMapping, "no-port-mapping", false, "with reach internet: do not ask the router (NAT-PMP, UPnP) to pass ports on to the node")
	flags.StringVar(&name, "name", "", "readable name of the node (default the names of host and program)")
	flags.StringArrayVar(&tags, "tag", nil, "`tag` by which programs can choose the node; may be repeated")
	flags.StringVar(&cfg.HTTP, "http", "", "`address` for /ready, /metrics and /status, such as :8080; every client that reaches it can read them")
	flags.StringVar(&level, "log", "info", "least `level` of messages on standard error: debug, info, warn or error")
	flags.BoolVar(&cfg.JSON, "json", false, "print how to join as a line of JSON, and another one when addresses change")
	return cmd
}

// checkData refuses a directory that is a store itself: a backup was restored there, and the node would begin without it.
func checkData(dir string) error {
	if dir == "" {
		return nil
	}
	store := filepath.Join(dir, daemon.StoreName)
	outer, _ := isStore(dir) // if it cannot be read, opening the store says why
	inner, _ := isStore(store)
	if outer && !inner {
		return fmt.Errorf("%s is the directory of a store, and this node has its store in %s: restore backups there", dir, store)
	}
	return nil
}

func keepLock(net *mosaik.Network, name string, opts ...collections.Option) (collection.Kept, error) {
	l, err := collections.NewLock(net, name, opts...)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// keepFlag is a flag that adds a collection of one kind to those that a node keeps.
type keepFlag struct {
	to   *[]daemon.Item
	kind string
	open func(*mosaik.Network, string, ...collections.Option) (collection.Kept, error)
}

// Set implements pflag.Value.
func (f *keepFlag) Set(name string) error {
	*f.to = append(*f.to, daemon.Item{Kind: f.kind, Name: name, Open: f.open})
	return nil
}

// String implements pflag.Value.
func (f *keepFlag) String() string {
	if f.to == nil { // of pflag's zero value
		return ""
	}
	var names []string
	for _, i := range *f.to {
		if i.Kind == f.kind {
			names = append(names, i.Name)
		}
	}
	return strings.Join(names, ",")
}

// Type implements pflag.Value.
func (*keepFlag) Type() string { return "name" }
