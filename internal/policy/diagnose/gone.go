package diagnose

import (
	"cmp"
	"slices"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/status"
)

// GoneMembers returns a node for each member that its groups wait for, but that is not among the nodes. A group keeps a voter on
// disk for much longer than the catalog keeps its node. The result is sorted by name, and has the code [status.CodeMemberGone].
func GoneMembers(nodes []status.Peer, groups []status.Group) (gone []status.Peer) {
	listed := make(map[id.PeerID]bool, len(nodes))
	for _, n := range nodes {
		listed[n.ID] = true
	}
	byID := make(map[id.PeerID]status.Peer)
	for _, g := range groups {
		for _, m := range g.Members {
			if g.Replaced || listed[m.ID] || m.Answered || m.Reachable {
				continue
			}
			n := byID[m.ID]
			n.ID, n.Name = m.ID, cmp.Or(n.Name, m.Name)
			if m.Seen.After(n.Seen) {
				n.Seen = m.Seen
			}
			byID[m.ID] = n
		}
	}
	for _, n := range byID {
		n.Addrs, n.Tags = []string{}, []string{}
		n.Problem, n.ProblemCode = "it is not in the network", status.CodeMemberGone
		if !n.Seen.IsZero() {
			n.Problem += ", and was last seen at " + humanize.Timestamp(n.Seen)
		}
		gone = append(gone, n)
	}
	slices.SortFunc(gone, CompareNodes)
	return gone
}

// CompareNodes orders nodes by name and then by id, as [status.Merge] does.
func CompareNodes(a, b status.Peer) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID))
}
