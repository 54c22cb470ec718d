// Package nat makes a host reachable from behind a NAT or a firewall.
//
// A [Manager] asks peers which address they observe for the host and whether they can dial it there. Peers respond with a
// [DialBackServer]. If the dial-backs fail, the manager requests a port mapping (package portmap) and holds reservations
// at relays (package relay). If they succeed, it runs a relay for other peers. A [HolePuncher] tries to replace a relayed
// connection with a direct connection.
//
// The package does not dial peers itself. The transport provides connections through [Host] and [Conn], and addresses
// cross that interface as multiaddr strings.
//
// # Dials and retries
//
// A dial gives the direct addresses of a peer a head start of 0.5 s over its relays. Up to 32 dials to one peer run
// concurrently, so addresses that do not respond delay neither the other addresses nor the relays. The heartbeats of an
// idle relayed connection carry its acknowledgments, and replace most heartbeats between its ends and the relay.
//
// No event reports that a blocked path works again, so a node retries after these delays:
//
//   - up to 6 s for its last three relays, if it has lost all relays;
//   - up to 5 s for the seed addresses that have responded before, if it has lost all neighbors;
//   - 35 s for a relayed peer whose direct path broke, for a day if a service uses the peer and otherwise for 10 minutes;
//   - about 10 minutes for any other relayed peer, after four attempts in the first minute.
package nat

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
)

// Host is the transport that a [Manager] makes reachable. It must be safe for concurrent use. The manager may hold its
// mutex during a call, so these methods must not call back into the manager.
type Host interface {
	// Go runs fn in a goroutine that the host waits for when it closes. If the host is closed, Go returns false and does
	// not run fn.
	Go(fn func()) bool

	// DirectConns returns one direct connection for each peer that has any, ordered by the [Scope] of the remote address
	// and then by round-trip time.
	DirectConns() []Conn
	// DirectConn returns an existing direct connection to the peer, or nil.
	DirectConn(peer id.PeerID) Conn
	// DialDirect returns a direct connection to the peer, and dials the peer if necessary.
	DialDirect(ctx context.Context, peer id.PeerID) (Conn, error)
	// RelayCandidates returns up to limit unconnected peers that have a public address. If onlyIPv4 is set, it must be an
	// IPv4 address.
	RelayCandidates(limit int, onlyIPv4 bool) []id.PeerID

	// Listeners returns the sockets that the host listens on.
	Listeners() []transport.Listener
	// ListenIPs returns the IP addresses of these sockets, with wildcards expanded to the addresses of all interfaces.
	ListenIPs() []netip.Addr
	// PublicIPv4Addrs returns the multiaddrs with a public IPv4 address that the host advertises or listens on.
	PublicIPv4Addrs() []string
	// IsLocalIP reports whether ip belongs to a local network interface.
	IsLocalIP(ip netip.Addr) bool
	// CircuitAddr returns the multiaddr at which peers reach the host through a relay. It fails if relayAddr is not
	// dialable.
	CircuitAddr(relay id.PeerID, relayAddr string) (string, error)
	// RefreshAddrs notifies the host that the result of [Manager.Addrs] may have changed. It must not block.
	RefreshAddrs()
	// RetryHolePunches ends the backoff of the hole punches on all relayed connections. It must not block.
	RetryHolePunches()
}

// Conn is an authenticated connection to a peer.
type Conn interface {
	// Peer returns the remote peer.
	Peer() id.PeerID
	// Open opens a stream on this connection.
	Open(ctx context.Context, protocol string) (transport.Stream, error)
	// Done returns a channel that is closed when the connection closes.
	Done() <-chan struct{}
}

// Config configures a [Manager].
type Config struct {
	// Logger receives the manager's log. It must not be nil.
	Logger *slog.Logger
	// Metrics are updated by the manager. All of them must be set.
	Metrics Metrics
	// Transient marks a short-lived host, such as a command. It requests neither port mappings nor reservations.
	Transient bool
	// AdvertisedPorts are the ports of the host's configured external addresses, which dial-backs also test. If there are
	// any, the manager requests a port mapping only after a dial-back has failed.
	AdvertisedPorts []Port
	// WithoutRelaying stops the host from relaying connections for other peers.
	WithoutRelaying bool
	// WithoutPortMapping stops the manager from requesting port mappings.
	WithoutPortMapping bool
}

// Metrics are the metrics of a [Manager].
type Metrics struct {
	// Relays counts the relays at which the host holds a reservation.
	Relays prometheus.Gauge
	// RelayedPeers counts the peers that hold a reservation at the host.
	RelayedPeers prometheus.Gauge
	// Circuits counts the circuits through the host.
	Circuits prometheus.Gauge
	// RelayedBytes counts the bytes that the host has forwarded for other peers.
	RelayedBytes prometheus.Counter
	// NearLimit is 1 for each limit that the host's relay has almost reached. Its label is the name of the limit.
	NearLimit *prometheus.GaugeVec
}

// reconcileInterval is the interval of [Manager.Run] while the host has all reservations that it needs.
const reconcileInterval = 10 * time.Second

// Manager detects whether a host is reachable, and maintains its port mapping, its relay reservations and its relay
// server. It is safe for concurrent use.
//
// Only hosts with [transport.ReachInternet] have a manager. For the others, Wake, Reset, PeerReachable, Requery, Addrs and
// HolePunchAddrs accept a nil receiver and do nothing.
type Manager struct {
	ctx    context.Context // canceled when the host closes
	host   Host
	cfg    Config
	wake   chan struct{} // has capacity one; triggers an iteration of Run
	server *relay.Server

	mu           sync.Mutex                 // guards the following fields
	observed     observations               // the latest report of each peer
	queries      map[id.PeerID]*query       // dial-back requests in flight
	addrChanges  *rate.Limiter              // limits the reactions to new observed addresses
	backoffs     backoffTable               // failed dials and requests
	reservations map[id.PeerID]*reservation // keyed by relay
	searching    bool                       // set while findRelays runs
	recentRelays []id.PeerID                // the relays of the latest reservations, oldest first
	redialing    map[id.PeerID]bool         // recent relays with a dial in flight
	dialing      bool                       // set while dialCandidates runs
	mapping      portMapping
	load         relayLoad
}

// NewManager returns a manager for the host. The manager is idle until [Manager.Run] is called, and stops when ctx is
// canceled.
func NewManager(ctx context.Context, h Host, cfg Config) *Manager {
	m := &Manager{
		ctx:          ctx,
		host:         h,
		cfg:          cfg,
		wake:         make(chan struct{}, 1),
		observed:     make(observations),
		queries:      make(map[id.PeerID]*query),
		addrChanges:  rate.NewLimiter(rate.Every(addrChangeInterval), addrChangeBurst),
		backoffs:     make(backoffTable),
		redialing:    make(map[id.PeerID]bool),
		reservations: make(map[id.PeerID]*reservation),
	}
	m.server = relay.NewServer(relayHost{m}, relay.DefaultLimits)
	return m
}

// Run maintains the host's reachability until the manager's context is canceled.
func (m *Manager) Run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-m.wake:
		case <-timer.C:
		case <-m.ctx.Done():
			return
		}
		m.reconcileMapping()
		m.queryPeers()
		m.revokeStaleReservations()
		if m.reconcileReservations() {
			timer.Reset(reconcileInterval)
		} else {
			timer.Reset(peerBackoff.Initial)
		}
	}
}

// Wake triggers an iteration of [Manager.Run], for example after a peer has connected. It takes no lock and does not block.
func (m *Manager) Wake() {
	if m == nil {
		return
	}
	chans.Signal(m.wake)
}

// Reset discards all observations and the port mapping. The host calls it when its interface addresses change, because it
// may then be behind another router.
func (m *Manager) Reset() {
	if m == nil {
		return
	}
	m.mu.Lock()
	clear(m.observed)
	clear(m.backoffs)
	m.mapping.stop()
	m.mu.Unlock()
	m.Wake()
}

// ExternalAddr is an address of the host on the public side of its NAT.
type ExternalAddr struct {
	// Multiaddr is a TCP or QUIC address.
	Multiaddr string
	// Confirmed is set if peers have dialed the address. Otherwise only the router has reported it.
	Confirmed bool
}

// Addrs returns the addresses that the host should publish in addition to its listen addresses: its external addresses,
// and its circuit addresses in sorted order.
func (m *Manager) Addrs() (external []ExternalAddr, relayed []string) {
	if m == nil {
		return nil, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.observed.addrs() {
		if a.local || !a.reachable() {
			continue
		}
		for _, p := range a.ports {
			external = append(external, ExternalAddr{Multiaddr: p.Multiaddr(a.ip), Confirmed: true})
		}
	}
	external = append(external, m.mapping.unconfirmedAddrs(m.observed)...)
	for _, r := range m.reservations {
		relayed = append(relayed, r.addrs...)
	}
	slices.Sort(relayed)
	return external, relayed
}

// Status reports how peers can reach the host. It sets all fields except Reach.
func (m *Manager) Status() (out transport.Reachability) {
	m.mu.Lock()
	defer m.mu.Unlock()
	addrs := m.observed.addrs()
	out.SymmetricNAT, out.OnlyTCP = m.observed.punchObstacles(m.listenPorts())
	out.Known, out.Open = reachability(addrs)
	out.Private = len(addrs) > 0 && ScopeOf(addrs[0].ip) != ScopePublic // Public addresses sort first.
	for _, a := range addrs {
		if a.ip.IsLoopback() && len(out.Observed) > 0 && !addrs[0].ip.IsLoopback() {
			break // Loopback addresses sort last, and mean nothing to other hosts.
		}
		out.Translated = out.Translated || !a.local
		if !out.Open {
			out.Observed = append(out.Observed, a.ip.String())
			continue
		}
		for _, p := range a.ports {
			if endpoint := netip.AddrPortFrom(a.ip, p.Number).String(); !slices.Contains(out.Observed, endpoint) {
				out.Observed = append(out.Observed, endpoint)
			}
		}
	}
	out.BlockedAfterMapping = m.mapping.blocked(m.observed)
	out.Relays = slices.SortedFunc(maps.Keys(m.reservations), id.PeerID.Compare)
	out.FullRelay, out.NearRelayLimits = m.load.fullRelay, m.load.nearLimits
	out.Relayed, _ = m.server.Load()
	return out
}
