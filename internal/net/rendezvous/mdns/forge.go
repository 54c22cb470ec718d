package mdns

import (
	"net/netip"

	"github.com/mosaik-go/mosaik/id"
)

// The functions in this file let end-to-end tests simulate a hostile neighbor. Nodes do not call them.

// ForgeAnnouncement returns a packet that claims that a peer of the network is at the given address.
func ForgeAnnouncement(network id.ID, peer id.PeerID, at netip.Addr, port uint16) ([]byte, error) {
	n := &nodeInfo{peer: peer, tcp: port, quic: port, ips: []netip.Addr{at}}
	return n.encodeResponse(tagOf(network, ""), announced, recordTTL)
}

// Query returns a packet that queries for the nodes of a network without a secret.
func Query(network id.ID) ([]byte, error) { return encodeQuery([]string{tagOf(network, "")}) }
