package discovery

import (
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// describeReachability explains in one sentence whether and how other nodes can reach this node. It returns an empty
// string on a simulated network.
func describeReachability(o transport.Reachability, table *names.Table) string {
	at := strings.Join(o.Observed, " and ")
	blocker, where := "a firewall blocks inbound connections", "there"
	switch {
	case o.BlockedAfterMapping:
		blocker = "the router has mapped the port, but this host's firewall probably blocks inbound connections"
		where = "in this host's firewall"
	case o.Translated:
		blocker = "a router blocks inbound connections"
	}
	relays := make([]string, len(o.Relays))
	for i, p := range o.Relays {
		relays[i] = table.Describe(p)
	}
	switch {
	case o.Reach == transport.ReachHost:
		return "only nodes on this host can reach this node"
	case o.Reach == transport.ReachLAN:
		return "nodes on this host's networks can reach this node, unless a firewall blocks them"
	case o.Reach != transport.ReachInternet:
		return ""
	case !o.Known:
		return "whether others can reach this node is not known: no peer has tried yet"
	case o.Open:
		text := "others can reach this node directly, at " + at
		if o.Private {
			text = "nodes on the same private network can reach this node directly, at " + at + "; whether others can is not known"
		}
		if len(relays) > 0 {
			text += "; peers that cannot dial that address reach it through " + strings.Join(relays, " and ")
		}
		if o.Relayed > 0 {
			text += "; it relays for " + humanize.Count(o.Relayed, "peer")
		}
		return text
	case len(o.Relays) == 0:
		if !o.FullRelay.IsZero() {
			blocker += ", relay " + table.Describe(o.FullRelay) + " has no free reservation"
		}
		return "others cannot reach this node: they see it at " + at + ", where " + blocker +
			", and no peer relays for it. Open the node's port " + where + " for TCP and UDP, or start a node elsewhere that others can reach"
	}
	return "others reach this node through " + strings.Join(relays, " and ") + ": they see it at " + at + ", where " + blocker
}

// maxNamedRelayed is the number of peers that explainRelayed names.
const maxNamedRelayed = 3

// explainRelayed continues the text of describeReachability with the reason why the connections to the peers are relayed,
// and with the remedy. It returns an empty string if there are no such peers, or if that text already has a remedy.
// The doctor command recognizes the remedy by its first four words.
func explainRelayed(o transport.Reachability, peers []PeerID, table *names.Table) string {
	if len(peers) == 0 || o.Known && !o.Open && len(o.Relays) == 0 {
		return ""
	}
	var named []string
	for _, p := range peers[:min(len(peers), maxNamedRelayed)] {
		named = append(named, table.Describe(p))
	}
	text := ". Its traffic with " + strings.Join(named, ", ")
	if more := len(peers) - len(named); more > 0 {
		text += " and " + humanize.Count(more, "other peer")
	}
	text += " is relayed, "
	switch {
	case !o.Open && o.SymmetricNAT:
		return text + "probably because this node is behind a symmetric NAT, which prevents hole punching. " +
			"For a direct path, forward this node's port for TCP and UDP, or enable port mapping in the router"
	case !o.Open && o.OnlyTCP:
		return text + "probably because this node reaches other networks only over TCP, and hole punching needs UDP. " +
			"For a direct path, allow outbound UDP, and let this node and its relays listen on UDP"
	}
	return text + "because hole punching has not succeeded: a NAT at the other end or a firewall may prevent it. " +
		"For a direct path, open or forward the port at either end for TCP and UDP"
}
