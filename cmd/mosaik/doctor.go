package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/doctor"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
)

func doctorCommand() *cobra.Command {
	var network netflags.Network
	cfg := doctor.Config{}
	cmd := &cobra.Command{
		Use:   "doctor [NETWORK]",
		Short: "Diagnose host and connectivity problems, and suggest fixes",
		Long: `Checks this host's file descriptor limit, UDP buffers, clock, registry directory, interfaces, MTU
and port. With NETWORK, it also looks for that network's nodes as a program with the same flags and
environment would. It then checks DNS names, firewalls, the secret, clock skew, and whether all
nodes reach each other. It dials the nodes that are announced on the LAN or in the DHT, and lists
the addresses that do not respond.

The command changes nothing. The exit code is 1 if it finds a problem.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := network.Options()
			if err != nil {
				return err
			}
			if len(args) > 0 {
				cfg.Network = args[0]
			}
			cfg.Options, cfg.Out = opts, cmd.OutOrStdout()
			cfg.ExtendWait = !cmd.Flags().Changed("wait")
			return doctor.Run(cmd.Context(), cfg)
		},
	}
	network.Add(cmd)
	cmd.Flags().BoolVar(&cfg.JSON, "json", false, "print a list of JSON objects: state, check, found, remedy")
	cmd.Flags().DurationVar(&cfg.Wait, "wait", 5*time.Second, "how long to wait for the first node")
	return cmd
}
