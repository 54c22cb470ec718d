package transport

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// RelayFullError reports that a relay has rejected a connection to a peer because of its limits.
type RelayFullError struct {
	Relay string // the relay's name and ID
}

func (e *RelayFullError) Error() string {
	return "relay " + e.Relay + " is overloaded: it has reached a connection limit"
}

// Unwrap returns a *[link.CloseError] with [link.CodeOverloaded].
func (e *RelayFullError) Unwrap() error {
	return &link.CloseError{Code: link.CodeOverloaded, Remote: true, Detail: "relay " + e.Relay + " has reached a connection limit"}
}

// Reachability describes whether and how peers can reach a host.
type Reachability struct {
	Reach Reach // the host's reach; the other fields are set only for [ReachInternet]

	// Known reports whether peers have tried to dial the host. Open reports whether they succeeded at every address at
	// which they observe it.
	Known, Open bool
	// Observed lists the IP addresses at which peers observe the host, public addresses first. If Open is set, it lists
	// the addresses and ports at which peers could dial the host.
	Observed []string
	// Private reports whether all observed addresses are private, and therefore unusable from other networks.
	Private bool
	// Translated reports whether an observed address belongs to a NAT instead of this host.
	Translated bool
	// BlockedAfterMapping reports whether a dial-back failed at an address whose ports the router forwards to the host.
	BlockedAfterMapping bool
	// SymmetricNAT reports whether the host's NAT appears to choose another UDP port for each destination. OnlyTCP reports
	// whether all peers outside the host's network observe it over TCP. Either prevents hole punching.
	SymmetricNAT, OnlyTCP bool

	// FullRelay is the latest relay that had no free reservation for the host, or zero.
	FullRelay id.PeerID
	// NearRelayLimits describes each limit that the host's own relay has almost reached, such as "250 of 256 reservations".
	NearRelayLimits []string

	Relays  []id.PeerID // relays through which peers reach the host, sorted by id
	Relayed int         // number of peers for which this host is a relay
}
