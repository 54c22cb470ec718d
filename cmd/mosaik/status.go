package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/status"
)

// lookCommands show who is in a running network.
func lookCommands() []*cobra.Command {
	const common = `

The command joins the network as a node that no other lists, asks all others for their status and
prints what they say. Without --reach and --peer it sees the nodes of this user on this machine.`
	return []*cobra.Command{
		lookCommand("status", "Show who is in a running network: nodes, groups and streams",
			"Shows the nodes of a running network, who leads which group, what is offline and why, and streams."+common, inspect.Overview),
		lookCommand("peers", "Show the nodes of a running network",
			"Shows the nodes of a running network: addresses, how this machine reaches them, round-trip times,\nuptime, how many others they see, versions, tags."+common, inspect.Peers),
		lookCommand("groups", "Show the groups of a running network and their members",
			"Shows each group of a running network: who leads, who lags by how much, who is offline and why."+common, inspect.Groups),
		lookCommand("streams", "Show the streams of a running network",
			"Shows each stream of a running network: producers, consumers, and how many items wait\nor were dropped."+common, inspect.Streams),
	}
}

func lookCommand(name, short, long string, render func(status.Network) string) *cobra.Command {
	var network networkFlags
	cfg := inspect.Config{Render: render}
	cmd := &cobra.Command{
		Use:   name + " NETWORK",
		Short: short,
		Long:  long,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := network.options()
			if err != nil {
				return err
			}
			cfg.Network, cfg.Options, cfg.Out = args[0], opts, cmd.OutOrStdout()
			return inspect.Run(cmd.Context(), cfg)
		},
	}
	network.add(cmd)
	cmd.Flags().BoolVar(&cfg.JSON, "json", false, "print JSON, see docs/monitoring.md; with --watch one object a line")
	cmd.Flags().BoolVar(&cfg.Watch, "watch", false, "look again every second, until interrupted")
	cmd.Flags().DurationVar(&cfg.Wait, "wait", 5*time.Second, "how long to look for the first node")
	return cmd
}
