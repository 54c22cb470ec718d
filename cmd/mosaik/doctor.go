package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/doctor"
)

func doctorCommand() *cobra.Command {
	var network networkFlags
	cfg := doctor.Config{}
	cmd := &cobra.Command{
		Use:   "doctor [NETWORK]",
		Short: "Find what keeps nodes apart, and what to do about it",
		Long: `Checks this machine: file descriptors, UDP buffers, clock, registry directory, interfaces, packet
size and port. With a network it also looks for its nodes, as a program with the same flags and
environment would: names in DNS, firewalls, the secret, clocks of others, and whether all nodes
reach each other. It dials the nodes that are announced on the LAN or in the DHT, and names the
addresses that do not respond.

It changes nothing. The exit code is 1 if there is a problem.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := network.options()
			if err != nil {
				return err
			}
			if len(args) > 0 {
				cfg.Network = args[0]
			}
			cfg.Options, cfg.Out = opts, cmd.OutOrStdout()
			return doctor.Run(cmd.Context(), cfg)
		},
	}
	network.add(cmd)
	cmd.Flags().BoolVar(&cfg.JSON, "json", false, "print a list of JSON objects: state, check, found, remedy")
	cmd.Flags().DurationVar(&cfg.Wait, "wait", 5*time.Second, "how long to look for the first node")
	return cmd
}
