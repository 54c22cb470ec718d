// Package agent is the side of discovery that belongs to the node and its services: how it is started and ended, and
// what it announces for them. Package discovery implements it and shows programs the other side, which they cannot
// break.
package agent

import (
	"context"
	"crypto/ed25519"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// Env is what discovery runs on.
type Env struct {
	Host        transport.Host        // ended by its owner, after discovery
	Key         ed25519.PrivateKey    // of the host's identity
	Network     id.ID                 // as the host's
	NetworkName string                // the network's name, for metrics; empty if unknown
	Name        string                // of the first entry
	Names       *names.Table          // is told what peers call themselves; nil: made by Start
	Bootstrap   []id.PeerAddr         // peers to contact first
	Peers       []string              // addresses to contact first, of any peer: host:port, DNS names or multiaddrs
	Tags        []string              // of the first entry
	Registry    bool                  // use the same-host registry
	Sources     []Source              // other ways to find peers
	Unlisted    bool                  // learn of others, and tell them nothing: no catalog and no registry lists this node
	Transient   bool                  // it is no matter that other machines cannot connect to this node
	Book        AddressBook           // where the addresses of peers are kept; nil: nowhere, until UseAddressBook
	Clock       func() time.Time      // the wall clock; nil: time.Now
	Elapsed     func() time.Duration  // a clock that runs on while the system is suspended; nil: package steady
	Logger      *slog.Logger          // nil: log nowhere
	Metrics     prometheus.Registerer // nil: metrics are kept but not exported
}

// Agent announces what runs on a node, and ends discovery with it. It is safe for concurrent use.
type Agent interface {
	// AddGroup announces that this node is a member of the group, and the group's readable name.
	AddGroup(group id.ID, name string) error
	RemoveGroups(groups ...id.ID) error

	// AddStream announces that this node produces the stream, and the stream's readable name.
	AddStream(stream id.ID, name string) error
	RemoveStreams(streams ...id.ID) error

	// AddFunction announces that this node serves the function, and the function's readable name.
	AddFunction(function id.ID, name string) error
	RemoveFunctions(functions ...id.ID) error

	// SetExpectedMembers names the members of a group that are expected back whenever they are away, even if they said
	// goodbye. While such a peer is not in the catalog its last known addresses are dialled, at least every 40 s and
	// without end. Each call replaces the earlier list of the group. Package groups calls it with the voters that have
	// their log on disk.
	SetExpectedMembers(group id.ID, members []id.PeerID)

	// ExitedLocally reports whether a peer without a connection to this node ran on this host, and its process has ended: it
	// has no address but those of loopback, and the registry of this host does not know it.
	ExitedLocally(p id.PeerAddr) bool

	// OnThisHost reports whether a peer is known to run on this host: the same-host registry lists it, or all its IP
	// addresses other than loopback are also this node's.
	OnThisHost(p id.PeerAddr) bool

	// Discovering names what the first round of discovery still waits for: sources that have not looked for peers yet, and
	// first attempts to reach seed addresses and the peers that were found. It returns an empty string once the catalog has
	// the result of the round, or after 45 seconds.
	FirstRoundPending() string

	// ObserveRTT records a round-trip time that a service has measured. Peers that are not in the catalog are ignored.
	ObserveRTT(p id.PeerID, rtt time.Duration)

	// Measure asks for the round-trip times to peers that were not measured yet. It does not wait: the times show in the
	// catalog, which tells its watchers. A measurement connects to the peer, so only the first 32 count, and peers that
	// cannot be reached are left out for a minute. Call it again for more.
	Measure(peers []id.PeerID)

	// UseAddressBook dials the peers in the book, and writes this node's peers into it from now on: when they change,
	// within a minute, and on Close.
	UseAddressBook(b AddressBook)

	// HasDuplicate reports whether another node uses this node's identity.
	HasDuplicate() bool

	// SecretMismatches returns the peers that were recently rejected because they have a different network secret.
	SecretMismatches() []SecretMismatch

	// IsDNSError reports whether a contact's error is a failed DNS lookup. Services may not import package net.
	IsDNSError(err error) bool

	// MarshalEntry returns the local entry with its signature, in the wire encoding.
	MarshalEntry() []byte

	// ApplyEntry verifies the result of another node's MarshalEntry and applies it as if it had arrived by gossip. The
	// catalog reflects the entry when the call returns. Tests use it to control which node learns of a change, and when.
	// It fails if the data is invalid or discovery is closed.
	ApplyEntry(data []byte) error

	// Close tells the neighbours that this node departs, waits until they have heard it, but no longer than the
	// departure window and ctx, and ends discovery. It is idempotent; every call waits for the one close.
	Close(ctx context.Context) error

	// Kill ends discovery without a goodbye, as if the process had died. The registry keeps what it has.
	Kill()
}

// SecretMismatch describes a peer that has this network's ID but a different network secret.
type SecretMismatch struct {
	Peer id.PeerID
	// Since and Last are the times of the first and the latest rejected handshake.
	Since, Last time.Time
	// Times is the number of rejected handshakes.
	Times int
}

// AddressBook keeps the addresses of a node's peers from one start to the next. Its methods may block. Its dynamic type
// should be a pointer, so that the same book is recognized when it is used again.
type AddressBook interface {
	// LoadPeers returns what was last saved for the network, nothing if nothing was.
	LoadPeers(network id.ID) ([]byte, error)
	// SavePeers replaces it. After a crash either the old content is there or the new one.
	SavePeers(network id.ID, data []byte) error
}
