package mdns

import (
	"net/netip"

	"github.com/mosaik-go/mosaik/id"
)

// The functions in this file let the end-to-end tests play a hostile neighbor. Nodes do not call them.

// FalseNotice returns a packet that claims that a peer of the network is at an address.
func FalseNotice(network id.ID, peer id.PeerID, at netip.Addr, port uint16) ([]byte, error) {
	n := &notice{peer: peer, tcp: port, quic: port, ips: []netip.Addr{at}}
	return n.answer(tagOf(network, ""), announced, recordLife)
}

// Question returns a packet that asks for the nodes of a network.
func Question(network id.ID) ([]byte, error) { return question([]string{tagOf(network, "")}) }
