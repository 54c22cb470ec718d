package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/stream"
	"github.com/mosaik-go/mosaik/streams"
)

func streamCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stream",
		Short: "Publish lines to a stream, or print its items",
		Long: `Publishes standard input to a stream, or prints a stream, with one item per line.

  mosaik stream sub my-network prices &
  seq 10 | mosaik stream pub my-network prices

The Go programs on the stream determine the item type. Strings are plain lines, and all other types
are JSON. sub can print any stream; pub validates each line and reports the invalid lines. If no Go
program takes part, items are strings unless pub is given --format.`,
	}
	cmd.AddCommand(streamPubCommand(), streamSubCommand())
	return cmd
}

// streamFlags holds the flags shared by pub and sub.
type streamFlags struct {
	network netflags.Network
	format  string
}

func (f *streamFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.format, "format", "", "item format: text, bytes or json; by default, the item type of the remote programs")
	f.network.Add(cmd)
}

func (f *streamFlags) config(cmd *cobra.Command, args []string) (stream.Config, error) {
	opts, err := f.network.Options()
	if err != nil {
		return stream.Config{}, err
	}
	return stream.Config{
		Network: args[0], Stream: args[1], Format: stream.Format(f.format), Options: opts,
		In: cli.InterruptibleStdin(cmd), Out: cmd.OutOrStdout(), Log: cmd.ErrOrStderr(),
	}, nil
}

var lagPolicies = map[string]streams.Policy{
	"disconnect": streams.Disconnect, "drop-newest": streams.DropNewest, "drop-oldest": streams.DropOldest, "block": streams.Block,
	"keep-latest": streams.KeepLatest,
}

func streamPubCommand() *cobra.Command {
	var flags streamFlags
	var wait time.Duration
	var history int
	var lag, key string
	cmd := &cobra.Command{
		Use:   "pub NETWORK STREAM",
		Short: "Publish the lines of standard input",
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := flags.config(cmd, args)
			if err != nil {
				return err
			}
			policy, ok := lagPolicies[lag]
			if !ok {
				return fmt.Errorf("--lag: unknown policy %q: want disconnect, drop-newest, drop-oldest, keep-latest or block", lag)
			}
			cfg.Wait, cfg.History, cfg.Lag, cfg.Key = wait, history, policy, key
			return stream.Publish(cmd.Context(), cfg)
		},
	}
	flags.add(cmd)
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long to wait for the first consumer; by default there is no timeout")
	cmd.Flags().IntVar(&history, "history", 0, "number of items to retain for consumers that subscribe later")
	cmd.Flags().StringVar(&lag, "lag", "block", "policy for slow consumers: disconnect, drop-newest, drop-oldest, keep-latest or block")
	cmd.Flags().StringVar(&key, "key", "", "name of the JSON field that holds the key, for filters and keep-latest")
	return cmd
}

func streamSubCommand() *cobra.Command {
	var flags streamFlags
	var count int
	var keys []string
	cmd := &cobra.Command{
		Use:   "sub NETWORK STREAM",
		Short: "Print the items of a stream, one per line",
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := flags.config(cmd, args)
			if err != nil {
				return err
			}
			cfg.Keys, cfg.Count = keys, count
			return stream.Subscribe(cmd.Context(), cfg)
		},
	}
	flags.add(cmd)
	cmd.Flags().IntVarP(&count, "count", "n", 0, "exit after this many items; by default there is no limit")
	cmd.Flags().StringArrayVar(&keys, "key", nil, "receive only items with this `key`; may be repeated")
	cli.AllowEmpty(cmd, "key")
	return cmd
}
