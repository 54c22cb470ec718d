package inspect

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/spool"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// NotFound returns the error for a node that has found no peer within wait. The error lists the known causes, where the
// node has searched, and what to check. wait is zero for a search that has ended without a timeout.
func NotFound(net *mosaik.Network, wait time.Duration) error {
	n := node.Of(net)
	text := fmt.Sprintf("no node of network %q was found", n.NetworkName)
	if wait > 0 {
		text += " within " + humanize.Duration(wait)
	}
	notes := net.Status().Notes
	if pending := n.Agent.FirstRoundPending(); pending != "" && len(notes) == 0 {
		notes = []string{"discovery is still waiting for " + pending}
	}
	if len(notes) > 0 {
		text += ":\n" + strings.TrimSuffix(wrap("  ", notes), "\n")
	}
	hints := searchHints(n.NetworkName, n.Reach, !n.WithoutMDNS, len(n.Peers)+len(n.Bootstrap) > 0)
	// The search has succeeded, so hints about the name and the reach would mislead.
	if LacksSecret(net) {
		hints = []string{NoSecretHint}
	}
	return fmt.Errorf("%s\n%s", text, strings.TrimSuffix(wrap("", hints), "\n"))
}

// NoSecretHint is the remedy for a command of which [LacksSecret] is true.
const NoSecretHint = "This command has no network secret. Give it with --secret or $" + mosaik.SecretEnv + "."

// LacksSecret reports whether a node has no network secret, and has found peers that have one.
func LacksSecret(net *mosaik.Network) bool {
	return node.Of(net).Secret == "" && slices.Contains(net.Status().NoteCodes, status.CodeSecretMismatch)
}

// searchHints returns what to check when no node is found. mdns is true if Multicast DNS is enabled, and hasContacts is true
// if the user has configured peer addresses.
func searchHints(network string, reach transport.Reach, mdns, hasContacts bool) []string {
	out := []string{"Check the name of the network."}
	if hasContacts {
		out = append(out, "Check that a node runs at the address given with --peer or $"+mosaik.PeersEnv+".")
	}
	const address = "give the address of a node with --peer."
	checkDHT := "Check the DHT with " + diagnose.Command("dht %s", network) + ", or " + address
	switch {
	case !mdns && reach != transport.ReachInternet:
		out = append(out, "Only this host was searched, because Multicast DNS is turned off. For nodes on other hosts, "+address)
	case !mdns:
		out = append(out, "This host and the DHT were searched; Multicast DNS is turned off. "+checkDHT)
	case reach == transport.ReachHost:
		out = append(out, "Only this user's nodes on this host were searched. For nodes on the same LAN, use --reach lan. For other nodes, "+address)
	case reach == transport.ReachLAN:
		out = append(out, "This host and the LAN were searched. Firewalls, Wi-Fi and clouds may block Multicast DNS (UDP port 5353); "+
			"in that case, "+address)
	default:
		out = append(out, "This host, the LAN and the DHT were searched. "+checkDHT)
	}
	if os.Getenv("TMPDIR") != "" && os.Getenv(local.Env) == "" {
		out = append(out, "Nodes on this host may have another $TMPDIR. To move only the files of an import, set $"+spool.DirEnv+" instead.")
	}
	return append(out, "If the network has a secret, give it with --secret or $"+mosaik.SecretEnv+".")
}
