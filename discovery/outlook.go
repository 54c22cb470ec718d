package discovery

import (
	"strings"

	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// describeOutlook says in a sentence whether others can reach a node, how, and if not, why. It is empty for a simulated
// network.
func describeOutlook(o transport.Outlook, table *names.Table) string {
	at := strings.Join(o.At, " and ")
	wall := "a firewall lets none of them connect"
	if o.Translated {
		wall = "a router lets none of them connect"
	}
	relays := make([]string, len(o.Relays))
	for i, p := range o.Relays {
		relays[i] = table.Describe(p)
	}
	switch {
	case o.Reach == transport.ReachHost:
		return "nodes on this machine can reach this node, others cannot"
	case o.Reach == transport.ReachLAN:
		return "nodes on the networks of this machine can reach this node, unless a firewall keeps them out"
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
		return "others cannot reach this node: they see it at " + at + ", where " + wall +
			", and no peer relays for it. Open the node's port there for TCP and UDP, or start a node elsewhere that others can reach"
	}
	return "others reach this node through " + strings.Join(relays, " and ") + ": they see it at " + at + ", where " + wall
}
