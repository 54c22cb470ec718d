package inspect

import (
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// NotFound returns the error of a node that has found no other within wait: the reasons that it knows, where it has
// looked, and what to check.
func NotFound(net *mosaik.Network, wait time.Duration) error {
	n := node.Of(net)
	text := fmt.Sprintf("no node of network %q was found within %s", n.Called, humanize.Span(wait))
	notes := net.Status().Notes
	if pending := n.Agent.FirstRoundPending(); pending != "" && len(notes) == 0 {
		notes = []string{"discovery still waits for " + pending}
	}
	if len(notes) > 0 {
		text += ":\n" + strings.TrimSuffix(sentences("  ", notes), "\n")
	}
	return fmt.Errorf("%s\n%s", text, strings.TrimSuffix(sentences("", advice(n.Reach, !n.WithoutMDNS, len(n.Peers)+len(n.Bootstrap) > 0)), "\n"))
}

// advice is what to check when no node is found with a reach. mdns says that Multicast DNS is not turned off, and given
// that there are addresses of peers.
func advice(reach transport.Reach, mdns, given bool) []string {
	out := []string{"Check the name of the network."}
	if given {
		out = append(out, "Check that a node runs at the address given with --peer or $"+mosaik.PeersEnv+".")
	}
	const address = "give the address of one with --peer."
	switch {
	case !mdns && reach != transport.ReachInternet:
		out = append(out, "Only this machine was searched, because Multicast DNS is turned off. For nodes on other hosts, "+address)
	case !mdns:
		out = append(out, "This machine and the DHT were searched; Multicast DNS is turned off. \"mosaik dht\" shows what the DHT has; or "+address)
	case reach == transport.ReachHost:
		out = append(out, "Nodes of this user on this machine were looked for. For those on the same LAN use --reach lan, for others "+address)
	case reach == transport.ReachLAN:
		out = append(out, "Nodes on this machine and on the same LAN were looked for, the latter by Multicast DNS (UDP port 5353), which firewalls, Wi-Fi and clouds may block: "+address)
	default:
		out = append(out, "Nodes on this machine, on the same LAN and in the DHT were looked for. \"mosaik dht\" shows what the DHT has; or "+address)
	}
	return append(out, "If the network has a secret, give it with --secret or $"+mosaik.SecretEnv+".")
}
