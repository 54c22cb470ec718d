package main

import (
	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/internal/app/demo"
)

func demoCommand() *cobra.Command {
	var cfg demo.Config
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Demonstrate peer discovery, leader election and failover on this host",
		Long: `Starts processes on this host that share only a random network name. They discover each other, form
a group that replicates a counter, and send commands to it. The demo then kills the leader with
SIGKILL. The other processes elect a new leader and continue. Finally, the demo checks that every
acknowledged command was applied exactly once.

All traffic stays on loopback. The exit code is 0 only if the check passes.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg.Out = cmd.OutOrStdout()
			return demo.Run(cmd.Context(), cfg)
		},
	}
	cmd.Flags().IntVar(&cfg.Nodes, "nodes", demo.DefaultNodes, "number of processes, 3 to 20")
	cmd.Flags().DurationVar(&cfg.Load, "load", demo.DefaultLoad, "how long to send commands before and after the leader is killed")
	cmd.Flags().BoolVar(&cfg.Plain, "plain", false, "print lines instead of a live table")
	return cmd
}

func demoWorkerCommand() *cobra.Command {
	var network, name string
	cmd := &cobra.Command{
		Use:    demo.WorkerCommand,
		Short:  "Run one worker process of the demo",
		Hidden: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return demo.RunWorker(cmd.Context(), network, name, cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
	cmd.Flags().StringVar(&network, "network", "", "network name")
	cmd.Flags().StringVar(&name, "name", "", "name of this process in the demo")
	return cmd
}
