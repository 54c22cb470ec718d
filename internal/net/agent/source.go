package agent

import (
	"context"
	"net/netip"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Source is a mechanism that finds peers by network ID alone, such as mDNS or the DHT. Its results are only hints: each
// peer must still prove in the handshake that it belongs to the network.
type Source interface {
	// Name returns a one-word name for logs and the status.
	Name() string
	// Run advertises the node and searches for peers until ctx is done. It returns after all of its goroutines have
	// exited. It must not return early: on failure it calls [Node.SetError] and retries.
	Run(ctx context.Context, node Node)
}

// Node is the local node as a [Source] sees it. All methods are safe for concurrent use, and only Identify blocks.
type Node interface {
	// Self returns the node's identity and its current dialable addresses.
	Self() id.PeerAddr
	// Listeners returns the sockets on which the node accepts connections.
	Listeners() []transport.Listener
	// Unlisted reports whether the source must only search, without advertising the node.
	Unlisted() bool
	// AddrsChanged returns a channel that is signaled when the node's addresses change. Each source has a separate
	// channel, and signals are coalesced.
	AddrsChanged() <-chan struct{}
	// Alone reports whether the node has no neighbors. A source should then search more often.
	Alone() bool
	// NumPeers returns the number of peers that the node knows.
	NumPeers() int
	// NumLost returns how many of those peers became unreachable without announcing their departure.
	NumLost() int
	// Knows reports whether the peer is in the catalog.
	Knows(id.PeerID) bool
	// Found reports a possible address of a peer. Unless the peer is in the catalog, the node dials it a limited number
	// of times.
	Found(id.PeerAddr)
	// AddAddrs adds dial addresses for a peer in the catalog. It is meant for addresses that the peer's entry cannot
	// contain. Call it only after Identify has found the peer at these addresses.
	AddAddrs(id.PeerAddr)
	// Identify returns the identity of the node that listens at a site. See [transport.Host].
	Identify(ctx context.Context, site transport.Site) (id.PeerID, error)
	// ObservePublicIP reports a public IP address of this host. A failed dial to it is not reported in the status,
	// because many routers do not let a host dial its own public address.
	ObservePublicIP(netip.Addr)
	// FirstRoundDone reports that the source has searched once and has passed all peers that responded to Found, or
	// that it cannot work. Every source must call it, because no group is bootstrapped until then. See
	// [Agent.FirstRoundPending].
	FirstRoundDone()
	// SetError reports why the source is not fully working. Nil clears the error. The error is shown to users and
	// should name what is missing.
	SetError(error)
}
