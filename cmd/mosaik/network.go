package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
)

// networkFlags are what all commands have that open a node on a network.
type networkFlags struct {
	identityFlags
	reach, secret string
	listen, peers []string
	noMDNS        bool
}

func (f *networkFlags) add(cmd *cobra.Command) {
	cmd.PreRun = func(*cobra.Command, []string) { failOnClosedPipe() }
	cmd.Flags().StringVar(&f.reach, "reach", "", "how far the node makes itself known: host, lan or internet (default $"+mosaik.ReachEnv+" or host)")
	cmd.Flags().StringVar(&f.secret, "secret", "", "the network's secret, if it has one; other users see it in the process list, unlike $"+mosaik.SecretEnv)
	cmd.Flags().StringArrayVar(&f.listen, "listen", nil, "`address` to listen on, such as :4001; may be repeated")
	cmd.Flags().StringArrayVar(&f.peers, "peer", nil, "`address` of another node: host, host:port or DNS name; may be repeated (default $"+mosaik.PeersEnv+")")
	mayBeEmpty(cmd, "peer")
	f.identityFlags.add(cmd)
	cmd.Flags().BoolVar(&f.noMDNS, "no-mdns", false, "do not use Multicast DNS to announce the node or to find nodes on the LAN (same as "+mosaik.MDNSEnv+"=off)")
}

// options returns the options of the node. What is not set is left to the environment and the defaults.
func (f *networkFlags) options() ([]mosaik.Option, error) {
	opts, err := f.identityFlags.options()
	if err != nil {
		return nil, err
	}
	opts = append(opts, func(c *node.Config) error {
		c.Passing = f.reach == "" // with --reach others are to find this node
		return nil
	})
	if f.reach != "" {
		reach, ok := reaches[strings.ToLower(input.Setting(f.reach))]
		if !ok {
			return nil, fmt.Errorf("--reach: unknown reach %q: want host, lan or internet", f.reach)
		}
		opts = append(opts, mosaik.WithReach(reach))
	}
	if f.secret != "" {
		opts = append(opts, flagged("secret", mosaik.WithSecret(f.secret)))
	}
	if len(f.listen) > 0 {
		opts = append(opts, flagged("listen", mosaik.WithListen(f.listen...)))
	}
	if len(f.peers) > 0 {
		opts = append(opts, flagged("peer", mosaik.WithPeers(f.peers...)))
	}
	if f.noMDNS {
		opts = append(opts, mosaik.WithoutMDNS())
	}
	return opts, nil
}

// flagged returns an option whose errors name the flag that it comes from.
func flagged(name string, o mosaik.Option) mosaik.Option {
	return func(c *node.Config) error {
		err := o(c)
		if err == nil {
			return nil
		}
		_, why, _ := strings.Cut(err.Error(), ": ") // without the name of the option
		return fmt.Errorf("--%s: %s", name, why)
	}
}

var reaches = map[string]mosaik.Reach{"host": mosaik.Host, "lan": mosaik.LAN, "internet": mosaik.Internet}
