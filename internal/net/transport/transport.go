// Package transport defines the interface between mosaik and the network: authenticated connections between peers, and
// byte streams on those connections. Each stream belongs to a named protocol.
//
// A connection is usable only after the hello. In this handshake both sides present the same network id, a compatible
// version, their incarnation and, on a private network, a proof of the secret. Every connection then carries heartbeats
// and is closed if it stays silent for too long. A stream that a protocol handler receives therefore always comes from
// a live, authenticated peer of the same network.
//
// There are two implementations. Package p2p uses TCP with TLS and QUIC through libp2p. Package simnet runs in memory
// and injects faults for tests.
package transport

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Errors of a [Host]. Failures with a close code are of type *[link.CloseError].
var (
	// ErrClosed reports that the host is closed.
	ErrClosed = errors.New("transport: host closed")
	// ErrNoAddress reports that no address is known for the peer.
	ErrNoAddress = errors.New("transport: no known address")
	// ErrUnreachable reports that no known address of the peer could be dialed.
	ErrUnreachable = errors.New("transport: peer unreachable")
	// ErrSelf reports an attempt to connect to the node's own id.
	ErrSelf = errors.New("transport: peer is this node")
)

// Stream is one stream of one protocol to one peer.
type Stream interface {
	link.Stream
	Peer() id.PeerID
	Protocol() string
	Transport() string        // "tcp", "quic" or "sim"
	Incarnation() Incarnation // the peer's incarnation
	PeerVersions() Versions   // the protocol versions that the peer supports
}

// Reject is a handler that aborts streams with [link.CodeShutdown]. A service installs it when it closes, so that peers
// that have not seen the node's departure yet do not conclude that the protocol is unsupported.
func Reject(s Stream) { s.Abort(link.CodeShutdown) }

// Host is a node's network endpoint. All methods are safe for concurrent use.
type Host interface {
	// ID returns the node's own identity.
	ID() id.PeerID

	// Versions returns the protocol versions that the host supports.
	Versions() Versions

	// Incarnation returns the incarnation that this host presents in its hellos. It increases if a peer remembers a
	// higher incarnation from an earlier run, which is reported as [IncarnationRaised].
	Incarnation() Incarnation

	// ExceedIncarnation reports another incarnation of this host's identity, which has been silent for the given time.
	// If it belongs to an earlier run, the host raises its incarnation above it. The result is false if it belongs to a
	// live duplicate; see [IncarnationCounter.Exceed].
	ExceedIncarnation(known Incarnation, silence time.Duration) bool

	// Addr returns the node's id and the addresses that peers can currently dial.
	Addr() id.PeerAddr

	// Reachability reports whether and how peers can reach the host.
	Reachability() Reachability

	// AddrsChanged returns a channel with capacity one that receives a value when the addresses change.
	AddrsChanged() <-chan struct{}

	// Listeners returns the sockets on which the host accepts connections.
	Listeners() []Listener

	// Handle sets the handler for a protocol, or removes it if handler is nil. The handler runs in a new goroutine for
	// each incoming stream, and Close waits for it. It owns the stream and must close or abort it. Streams for a
	// protocol without a handler are rejected with [link.CodeUnknownProtocol].
	Handle(protocol string, handler func(Stream))

	// Learn adds addresses of a peer to the address book, which keeps the latest 16 per peer. It does not dial.
	Learn(addr id.PeerAddr)

	// Resolve resolves a multiaddr, or an address that [SplitAddress] accepts, to at most 16 sites. DNS names and
	// service names (see [IsService]) are looked up on every call and may resolve to several hosts.
	Resolve(ctx context.Context, address string) ([]Site, error)

	// Identify returns the id of the node that listens at a site, which may be this host. The id is unverified until
	// Connect succeeds. Identify establishes no connection, but a Connect that follows immediately may continue its
	// handshake. It has the timeout of one connection attempt.
	Identify(ctx context.Context, site Site) (id.PeerID, error)

	// Connect ensures that there is a usable connection to the peer. If there is none, it dials the given and the known
	// addresses and completes the hello. The error wraps an [OtherPeerError] if a different peer responds.
	Connect(ctx context.Context, addr id.PeerAddr) error

	// Open opens a stream to the peer, and connects first if necessary. If the connection turns out to be dead, Open
	// retries once on a new connection. If ctx has no deadline, Open times out after 10 s.
	//
	// The remote handler may not start until the first Write or CloseWrite, and never sees a stream that is closed
	// before that. If too many streams are open, Open waits for one to close or fails with [link.CodeOverloaded]. A
	// rejection by the peer may also be reported by the first Read.
	Open(ctx context.Context, peer id.PeerID, protocol string) (Stream, error)

	// Connected reports whether there is a usable connection to the peer.
	Connected(peer id.PeerID) bool
	// Peers returns the peers that have a usable connection.
	Peers() []id.PeerID

	// Connections returns the active connection of each peer, in the order of Peers.
	Connections() []Connection

	// RTT returns the latest round-trip time measured on a live connection to the peer.
	RTT(peer id.PeerID) (time.Duration, bool)

	// Disconnect closes all connections to the peer with the code. They are closed locally when it returns; it does not
	// wait for the peer.
	Disconnect(peer id.PeerID, code link.Code)

	// ReportExit informs the host that the process of the peer's incarnation has exited. The host emits [PeerExited]
	// and soon closes the connections of that incarnation with [link.CodeProcessEnded]. It leaves TCP connections to
	// the operating system, which closes them.
	ReportExit(peer id.PeerID, life Incarnation)

	// Supersede records an incarnation of the peer that has been silent for the given time. Until Forget is called, the
	// host closes connections and rejects hellos of lower incarnations with [link.CodeSupplanted]. If silence is
	// [SilentForever], the incarnation has exited, and a lower incarnation that is still running is asked to exceed it.
	Supersede(peer id.PeerID, newest Incarnation, silence time.Duration)

	// Forget lets the peer reconnect with any incarnation. It has no effect while the peer is connected.
	Forget(peer id.PeerID)

	// Ban disconnects the peer and rejects it with [link.CodeBanned] for the duration.
	Ban(peer id.PeerID, d time.Duration)

	// Protect keeps idle connections to the peer open while the tag is set, and Unprotect removes the tag. A host with
	// many connections closes the longest idle unprotected connections with [link.CodeUnneeded]. It closes idle
	// relayed connections regardless of their number.
	Protect(peer id.PeerID, tag string)
	Unprotect(peer id.PeerID, tag string)

	// Watch calls fn for each future event, sequentially and in order, until cancel is called. fn must not block and
	// must not call cancel.
	Watch(fn func(Event)) (cancel func())

	// Close announces the shutdown on all connections and gives peers up to 600 ms and a round trip to read data in
	// flight. It then closes the connections, which fails the streams of all handlers, and waits for the handlers. It is
	// idempotent, and every call returns after the host has shut down.
	Close() error

	// Kill closes all sockets without notifying peers, as if the process had crashed. It is meant for tests.
	Kill()
}

// Connection is a usable connection.
type Connection struct {
	Peer      id.PeerID
	Transport string // "tcp", "quic" or "sim"
	Dialled   bool   // this host dialed the connection
	Since     time.Time
	Relay     id.PeerID // the relay that carries the connection; zero if it is direct
}

// Event reports a change in the connections of a host.
type Event struct {
	Kind        EventKind
	Peer        id.PeerID
	Incarnation Incarnation // the peer's incarnation, for Connected, Disconnected and PeerExited
	Code        link.Code   // the reason, for Disconnected and Rejected
	Detail      string      // additional information for Rejected; may be empty
}

// EventKind is the type of an [Event].
type EventKind uint8

const (
	// Connected reports the first usable connection to the peer.
	Connected EventKind = iota + 1
	// Disconnected reports that the last usable connection to the peer has closed.
	Disconnected
	// Rejected reports that either side rejected the other during the hello.
	Rejected
	// DuplicateIdentity reports that another live node uses this node's private key.
	DuplicateIdentity
	// IncarnationRaised reports that this host has raised its incarnation.
	IncarnationRaised
	// PeerExited reports that the process of the peer's incarnation has exited; see [Host].ReportExit. It precedes any
	// resulting Disconnected event.
	PeerExited
)
