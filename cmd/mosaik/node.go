package main

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/daemon"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/storecmd"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/logqueue"
)

func nodeCommand() *cobra.Command {
	network := netflags.Network{AllowMissingTicket: true}
	var access netflags.Access
	var memory netflags.Memory
	var server serverFlags
	var advertise, tags []string
	var name, level, quota, reserve, zone, leaderTag string
	var noMapping, noComparison, earlyCommit bool
	var maxAttempts, members int
	var maxDowntime time.Duration
	var retention logRetentionFlags
	cfg := daemon.Config{}
	cmd := &cobra.Command{
		Use:   "node NETWORK",
		Short: "Run a long-lived node that acts as a bootstrap peer and replicates collections",
		Long: `Runs a node until it receives SIGTERM or Ctrl-C, and prints how to join its network. Programs that
start later can use the node as a bootstrap peer, even if all other nodes have stopped.

A node replicates collections only with --data, or with --in-memory if their loss is acceptable.
Without either flag, it can still be a bootstrap peer, a relay or an HTTP gateway.

With --map, --queue and the other collection flags, the node replicates collections of any type.
Three such nodes form a replicated store for shell scripts and programs in any language:

  export MOSAIK_SECRET=$(cat secret)
  mosaik node shop --data shop-data --map stock --members 3 --reach lan --peer host1,host2,host3
  mosaik map put shop stock apples 12

Beyond one host, a node bootstraps a collection only if it has --members, or if --peer lists all
hosts, including its own, and all of them respond. Otherwise it only joins existing collections.

If "mosaik map put" makes the first write to such a collection, its keys and values are strings.
If a Go program opens the collection first, the collection has that program's types.

The node also replicates the collections that "mosaik collection create" or the HTTP API creates at
run time. Their values are any JSON.

With --http, the node also serves the web page and the HTTP API, like "mosaik web". In a network
with a secret, that needs a token or --allow-local-users. In other networks, a node without a token
serves only direct clients on the same host.

If the collections have a secret, set it in $` + netflags.CollectionSecretEnv + `.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := network.Options()
			if err != nil {
				return err
			}
			if len(advertise) > 0 {
				opts = append(opts, netflags.Option("advertise", mosaik.WithAdvertise(advertise...)))
			}
			if len(tags) > 0 {
				opts = append(opts, netflags.Option("tag", mosaik.WithTags(tags...)))
			}
			if zone != "" {
				opts = append(opts, netflags.Option("zone", mosaik.WithZone(zone)))
			}
			if members != 0 {
				opts = append(opts, netflags.Option("members", mosaik.WithMembers(members)))
			}
			if cmd.Flags().Changed("max-downtime") {
				opts = append(opts, netflags.Option("max-downtime", mosaik.WithMaxDowntime(maxDowntime)))
			}
			if noMapping {
				opts = append(opts, mosaik.WithoutPortMapping())
			}
			if name != "" {
				opts = append(opts, netflags.Option("name", mosaik.WithName(name)))
			}
			if network.KeyFile != "" && cfg.Data != "" {
				return errors.New("--identity and --data are mutually exclusive: the node's identity is the file node.key in the data directory")
			}
			if cfg.Access, err = access.Options(); err != nil {
				return err
			}
			if leaderTag != "" {
				cfg.Access = append(cfg.Access, collections.WithGroup(groups.PreferLeader(leaderTag)))
			}
			if earlyCommit {
				cfg.Access = append(cfg.Access, collections.WithEarlyCommit())
			}
			if noComparison {
				cfg.Access = append(cfg.Access, collections.WithGroup(groups.WithoutStateComparison()))
			}
			var minLevel slog.Level
			if err := minLevel.UnmarshalText([]byte(level)); err != nil {
				return fmt.Errorf("--log: unknown level %q: want debug, info, warn or error", level)
			}
			if cfg.Quota, err = cli.ParseSize("quota", quota); err != nil {
				return err
			}
			if cfg.Reserve, err = cli.ParseSize("disk-reserve", reserve); err != nil {
				return err
			}
			if cfg.Reserve != nil && cfg.Data == "" {
				return errors.New("--disk-reserve requires --data")
			}
			if cfg.Retention, err = retention.options(cmd); err != nil {
				return err
			}
			if len(cfg.Retention) > 0 && !cmd.Flags().Changed("event-log") {
				return errors.New("--keep-unread, --keep-bytes and --keep-for require --event-log, which names the logs that they apply to")
			}
			if cmd.Flags().Changed("max-attempts") {
				cfg.MaxAttempts = &maxAttempts
			}
			if err := checkStorage(cmd, &cfg); err != nil {
				return err
			}
			if err := checkDataDir(cfg.Data); err != nil {
				return fmt.Errorf("--data: %w", err)
			}
			limited, err := memory.Apply()
			if err != nil {
				return err
			}
			opts, cfg.MemoryLimit = append(opts, limited), memory.Limit.Bytes
			cfg.Network, cfg.Options, cfg.Out = args[0], opts, cmd.OutOrStdout()
			cfg.Log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: minLevel}))
			if err := configureHTTP(cmd, &server, &cfg); err != nil {
				return err
			}
			return daemon.Run(cmd.Context(), cfg)
		},
	}
	network.Add(cmd)
	access.Add(cmd)
	memory.Add(cmd)
	flags := cmd.Flags()
	for _, k := range collection.Kinds {
		flags.Var(&collectionFlag{&cfg.Collections, k.Name}, k.Name, "`name` of a "+k.Name+" to replicate; may be repeated")
	}
	flags.Var(&collectionFlag{&cfg.Collections, "lock"}, "lock", "`name` of a lock to replicate; may be repeated")
	flags.Var(&collectionFlag{&cfg.Collections, "keyedlock"}, "keyedlock", "`name` of a keyed lock to replicate; may be repeated")
	flags.Var(&collectionFlag{&cfg.Collections, "log"}, "event-log", "`name` of a log to replicate; may be repeated")
	retention.add(cmd, "each --event-log")
	flags.StringVar(&cfg.Data, "data", "", "`directory` for the node's identity and store")
	flags.BoolVar(&cfg.InMemory, "in-memory", false, "replicate collections without --data; they are lost when their last node exits")
	flags.StringVar(&reserve, "disk-reserve", "", "free `size` of the disk below which writes that add data are rejected, such as 2GiB; the default is 256MiB, or less on a small disk, and 0 disables it")
	flags.IntVar(&members, "members", 0, "`number` of nodes that replicate the collections; use the same value on all nodes; a collection bootstraps only when a majority of them is present (default $"+mosaik.MembersEnv+")")
	flags.StringVar(&quota, "quota", "", "maximum `size` of each collection except logs, such as 512MiB; it is stored in the collection, and 0 removes it")
	flags.IntVar(&maxAttempts, "max-attempts", 0, "`number` of attempts after which a job of a --queue becomes a dead letter; it is stored in the queue, and 0 removes it")
	flags.StringArrayVar(&advertise, "advertise", nil, "`address` that other nodes dial, such as a router's forwarded port or a container's published port; may be repeated")
	flags.BoolVar(&noMapping, "no-port-mapping", false, "with --reach internet, do not request port mappings from the router (NAT-PMP, UPnP)")
	flags.StringVar(&name, "name", "", "display name of the node (default HOSTNAME/PROGRAM)")
	flags.StringArrayVar(&tags, "tag", nil, "`tag` that programs can use to select the node; may be repeated")
	flags.DurationVar(&maxDowntime, "max-downtime", 0, "longest downtime after which a single voter trusts its clock without NTP, from 24h to 720h (default 720h)")
	flags.StringVar(&zone, "zone", "", "`name` of the node's failure domain, such as an availability zone; voters are spread over the zones (default $"+mosaik.ZoneEnv+")")
	flags.StringVar(&leaderTag, "prefer-leader", "", "`tag` or zone of the nodes that should lead the collections; use the same value on all nodes")
	flags.BoolVar(&earlyCommit, "early-commit", false, "with two or three voters, complete a write on a follower in one round trip if the leader has this flag too; writes stay durable, but a stale read on the leader can miss one")
	flags.BoolVar(&noComparison, "no-state-comparison", false, "do not compare the states of the collections automatically; use it on all nodes or on none")
	server.add(cmd, "", "`address` for the page, the API and /status, such as :7070, and for /ready and /metrics, which need no token")
	flags.BoolVar(&cfg.NoAPI, "no-api", false, "with --http, serve only /ready, /metrics and /status")
	flags.StringVar(&level, "log", "info", "minimum `level` of log messages on standard error: debug, info, warn or error")
	flags.BoolVar(&cfg.JSON, "json", false, "print the join information as one line of JSON, and again when the addresses change")
	return cmd
}

// configureHTTP copies the flags of the HTTP server to cfg.
func configureHTTP(cmd *cobra.Command, f *serverFlags, cfg *daemon.Config) (err error) {
	cfg.HTTP = f.Config
	if f.Address == "" {
		if i := slices.IndexFunc(serverFlagNames, cmd.Flags().Changed); i >= 0 {
			return fmt.Errorf("--%s requires --http", serverFlagNames[i])
		}
		return nil
	}
	if cfg.Web, err = f.options(cmd); err != nil {
		return err
	}
	log := slog.New(logqueue.New(cfg.Log.Handler(), nil).Handler()) // standard error may be a full pipe
	tokens, err := f.staticTokens()
	cfg.WebAccess = tokens != nil || f.tokenKeys != "" || f.allowLocalUsers
	if tokens != nil {
		cfg.Web = append(cfg.Web, f.staticTokenOption(log, tokens))
	}
	return err
}

// checkStorage rejects flags that ask for replicas, unless the node has been told where to keep them.
func checkStorage(cmd *cobra.Command, cfg *daemon.Config) error {
	// A relay may share the environment of the storage nodes.
	inheritsMembers := os.Getenv(mosaik.MembersEnv) != "" && cmd.Flags().Changed("http") && !cfg.NoAPI
	wantsReplicas := len(cfg.Collections) > 0 || cmd.Flags().Changed("members") || inheritsMembers || cfg.Quota != nil
	switch {
	case cfg.InMemory && cfg.Data != "":
		return errors.New("--in-memory and --data are mutually exclusive")
	case wantsReplicas && !cfg.Replicates():
		return errors.New("to replicate collections, pass --data DIR, or --in-memory if they may be lost when their last node exits")
	default:
		return nil
	}
}

// checkDataDir rejects a data directory that is itself a store. That happens when a backup was restored into the data
// directory instead of its store subdirectory, and the node would then start without the backup.
func checkDataDir(dir string) error {
	if dir == "" {
		return nil
	}
	store := filepath.Join(dir, daemon.StoreName)
	outer, _ := storecmd.IsStore(dir) // pebble.Open reports unreadable directories later
	inner, _ := storecmd.IsStore(store)
	if outer && !inner {
		return fmt.Errorf("%s is a store directory, but this node's store is in %s; restore backups there", dir, store)
	}
	return nil
}

// collectionFlag is a repeatable flag that appends collections of one kind to a list.
type collectionFlag struct {
	list *[]daemon.Collection
	kind string
}

// Set implements pflag.Value.
func (f *collectionFlag) Set(name string) error {
	*f.list = append(*f.list, daemon.Collection{Kind: f.kind, Name: name})
	return nil
}

// String implements pflag.Value.
func (f *collectionFlag) String() string {
	if f.list == nil { // pflag calls String on the zero value
		return ""
	}
	var names []string
	for _, i := range *f.list {
		if i.Kind == f.kind {
			names = append(names, i.Name)
		}
	}
	return strings.Join(names, ",")
}

// Type implements pflag.Value.
func (*collectionFlag) Type() string { return "name" }
