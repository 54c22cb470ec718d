package simnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// openTimeout limits Open if its context has no deadline.
const openTimeout = 10 * time.Second

// maxLearned is the number of addresses that a host keeps per peer. The oldest addresses are evicted first.
const maxLearned = 16

// host is a transport.Host on a fabric.
type host struct {
	f            *Fabric
	cfg          transport.Config
	id           id.PeerID
	counter      *transport.IncarnationCounter
	log          *slog.Logger
	heartbeat    time.Duration
	deadAfter    time.Duration
	addrsChanged chan struct{} // returned by AddrsChanged

	wg sync.WaitGroup // stream handlers and the event dispatcher

	// Guarded by the fabric's mutex.
	addr     string
	closed   bool
	resumed  chan struct{} // closed by Fabric.Resume, then replaced
	handlers map[string]func(transport.Stream)
	addrBook map[id.PeerID][]string
	conns    map[id.PeerID][]*endpoint // usable endpoints; the slices are never empty
	dials    map[id.PeerID]*dial
	newest   map[id.PeerID]peerIncarnation
	banned   map[id.PeerID]time.Time
	tags     map[id.PeerID]map[string]bool
	events   transport.Dispatcher
}

var _ transport.Host = (*host)(nil)

// NewHost opens a host on the fabric. It can be used as node.Config.NewHost. Listen may contain one address of the form
// /memory/<number>; by default the host gets the next free address. Reach and Metrics are ignored. If cfg has no
// heartbeat settings, the fabric's settings apply.
func (f *Fabric) NewHost(cfg transport.Config) (transport.Host, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Versions = cmp.Or(cfg.Versions, transport.SupportedVersions)
	heartbeat, deadAfter := f.opts.Heartbeat, f.opts.DeadAfter
	if cfg.Heartbeat != 0 || cfg.DeadAfter != 0 {
		var err error
		if heartbeat, deadAfter, err = cfg.HeartbeatTimings(); err != nil {
			return nil, fmt.Errorf("simnet: open host: %w", err)
		}
	}
	h := &host{
		f:   f,
		cfg: cfg,
		id:  id.PeerIDOf(cfg.Key),
		log: cfg.Logger,

		heartbeat: heartbeat,
		deadAfter: deadAfter,

		addrsChanged: make(chan struct{}, 1),
		resumed:      make(chan struct{}),
		handlers:     make(map[string]func(transport.Stream)),
		addrBook:     make(map[id.PeerID][]string),
		conns:        make(map[id.PeerID][]*endpoint),
		dials:        make(map[id.PeerID]*dial),
		newest:       make(map[id.PeerID]peerIncarnation),
		banned:       make(map[id.PeerID]time.Time),
		tags:         make(map[id.PeerID]map[string]bool),
	}
	h.events.Mu = &f.mu
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.bind(h, cfg.Listen); err != nil {
		return nil, fmt.Errorf("simnet: open host: %w", err)
	}
	if cfg.IncarnationStore == nil {
		cfg.IncarnationStore = sameInstantStore{f.starts, h.id}
	}
	h.counter = transport.NewIncarnationCounter(&cfg, h.log)
	return h, nil
}

// peerIncarnation is the highest known incarnation of a peer and the time at which it was last heard from.
type peerIncarnation struct {
	incarnation transport.Incarnation
	seen        time.Time
	exited      bool // the incarnation has exited, unless it has a connection
}

// sameInstantStore is an IncarnationStore that orders two starts at the same instant, which happens because virtual
// time does not advance between them. It remembers nothing once the time has advanced.
type sameInstantStore struct {
	starts map[id.PeerID]startRecord
	self   id.PeerID
}

type startRecord struct {
	incarnation transport.Incarnation
	at          time.Time
}

func (s sameInstantStore) Load() (transport.Incarnation, error) {
	if b := s.starts[s.self]; b.at.Equal(time.Now()) {
		return b.incarnation, nil
	}
	return 0, nil
}

func (s sameInstantStore) Save(i transport.Incarnation) error {
	s.starts[s.self] = startRecord{i, time.Now()}
	return nil
}

// bind assigns an address to the host.
func (f *Fabric) bind(h *host, listen []string) error {
	if len(listen) > 1 {
		return errors.New("a simulated host has one address")
	}
	for len(listen) == 0 {
		f.ports++
		if addr := "/memory/" + strconv.FormatUint(f.ports, 10); f.bindings[addr] == nil {
			listen = []string{addr}
		}
	}
	addr := listen[0]
	number, ok := strings.CutPrefix(addr, "/memory/")
	if _, err := strconv.ParseUint(number, 10, 64); !ok || err != nil {
		return fmt.Errorf("listen on %q: want /memory/<number>", addr)
	}
	if p := f.bindings[addr]; p != nil && p.host != nil {
		return fmt.Errorf("listen on %s: address in use", addr)
	}
	f.bindings[addr] = &binding{peer: h.id, host: h}
	h.addr = addr
	return nil
}

// Readdress moves a running peer to a new address, as when a laptop changes networks. Existing connections stay open,
// and dials to the old address fail.
func (f *Fabric) Readdress(p id.PeerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, pl := range f.bindings {
		if pl.peer != p || pl.host == nil {
			continue
		}
		h := pl.host
		pl.host = nil
		if err := f.bind(h, nil); err != nil {
			panic("simnet: no free address: " + err.Error()) // there are 2^64 addresses
		}
		chans.Signal(h.addrsChanged)
		return
	}
}

func (h *host) ID() id.PeerID                      { return h.id }
func (h *host) Incarnation() transport.Incarnation { return h.counter.Incarnation() }

func (h *host) Versions() transport.Versions    { return h.cfg.Versions }
func (h *host) AddrsChanged() <-chan struct{}   { return h.addrsChanged }
func (h *host) Listeners() []transport.Listener { return nil } // a simulated host has no sockets

func (h *host) Addr() id.PeerAddr {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	return id.PeerAddr{ID: h.id, Addrs: []string{h.addr}}
}

func (h *host) Handle(protocol string, handler func(transport.Stream)) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	if handler == nil {
		delete(h.handlers, protocol)
	} else {
		h.handlers[protocol] = handler
	}
}

func (h *host) Learn(addr id.PeerAddr) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	known := h.addrBook[addr.ID]
	for _, a := range addr.Addrs {
		if !slices.Contains(known, a) {
			known = append(known, a)
		}
	}
	if extra := len(known) - maxLearned; extra > 0 {
		known = slices.Clone(known[extra:])
	}
	h.addrBook[addr.ID] = known
}

func (h *host) Open(ctx context.Context, peer id.PeerID, protocol string) (transport.Stream, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, openTimeout)
		defer cancel()
	}
	// The connection can break between Connect and newStream, so try twice.
	for range 2 {
		if err := h.Connect(ctx, id.PeerAddr{ID: peer}); err != nil {
			return nil, err
		}
		if s := h.newStream(peer, protocol); s != nil {
			return s, nil
		}
	}
	return nil, fmt.Errorf("simnet: open %s to %s: %w", protocol, peer.Short(), transport.ErrUnreachable)
}

func (h *host) newStream(peer id.PeerID, protocol string) transport.Stream {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	if len(h.conns[peer]) == 0 {
		return nil
	}
	e := h.conns[peer][0]
	e.opened++
	number := e.opened << 1
	if e == &e.conn.dialer {
		number |= 1
	}
	s := newStream(e, number, protocol)
	e.streams[number] = s
	return s
}

func (h *host) Connected(peer id.PeerID) bool {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	return len(h.conns[peer]) > 0
}

func (h *host) Peers() []id.PeerID {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	return slices.SortedFunc(maps.Keys(h.conns), id.PeerID.Compare)
}

func (h *host) Connections() (out []transport.Connection) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	for _, p := range slices.SortedFunc(maps.Keys(h.conns), id.PeerID.Compare) {
		e := h.conns[p][0]
		out = append(out, transport.Connection{Peer: p, Transport: "sim", Dialled: e.dial != nil, Since: e.since})
	}
	return out
}

func (h *host) Reachability() transport.Reachability { return transport.Reachability{} }

func (h *host) RTT(peer id.PeerID) (time.Duration, bool) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	if len(h.conns[peer]) == 0 {
		return 0, false
	}
	return h.conns[peer][0].rtt, true
}

func (h *host) Disconnect(peer id.PeerID, code link.Code) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	h.disconnect(peer, code)
}

func (h *host) disconnect(peer id.PeerID, code link.Code) {
	for _, e := range slices.Clone(h.conns[peer]) {
		e.close(code)
	}
}

func (h *host) ReportExit(peer id.PeerID, incarnation transport.Incarnation) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	h.emit(transport.Event{Kind: transport.PeerExited, Peer: peer, Incarnation: incarnation})
	for _, e := range slices.Clone(h.conns[peer]) {
		if e.incarnation == incarnation {
			e.close(link.CodeProcessEnded)
		}
	}
}

func (h *host) Supersede(peer id.PeerID, newest transport.Incarnation, silence time.Duration) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	h.supersede(peer, newest, time.Now().Add(-silence))
	if last := h.newest[peer]; silence == transport.SilentForever && newest == last.incarnation {
		last.exited = true
		h.newest[peer] = last
	}
}

func (h *host) supersede(peer id.PeerID, newest transport.Incarnation, seen time.Time) {
	last := h.newest[peer]
	if newest < last.incarnation || newest == last.incarnation && !seen.After(last.seen) {
		return
	}
	h.newest[peer] = peerIncarnation{newest, seen, false}
	for _, e := range slices.Clone(h.conns[peer]) {
		if e.incarnation < newest {
			e.close(link.CodeSupplanted)
		}
	}
}

func (h *host) Forget(peer id.PeerID) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	if len(h.conns[peer]) == 0 {
		delete(h.newest, peer)
	}
}

// silence returns the time since the highest incarnation of a peer was last heard from.
func (h *host) silence(peer id.PeerID) time.Duration {
	last := h.newest[peer]
	for _, e := range h.conns[peer] {
		if e.incarnation == last.incarnation && e.lastReceived.After(last.seen) {
			last.seen, last.exited = e.lastReceived, false
		}
	}
	if last.exited {
		return transport.SilentForever
	}
	return time.Since(last.seen)
}

func (h *host) ExceedIncarnation(known transport.Incarnation, silence time.Duration) bool {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	return h.exceedIncarnation(known, silence)
}

func (h *host) exceedIncarnation(known transport.Incarnation, silence time.Duration) bool {
	raised, duplicate := h.counter.Exceed(known, silence)
	if raised {
		h.emit(transport.Event{Kind: transport.IncarnationRaised, Peer: h.id, Incarnation: h.Incarnation()})
	}
	return !duplicate
}

// handleSupplanted handles a peer's report of a higher incarnation of this host's identity.
func (h *host) handleSupplanted(newest transport.Incarnation, silence time.Duration) {
	if !h.closed && !h.exceedIncarnation(newest, silence) {
		h.emit(transport.Event{Kind: transport.DuplicateIdentity, Peer: h.id})
	}
}

func (h *host) Ban(peer id.PeerID, d time.Duration) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	h.banned[peer] = time.Now().Add(d)
	h.disconnect(peer, link.CodeBanned)
}

func (h *host) isBanned(peer id.PeerID) bool { return time.Now().Before(h.banned[peer]) }

// Protect only records the tag, because a fabric never closes idle connections.
func (h *host) Protect(peer id.PeerID, tag string) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	if h.tags[peer] == nil {
		h.tags[peer] = make(map[string]bool)
	}
	h.tags[peer][tag] = true
}

func (h *host) Unprotect(peer id.PeerID, tag string) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	delete(h.tags[peer], tag)
	if len(h.tags[peer]) == 0 {
		delete(h.tags, peer)
	}
}

// removeConn removes a usable connection that has closed.
func (h *host) removeConn(e *endpoint, cause *link.CloseError) {
	rest := slices.DeleteFunc(h.conns[e.peer], func(x *endpoint) bool { return x == e })
	if len(rest) > 0 {
		h.conns[e.peer] = rest
	} else {
		delete(h.conns, e.peer)
		h.emit(transport.Event{Kind: transport.Disconnected, Peer: e.peer, Incarnation: e.incarnation, Code: cause.Code})
	}
	if last := h.newest[e.peer]; e.incarnation == last.incarnation && e.lastReceived.After(last.seen) {
		h.newest[e.peer] = peerIncarnation{e.incarnation, e.lastReceived, last.exited}
	}
}

func (h *host) Close() error {
	h.shutdown(link.CodeShutdown)
	return nil
}

func (h *host) Kill() { h.shutdown(link.CodeUnexpectedClose) }

// shutdown closes all connections with the given code and waits for the host's goroutines.
func (h *host) shutdown(code link.Code) {
	h.f.mu.Lock()
	if !h.closed {
		h.closed = true
		h.events.StopLocked()
		h.f.resume(h.id)
		h.f.bindings[h.addr].host = nil
		for _, d := range h.dials {
			d.finish(transport.ErrClosed)
		}
		for _, e := range h.f.endpoints() {
			if e.host == h {
				e.close(code)
			}
		}
	}
	h.f.mu.Unlock()
	h.wg.Wait()
}

// Watch implements transport.Host.
func (h *host) Watch(fn func(transport.Event)) (cancel func()) { return h.events.Watch(fn) }

// emit queues an event for the watchers.
func (h *host) emit(e transport.Event) {
	h.events.EmitLocked(e, func(dispatch func()) bool {
		h.wg.Go(dispatch)
		return true
	})
}
