package main

import (
	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
)

// dhtCommand returns "mosaik dht", which lists and checks a network's announcements in the DHT.
func dhtCommand() *cobra.Command {
	var identity netflags.Identity
	var secret string
	var routers []string
	cfg := inspect.DHTConfig{}
	cmd := &cobra.Command{
		Use:   "dht NETWORK",
		Short: "List and check the DHT announcements of a network",
		Long: `Lists the nodes of a network that are announced in the mainline DHT, and dials each of them. Nodes
with reach internet use the DHT to discover each other. The command also announces this host under
a test key that no network uses, and checks that a second lookup finds it.

The command contacts DHT nodes on the internet unless --router specifies other routers.`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if cfg.Options, err = identity.Options(); err != nil {
				return err
			}
			if secret != "" {
				cfg.Options = append(cfg.Options, netflags.Option("secret", mosaik.WithSecret(secret)))
			}
			if len(routers) > 0 {
				cfg.Options = append(cfg.Options, netflags.Option("router", mosaik.WithDHTRouters(routers...)))
			}
			cfg.Network, cfg.Out = args[0], cmd.OutOrStdout()
			return inspect.DHT(cmd.Context(), cfg)
		},
	}
	cmd.Flags().StringVar(&secret, "secret", "", netflags.SecretUsage)
	cmd.Flags().StringArrayVar(&routers, "router", nil, "`address` of a DHT bootstrap router, such as 10.0.0.5:6881; may be repeated (default $"+mosaik.DHTRoutersEnv+", or public routers)")
	cli.AllowEmpty(cmd, "router")
	identity.Add(cmd)
	cmd.Flags().BoolVar(&cfg.JSON, "json", false, "print JSON (see docs/reference/monitoring.md)")
	return cmd
}
