package node

import "github.com/mosaik-go/mosaik/internal/transport"

// Apart says what to check when this node and others that run do not find each other by the network's name.
func (n *Node) Apart() string {
	const compare = "compare the network's name and secret (MOSAIK_SECRET) on both machines"
	switch n.Reach {
	case transport.ReachHost:
		return "nodes of other machines or users are not looked for: set MOSAIK_REACH=lan for all of them, and MOSAIK_PEERS to the address of one"
	case transport.ReachLAN:
		if n.WithoutMDNS {
			return "Multicast DNS is turned off, so each node needs the address of another one (MOSAIK_PEERS=host:4001); also " + compare
		}
		return compare + ", and open UDP port 5353; " +
			"where the network carries no multicast, as in most clouds and VPNs, name the address of one node: MOSAIK_PEERS=host:4001"
	default:
		return compare + ", and let UDP out to any address; or name the address of one node: MOSAIK_PEERS=host:4001"
	}
}
