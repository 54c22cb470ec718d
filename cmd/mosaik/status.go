package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/status"
)

// statusCommands returns the commands that show the state of a running network.
func statusCommands() []*cobra.Command {
	const common = `

The command joins the network as an unlisted node and requests the status of every other node.
Without --reach and --peer, it sees only this user's nodes on this host.`
	return []*cobra.Command{
		statusCommand("status", "Show the nodes, groups and streams of a running network",
			"Shows the nodes of a running network, each group's leader, the groups that are offline and why,\nand the streams."+common, inspect.Overview),
		statusCommand("peers", "Show the nodes of a running network",
			"Shows the nodes of a running network: addresses, path from this host, round-trip time, uptime,\nnumber of known peers, version and tags."+common, inspect.Peers),
		statusCommand("groups", "Show the groups of a running network and their members",
			"Shows each group of a running network: its leader, each member's replication lag, and the members\nthat are offline and why."+common, inspect.Groups),
		statusCommand("streams", "Show the streams of a running network",
			"Shows each stream of a running network: its producers and consumers, and the number of queued and\ndropped items."+common, inspect.Streams),
	}
}

func statusCommand(name, short, long string, render func(status.Network) string) *cobra.Command {
	var network netflags.Network
	cfg := inspect.Config{Render: render}
	cmd := &cobra.Command{
		Use:   name + " NETWORK",
		Short: short,
		Long:  long,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := network.Options()
			if err != nil {
				return err
			}
			cfg.Network, cfg.Options, cfg.Out = args[0], opts, cmd.OutOrStdout()
			cfg.ExtendWait = !cmd.Flags().Changed("wait")
			return inspect.Run(cmd.Context(), cfg)
		},
	}
	network.Add(cmd)
	cmd.Flags().BoolVar(&cfg.JSON, "json", false, "print JSON (see docs/operate/monitoring.md); with --watch, one object per line")
	cmd.Flags().BoolVar(&cfg.Watch, "watch", false, "refresh every second until interrupted")
	cmd.Flags().DurationVar(&cfg.Wait, "wait", 5*time.Second, "how long to wait for the first node")
	return cmd
}
