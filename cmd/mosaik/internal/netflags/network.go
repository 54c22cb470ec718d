// Package netflags defines the flags and environment variables with which subcommands join a network and get access to its
// collections.
//
// Its tests are in cmd/mosaik and e2e/command.
package netflags

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/node"
)

// SecretUsage is the help text of --secret.
const SecretUsage = "network secret; prefer $" + mosaik.SecretEnv + ", because other users can see flags in the process list"

// Network holds the flags shared by the commands that open a node.
type Network struct {
	Identity
	reach, secret string
	listen, peers []string
	noMDNS        bool
	inherited     []mosaik.Option // see WithOptions
}

type optionsKey struct{}

// WithOptions returns a context in which commands open their nodes with further options. Tests use it to run commands in a
// simulated network.
func WithOptions(ctx context.Context, opts ...mosaik.Option) context.Context {
	return context.WithValue(ctx, optionsKey{}, opts)
}

// Add defines the flags.
func (f *Network) Add(cmd *cobra.Command) {
	cmd.PreRun = func(cmd *cobra.Command, _ []string) {
		cli.FailOnClosedPipe()
		f.inherited, _ = cmd.Context().Value(optionsKey{}).([]mosaik.Option)
	}
	cmd.Flags().StringVar(&f.reach, "reach", "", "where to look for peers: host, lan or internet (default $"+mosaik.ReachEnv+" or host)")
	cmd.Flags().StringVar(&f.secret, "secret", "", SecretUsage)
	cmd.Flags().StringArrayVar(&f.listen, "listen", nil, "`address` to listen on, such as :4001; may be repeated")
	cmd.Flags().StringArrayVar(&f.peers, "peer", nil, "`address` of a bootstrap peer: host, host:port or DNS name; may be repeated (default $"+mosaik.PeersEnv+")")
	cli.AllowEmpty(cmd, "peer")
	f.Identity.Add(cmd)
	cmd.Flags().BoolVar(&f.noMDNS, "no-mdns", false, "do not use Multicast DNS to announce the node or to find nodes on the LAN (same as "+mosaik.MDNSEnv+"=off)")
}

// Options returns the node options for the flags. Flags that are not set fall back to the environment and the defaults.
func (f *Network) Options() ([]mosaik.Option, error) {
	opts, err := f.Identity.Options()
	if err != nil {
		return nil, err
	}
	opts = append(opts, func(c *node.Config) error {
		c.Transient = f.reach == "" // with --reach, other nodes must be able to discover this node
		return nil
	})
	if f.reach != "" {
		reach, ok := reachByName[strings.ToLower(input.Setting(f.reach))]
		if !ok {
			return nil, fmt.Errorf("--reach: unknown reach %q: want host, lan or internet", f.reach)
		}
		opts = append(opts, mosaik.WithReach(reach))
	}
	if f.secret != "" {
		opts = append(opts, Option("secret", mosaik.WithSecret(f.secret)))
	}
	if len(f.listen) > 0 {
		opts = append(opts, Option("listen", mosaik.WithListen(f.listen...)))
	}
	if len(f.peers) > 0 {
		opts = append(opts, Option("peer", mosaik.WithPeers(f.peers...)))
	}
	if f.noMDNS {
		opts = append(opts, mosaik.WithoutMDNS())
	}
	return append(opts, f.inherited...), nil
}

// Option wraps o so that its errors name the flag instead of the option.
func Option(name string, o mosaik.Option) mosaik.Option {
	return func(c *node.Config) error {
		err := o(c)
		if err == nil {
			return nil
		}
		_, msg, _ := strings.Cut(err.Error(), ": ") // strip the option's name
		return fmt.Errorf("--%s: %s", name, msg)
	}
}

var reachByName = map[string]mosaik.Reach{"host": mosaik.Host, "lan": mosaik.LAN, "internet": mosaik.Internet}
