// Package p2p implements [transport.Host] on real sockets: TCP with TLS 1.3, and QUIC, through libp2p's swarm. It is
// the only package that imports libp2p.
//
// The package manages connections and streams. Each connection starts with a hello on its control stream, which checks
// the network, protocol versions, incarnation and network secret. Heartbeats follow on the same stream. Relayed
// connections are a third transport of the swarm. Package nat decides when to use relays, hole punching and port
// mapping.
package p2p

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
)

// host implements [transport.Host].
type host struct {
	cfg              transport.Config
	tuning           tuning
	pingInterval     time.Duration // heartbeat interval
	heartbeatTimeout time.Duration // a connection that receives nothing for this long is closed
	self             id.PeerID
	life             *transport.IncarnationCounter // this node's incarnation
	credentials      credentials
	log              *slog.Logger
	logLimiter       *rate.Limiter // limits the log lines that unauthenticated peers can cause
	acceptLimiter    acceptLimiter
	advertised       []ma.Multiaddr // parsed from the configuration
	stack            *stack
	circuits         *circuitTransport   // nil if the host does not use relays
	nat              *nat.Manager        // nil unless the reach is Internet
	dialBacks        *nat.DialBackServer // nil if the host does not use relays
	metrics          *metrics

	addrsChanged chan struct{}
	refresh      chan struct{}   // has capacity one; see refreshAddrs
	ctx          context.Context // canceled when the host closes
	cancel       context.CancelFunc
	wg           sync.WaitGroup // counts all goroutines; add to it under mu or from a counted goroutine
	done         chan struct{}  // closed when Close or Kill has completed

	mu               sync.Mutex                        // guards the following fields
	closing          bool                              // the host rejects new connections and streams
	finished         bool                              // no more goroutines may start
	handlers         map[string]func(transport.Stream) // keyed by protocol
	conns            map[peer.ID][]*conn               // all connections of the swarm, including those without a hello
	peers            map[id.PeerID]*peerState
	bans             map[id.PeerID]time.Time // expiry time of each ban
	dials            uint64                  // number of outbound connections; see conn.dialSeq
	events           transport.Dispatcher
	loggedRejections map[rejectionKey]time.Time // when each rejection was last logged
	confirmedIPs     map[netip.Addr]bool        // local addresses at which peers have reached this host
}

// rejectionKey identifies a rejection for log deduplication.
type rejectionKey struct {
	peer id.PeerID
	code link.Code
}

// Limits for logging rejections.
const (
	maxLoggedRejections  = 256
	rejectionLogInterval = 10 * time.Minute // minimum time between lines for the same rejectionKey
)

// New opens a host and returns once it is listening. The caller must close the host.
func New(cfg transport.Config) (transport.Host, error) { return open(cfg, defaultTuning) }

func open(cfg transport.Config, t tuning) (*host, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Versions = cmp.Or(cfg.Versions, transport.SupportedVersions)
	every, dead, err := cfg.HeartbeatTimings()
	if err != nil {
		return nil, fmt.Errorf("p2p: %w", err)
	}
	h := &host{
		cfg:              cfg,
		tuning:           t,
		pingInterval:     every,
		heartbeatTimeout: dead,
		self:             id.PeerIDOf(cfg.Key),
		log:              cfg.Logger.With("subsystem", "transport"),
		logLimiter:       rate.NewLimiter(1, 20),
		acceptLimiter:    acceptLimiter{buckets: make(map[netip.Prefix]*addrBucket)},
		addrsChanged:     make(chan struct{}, 1),
		refresh:          make(chan struct{}, 1),
		done:             make(chan struct{}),
		handlers:         map[string]func(transport.Stream){renewProtocol: serveRenewal},
		conns:            make(map[peer.ID][]*conn),
		peers:            make(map[id.PeerID]*peerState),
		bans:             make(map[id.PeerID]time.Time),
		loggedRejections: make(map[rejectionKey]time.Time),
		confirmedIPs:     make(map[netip.Addr]bool),
	}
	h.events.Mu = &h.mu
	if h.advertised, err = advertisedAddrs(cfg.Advertise); err != nil {
		return nil, fmt.Errorf("p2p: %w", err)
	}
	h.life = transport.NewIncarnationCounter(&cfg, h.log)
	if h.metrics, err = newMetrics(cfg.Metrics, metric.Label(cfg.NetworkName, cfg.Network)); err != nil {
		return nil, fmt.Errorf("p2p: %w", err)
	}
	h.credentials = newCredentials(&cfg)
	h.ctx, h.cancel = context.WithCancel(context.Background())
	if h.stack, err = newStack(cfg, (*gater)(h)); err != nil {
		h.cancel()
		return nil, fmt.Errorf("p2p: %w", err)
	}
	h.stack.swarm.SetStreamHandler(h.handleStream)
	h.stack.swarm.Notify(&network.NotifyBundle{ConnectedF: h.connected, DisconnectedF: h.disconnected})
	// A command on a relay's host can then reach the peers behind that relay.
	if cfg.Reach != transport.ReachHost || cfg.Transient {
		if err := h.addCircuitTransport(); err != nil {
			h.cancel()
			return nil, fmt.Errorf("p2p: relays: %w", errors.Join(err, h.stack.close()))
		}
	}
	h.wg.Go(h.maintenanceLoop)
	if cfg.Reach != transport.ReachHost {
		h.wg.Go(h.watchAddresses)
	}
	if h.nat != nil {
		h.wg.Go(h.nat.Run)
		h.wg.Go(func() { h.nat.MonitorRelay(h.tuning.interval) })
	}
	return h, nil
}

func (h *host) ID() id.PeerID                      { return h.self }
func (h *host) Incarnation() transport.Incarnation { return h.life.Incarnation() }

func (h *host) Versions() transport.Versions  { return h.cfg.Versions }
func (h *host) AddrsChanged() <-chan struct{} { return h.addrsChanged }

func (h *host) Handle(protocol string, handler func(transport.Stream)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if handler == nil {
		delete(h.handlers, protocol)
		return
	}
	h.handlers[protocol] = handler
}

// spawn runs fn in a goroutine that Close waits for. If the host has closed, it returns false and does not run fn.
func (h *host) spawn(fn func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.spawnLocked(fn)
}

func (h *host) spawnLocked(fn func()) bool {
	if h.finished {
		return false
	}
	h.wg.Go(fn)
	return true
}

func (h *host) Close() error {
	conns, first := h.startClosing()
	if !first {
		<-h.done
		return nil
	}
	var wait sync.WaitGroup
	for _, c := range conns {
		wait.Go(func() { c.close(link.CodeShutdown) })
	}
	wait.Wait()
	return h.finishClosing()
}

// Kill implements [transport.Host]. It lets libp2p close the connections without a close frame. Over TCP, peers see the
// same as after a crash. Over QUIC, they notice immediately, because the packet that closes the connection cannot be
// suppressed; after a real crash they need the heartbeat timeout.
func (h *host) Kill() {
	if _, first := h.startClosing(); first {
		h.finishClosing()
	}
	<-h.done
}

// startClosing makes the host reject new connections and streams, and returns the existing connections. first is false
// if the host was already closing.
func (h *host) startClosing() (conns []*conn, first bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closing {
		return nil, false
	}
	h.closing = true
	for _, list := range h.conns {
		conns = append(conns, list...)
	}
	return conns, true
}

// finishClosing closes the sockets, which fails all streams, and waits for all goroutines.
func (h *host) finishClosing() error {
	defer close(h.done)
	h.cancel()
	err := h.stack.close()
	h.mu.Lock()
	h.finished = true
	h.events.StopLocked()
	h.mu.Unlock()
	h.wg.Wait()
	if err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("p2p: close: %w", err)
	}
	return nil
}

func (h *host) Disconnect(p id.PeerID, code link.Code) {
	peerID, _ := toLibp2pID(p) // This cannot fail for a key of the right length.
	h.mu.Lock()
	to := slices.Clone(h.conns[peerID])
	h.mu.Unlock()
	h.closeConns(to, code)
}

// exitGrace is how long a connection to an exited process stays open, so that pending data can be read.
const exitGrace = 250 * time.Millisecond

func (h *host) ReportExit(p id.PeerID, incarnation transport.Incarnation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.emitLocked(transport.Event{Kind: transport.PeerExited, Peer: p, Incarnation: incarnation})
	st := h.peers[p]
	if st == nil {
		return
	}
	for _, c := range st.usable {
		// The kernel has already closed a TCP connection, after its pending data.
		if c.incarnation != incarnation || c.activity != nil {
			continue
		}
		h.spawnLocked(func() {
			select {
			case <-time.After(exitGrace):
				c.close(link.CodeProcessEnded)
			case <-c.done:
			case <-h.ctx.Done():
			}
		})
	}
}
