package agent

import (
	"context"
	"net/netip"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// Source is a way to find peers by the network's id alone, such as questions to the LAN. What it finds are hints: the
// peer that answers there must still prove to belong to the network.
type Source interface {
	// Name says in one word what the way is, for logs and the status.
	Name() string
	// Run makes the node known to others and looks for them until ctx ends. It returns after everything that it started has
	// ended, and not before ctx ends: where it cannot work it says why, with Trouble, and tries again.
	Run(ctx context.Context, node Node)
}

// Seeker is the node that a [Source] works for. All methods are safe for concurrent use, and only Identify blocks.
type Node interface {
	// Self returns the node's identity and the addresses at which others can dial it now.
	Self() id.PeerAddr
	// Listeners returns the sockets on which the node accepts connections.
	Listeners() []transport.Listener
	// Silent reports whether the node only looks for others and is not to be made known.
	Unlisted() bool
	// Moved returns a channel of capacity one, of this source alone, that holds a token after the addresses changed.
	AddrsChanged() <-chan struct{}
	// Alone reports whether the node has no neighbour, which is when to look harder.
	Alone() bool
	// Size returns how many peers the node knows.
	NumPeers() int
	// Lost returns how many of these peers have become unreachable without a goodbye.
	NumLost() int
	// Knows reports whether the peer is in the catalog.
	Knows(id.PeerID) bool
	// Found hands over where a peer may be reached. It is tried a few times, if it is not in the catalog.
	Found(id.PeerAddr)
	// Learn adds addresses to those at which a peer in the catalog is dialled. It is for those that its entry cannot have,
	// and only after Identify has found the peer there.
	AddAddrs(id.PeerAddr)
	// Identify asks who answers at a site, see [transport.Host].
	Identify(ctx context.Context, site transport.Site) (id.PeerID, error)
	// ObservePublicIP reports a public IP address of this host. A failed dial to it is not reported in the status, because many
	// routers do not let a host dial its own public address.
	ObservePublicIP(netip.Addr)
	// FirstRoundDone reports that the source has looked for peers once and has passed all that responded to Found, or that
	// it cannot work. Every source must call it, because groups are not bootstrapped before, see [Agent.Discovering].
	FirstRoundDone()
	// Trouble says why the source cannot do all its work now; nil: it can. The error is a sentence for the user that
	// names what is missing.
	SetError(error)
}
