package mosaik

import (
	"fmt"
	"os"
	"slices"

	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
)

// OpenEnv is the environment variable that has the effect of [WithOpenNetwork] if it is "on". It also accepts off, true,
// false, yes, no, 1 and 0; [New] fails for any other value.
const OpenEnv = "MOSAIK_OPEN"

// WithOpenNetwork lets a node without a secret reach other hosts. Every program that knows the network name and can
// connect to a node can then read and write all data that no group key, collection secret or ticket protects. The option
// has no effect on a node with a secret.
func WithOpenNetwork() Option {
	return func(c *node.Config) error {
		c.OpenNetwork = true
		return nil
	}
}

// requireSecret confines a node without a secret to loopback, unless the user has opened the network. It returns an error if
// the settings of such a node reach further.
func requireSecret(c *node.Config) error {
	open, err := parseSwitch(os.Getenv(OpenEnv), false)
	if err != nil {
		return fmt.Errorf("environment variable %s: %w", OpenEnv, err)
	}
	c.LoopbackOnly = c.Secret == "" && !c.OpenNetwork && !open
	setting := beyondLoopback(c)
	if !c.LoopbackOnly || setting == "" {
		return nil
	}
	return fmt.Errorf(`the network needs a secret, because this node has %s: `+
		`run "export %s=$(cat secret)" on every host; for a new network, create that file once with "(umask 077; openssl rand -hex 32 >secret)"; `+
		`to admit every host that knows the network name instead, set %s=on`, setting, SecretEnv, OpenEnv)
}

// beyondLoopback describes a setting that connects the node to other hosts, or returns "" if there is none. Peers count,
// because a connection carries requests in both directions, whichever side has dialed.
func beyondLoopback(c *node.Config) string {
	// With reach Internet, relays make a node reachable even if it listens only on loopback.
	if c.Reach == transport.ReachInternet || c.Reach == transport.ReachLAN && len(c.Listen) == 0 {
		return "the reach " + c.Reach.String()
	}
	peers := slices.Clone(c.Peers)
	for _, p := range c.Bootstrap {
		peers = append(peers, p.Addrs...)
	}
	for _, setting := range []struct {
		name  string
		addrs []string
	}{{"listen address", c.Listen}, {"advertised address", c.Advertise}, {"peer", peers}} {
		for _, addr := range setting.addrs {
			if !transport.IsLoopback(addr) {
				return fmt.Sprintf("the %s %q", setting.name, addr)
			}
		}
	}
	return ""
}
