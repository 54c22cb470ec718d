package mosaik

import (
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/node"
)

// MDNSEnv is the environment variable that turns Multicast DNS off, as [WithoutMDNS] does, if its value is off, false, no
// or 0. The values on, true, yes and 1 and an empty value keep the default. [New] fails for any other value.
const MDNSEnv = "MOSAIK_MDNS"

// WithoutMDNS turns Multicast DNS off for a node with reach [LAN] or [Internet]. The node does not open UDP port 5353, so
// it neither announces itself on the LAN nor discovers nodes there. It still accepts connections, and it still finds
// peers through [WithPeers], the same-host registry and, with reach Internet, the DHT.
//
// Use it on all nodes of installations that share a LAN, a network name and a secret but must stay separate, such as
// staging and production. The environment variable MOSAIK_MDNS=off has the same effect, see [MDNSEnv].
func WithoutMDNS() Option {
	return func(c *node.Config) error {
		c.WithoutMDNS = true
		return nil
	}
}

// applyMDNSEnv applies the value of [MDNSEnv]. The variable cannot override [WithoutMDNS].
func applyMDNSEnv(c *node.Config, value string) error {
	on, err := parseSwitch(value, true)
	if err == nil && !on {
		c.WithoutMDNS = true
	}
	return err
}

// parseSwitch parses a Boolean environment variable. An empty value selects the default.
func parseSwitch(value string, byDefault bool) (on bool, err error) {
	switch value = input.Setting(value); strings.ToLower(value) {
	case "off", "false", "no", "0":
		return false, nil
	case "on", "true", "yes", "1":
		return true, nil
	case "":
		return byDefault, nil
	default:
		return false, fmt.Errorf("unknown value %q: want on or off", value)
	}
}
