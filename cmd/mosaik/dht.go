package main

import (
	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
)

// dhtCommand shows what nodes across the internet find of a network.
func dhtCommand() *cobra.Command {
	var identity identityFlags
	var secret string
	var routers []string
	cfg := inspect.DHTConfig{}
	cmd := &cobra.Command{
		Use:   "dht NETWORK",
		Short: "Show what the DHT holds for a network, and check it",
		Long: `Shows which nodes of a network are announced in the mainline DHT, where nodes with reach internet
find each other, and tries to reach each. It also announces this machine there for a test, at a
place that no network uses, and checks that another search finds it.

The command asks nodes on the internet, unless --router names others.`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if cfg.Options, err = identity.options(); err != nil {
				return err
			}
			if secret != "" {
				cfg.Options = append(cfg.Options, flagged("secret", mosaik.WithSecret(secret)))
			}
			if len(routers) > 0 {
				cfg.Options = append(cfg.Options, flagged("router", mosaik.WithDHTRouters(routers...)))
			}
			cfg.Network, cfg.Out = args[0], cmd.OutOrStdout()
			return inspect.DHT(cmd.Context(), cfg)
		},
	}
	cmd.Flags().StringVar(&secret, "secret", "", "the network's secret, if it has one; other users see it in the process list, unlike $"+mosaik.SecretEnv)
	cmd.Flags().StringArrayVar(&routers, "router", nil, "`address` of a node of the DHT to begin with, such as 10.0.0.5:6881; may be repeated (default $"+mosaik.DHTRoutersEnv+", or public ones)")
	mayBeEmpty(cmd, "router")
	identity.add(cmd)
	cmd.Flags().BoolVar(&cfg.JSON, "json", false, "print JSON, see docs/monitoring.md")
	return cmd
}
