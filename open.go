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

// requireSecret confines a node to loopback if its secret is too short, or if it has none and the user has not opened the
// network. It returns an error if the settings of such a node reach further. Former secrets may have any length, because a
// running network could not replace a short secret otherwise.
func requireSecret(c *node.Config) error {
	open, err := parseSwitch(os.Getenv(OpenEnv), false)
	if err != nil {
		return fmt.Errorf("environment variable %s: %w", OpenEnv, err)
	}
	short, missing := transport.IsShortSecret(c.Secret), c.Secret == "" && !c.OpenNetwork && !open
	c.LoopbackOnly = short || missing
	switch setting := beyondLoopback(c); {
	case setting == "":
	case short:
		return fmt.Errorf(`the network secret needs at least %d characters, because this node has %s: `+
			`create one with "openssl rand -hex 32"; to change the secret of a running network, restart each node with the new secret in %s `+
			`and the short one in %s, and then each node again without the short one`, transport.MinSecretLen, setting, SecretEnv, FormerSecretEnv)
	case missing:
		return fmt.Errorf(`the network needs a secret, because this node has %s: `+
			`run "export %s=$(cat secret)" on every host; for a new network, create that file once with "(umask 077; openssl rand -hex 32 >secret)"; `+
			`to add a secret to a running network, restart each node with the secret and %s=on, and then each node again with only the secret; `+
			`to admit every host that knows the network name instead, set %s=on`, setting, SecretEnv, SecretOptionalEnv, OpenEnv)
	}
	return nil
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
