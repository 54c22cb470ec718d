package node

import "github.com/mosaik-go/mosaik/internal/net/transport"

// DiscoveryAdvice returns what an operator should check if this node does not discover other running nodes by the
// network name.
func (n *Node) DiscoveryAdvice() string {
	const compare = "compare the network's name and secret (MOSAIK_SECRET) on both hosts"
	switch n.Reach {
	case transport.ReachHost:
		return "this node does not look for nodes on other hosts or of other users: set MOSAIK_REACH=lan and the same MOSAIK_SECRET for all of them, and MOSAIK_PEERS to the address of one node"
	case transport.ReachLAN:
		if n.WithoutMDNS {
			return "Multicast DNS is turned off, so each node needs the address of another node (MOSAIK_PEERS=host:4001); also " + compare
		}
		return compare + ", and open UDP port 5353; " +
			"if the network does not carry multicast, as in most clouds and VPNs, set the address of one node: MOSAIK_PEERS=host:4001"
	default:
		return compare + ", and allow outgoing UDP to any address; or set the address of one node: MOSAIK_PEERS=host:4001"
	}
}
