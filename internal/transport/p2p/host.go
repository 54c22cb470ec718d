// Package p2p is the transport over real sockets: TCP with TLS 1.3, and QUIC, through libp2p's swarm. It is the only
// package that imports libp2p.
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
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/metric"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/transport/nat"
)

// host implements [transport.Host].
type host struct {
	cfg        transport.Config
	tuning     tuning
	pingEvery  time.Duration
	deadAfter  time.Duration // without a sign of life
	self       id.PeerID
	life       *transport.Life
	secrets    *secrets
	log        *slog.Logger
	loud       *rate.Limiter // of what strangers can make this host log
	knocks     knocks
	advertised []ma.Multiaddr
	stack      *stack
	circuits   *circuits    // nil: relays are not used
	nat        *nat.Manager // x
	dialBacks  *nat.DialBackServer
	meter      *meter

	addrsChanged chan struct{}
	look         chan struct{}   // capacity one: the addresses may have changed
	ctx          context.Context // ends with the host
	cancel       context.CancelFunc
	wg           sync.WaitGroup // of all goroutines; added to under mu, or from a goroutine that it counts
	done         chan struct{}  // closed when Close or Kill is over

	mu       sync.Mutex // guards all following fields
	closing  bool       // nothing new is served
	finished bool       // no goroutine may start any more
	handlers map[string]func(transport.Stream)
	conns    map[peer.ID][]*conn // those that the library has, with or without hello
	peers    map[id.PeerID]*peerState
	bans     map[id.PeerID]time.Time // until
	dials    uint64                  // connections that this side dialled, for their order
	events   events
	told     map[loggedRefusal]time.Time // when a refusal was last logged
	met      map[netip.Addr]bool         // own addresses at which others have reached this host
}

// loggedRefusal is what a refusal is known by in the log.
type loggedRefusal struct {
	peer id.PeerID
	code link.Code
}

// Limits of what is logged of refusals.
const (
	toldMax   = 256
	tellAgain = 10 * time.Minute // of one peer for one cause
)

// New opens a host. It returns once it listens.
func New(cfg transport.Config) (transport.Host, error) { return open(cfg, defaultTuning) }

func open(cfg transport.Config, t tuning) (*host, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Speaks = cmp.Or(cfg.Speaks, transport.Spoken)
	every, dead, err := cfg.Beats()
	if err != nil {
		return nil, fmt.Errorf("p2p: %w", err)
	}
	h := &host{
		cfg:          cfg,
		tuning:       t,
		pingEvery:    every,
		deadAfter:    dead,
		self:         id.PeerIDOf(cfg.Key),
		log:          cfg.Logger.With("subsystem", "transport"),
		loud:         rate.NewLimiter(1, 20),
		knocks:       knocks{from: make(map[netip.Prefix]*knocker)},
		addrsChanged: make(chan struct{}, 1),
		look:         make(chan struct{}, 1),
		done:         make(chan struct{}),
		handlers:     make(map[string]func(transport.Stream)),
		conns:        make(map[peer.ID][]*conn),
		peers:        make(map[id.PeerID]*peerState),
		bans:         make(map[id.PeerID]time.Time),
		told:         make(map[loggedRefusal]time.Time),
		met:          make(map[netip.Addr]bool),
	}
	if h.advertised, err = advertisedAddrs(cfg.Advertise); err != nil {
		return nil, fmt.Errorf("p2p: %w", err)
	}
	h.life = transport.NewLife(&cfg, h.log)
	if h.meter, err = newMeter(cfg.Metrics, metric.Label(cfg.Called, cfg.Network)); err != nil {
		return nil, fmt.Errorf("p2p: %w", err)
	}
	h.secrets = newSecrets(&cfg)
	h.ctx, h.cancel = context.WithCancel(context.Background())
	if h.stack, err = newStack(cfg, (*gater)(h)); err != nil {
		h.cancel()
		return nil, fmt.Errorf("p2p: %w", err)
	}
	h.stack.swarm.SetStreamHandler(h.incoming)
	h.stack.swarm.Notify(&network.NotifyBundle{ConnectedF: h.connected, DisconnectedF: h.disconnected})
	if cfg.Reach != transport.ReachHost || cfg.Passing { // commands on the host of a relay see who is behind it
		if err := h.addCircuits(); err != nil {
			h.cancel()
			return nil, fmt.Errorf("p2p: relays: %w", errors.Join(err, h.stack.close()))
		}
	}
	h.wg.Go(h.tend)
	if cfg.Reach != transport.ReachHost {
		h.wg.Go(h.watchAddresses)
	}
	if h.nat != nil {
		h.wg.Go(h.nat.Run)
	}
	return h, nil
}

func (h *host) ID() id.PeerID                      { return h.self }
func (h *host) Incarnation() transport.Incarnation { return h.life.Incarnation() }
func (h *host) AddrsChanged() <-chan struct{}      { return h.addrsChanged }

func (h *host) Handle(protocol string, handler func(transport.Stream)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if handler == nil {
		delete(h.handlers, protocol)
		return
	}
	h.handlers[protocol] = handler
}

// start runs fn in a goroutine that Close waits for. It reports false, and does nothing, when the host is gone.
func (h *host) start(fn func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.startLocked(fn)
}

func (h *host) startLocked(fn func()) bool {
	if h.finished {
		return false
	}
	h.wg.Go(fn)
	return true
}

func (h *host) Close() error {
	conns, first := h.stop()
	if !first {
		<-h.done
		return nil
	}
	var wait sync.WaitGroup
	for _, c := range conns {
		wait.Go(func() { c.close(link.CodeShutdown) })
	}
	wait.Wait()
	return h.finish()
}

// Kill leaves it to the library to close the connections, without a code. Over TCP peers see what they see when a
// process dies. Over QUIC they learn at once, since the packet that closes the connection cannot be held back; of a
// real death they learn by the missing heartbeat.
func (h *host) Kill() {
	if _, first := h.stop(); first {
		h.finish()
	}
	<-h.done
}

// stop refuses everything new and returns the connections there are. first is false if the host was stopped before.
func (h *host) stop() (conns []*conn, first bool) {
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

// finish closes the sockets, which fails all streams, and waits for everything.
func (h *host) finish() error {
	defer close(h.done)
	h.cancel()
	err := h.stack.close()
	h.mu.Lock()
	h.finished = true
	h.events.stop()
	h.mu.Unlock()
	h.wg.Wait()
	if err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("p2p: close: %w", err)
	}
	return nil
}

func (h *host) Disconnect(p id.PeerID, code link.Code) {
	who, _ := peerOf(p) // a key of the right length is one
	h.mu.Lock()
	to := slices.Clone(h.conns[who])
	h.mu.Unlock()
	h.drop(to, code)
}

// endedGrace is how long a connection to a process that has ended is kept, so that what had arrived is read.
const endedGrace = 250 * time.Millisecond

func (h *host) Ended(p id.PeerID, life transport.Incarnation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.emitLocked(transport.Event{Kind: transport.PeerEnded, Peer: p, Incarnation: life})
	st := h.peers[p]
	if st == nil {
		return
	}
	for _, c := range st.usable {
		if c.incarnation != life || c.ear != nil { // those of TCP the system has closed, behind what is still to be read
			continue
		}
		h.startLocked(func() {
			select {
			case <-time.After(endedGrace):
				c.close(link.CodeProcessEnded)
			case <-c.gone:
			case <-h.ctx.Done():
			}
		})
	}
}
