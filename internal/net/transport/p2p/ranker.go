package p2p

import (
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/mosaik-go/mosaik/id"
)

const (
	quicDelay  = 100 * time.Millisecond // head start of TCP on loopback and private addresses
	relayDelay = 500 * time.Millisecond // head start of direct addresses over relays

	// relayAddrDelay separates the dials to the addresses of one relay. Each of them uses a circuit at that relay.
	relayAddrDelay = 250 * time.Millisecond
)

// rankDials schedules the dials to a peer's addresses. On loopback and private networks TCP goes first, because there
// it has two to four times the throughput of QUIC at half the CPU cost. Public addresses keep libp2p's order, which
// prefers QUIC. Relays come last.
func rankDials(addrs []ma.Multiaddr) []network.AddrDelay {
	var private, public, relays []ma.Multiaddr
	for _, a := range addrs {
		switch {
		case isCircuit(a):
			relays = append(relays, a)
		case manet.IsPublicAddr(a):
			public = append(public, a)
		default:
			private = append(private, a)
		}
	}
	out := make([]network.AddrDelay, 0, len(addrs))
	hasTCP := false
	for _, a := range private {
		if isTCP(a) {
			hasTCP = true
			out = append(out, network.AddrDelay{Addr: a})
		}
	}
	for _, a := range private {
		if isTCP(a) {
			continue
		}
		d := network.AddrDelay{Addr: a}
		if hasTCP {
			d.Delay = quicDelay
		}
		out = append(out, d)
	}
	for _, d := range swarm.DefaultDialRanker(public) {
		if len(private) > 0 {
			d.Delay += 2 * quicDelay
		}
		out = append(out, d)
	}
	delays := make(map[id.PeerID]time.Duration)
	for _, a := range relays {
		relayID, _, _ := splitCircuitAddr(a) // The dial reports an invalid address.
		d := network.AddrDelay{Addr: a, Delay: delays[relayID]}
		delays[relayID] += relayAddrDelay
		if len(private)+len(public) > 0 {
			d.Delay += relayDelay
		}
		out = append(out, d)
	}
	return out
}

func isTCP(a ma.Multiaddr) bool {
	_, err := a.ValueForProtocol(ma.P_TCP)
	return err == nil
}
