package p2p

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/transport/nat/relay"
)

// outside sees to it that others can reach a host whose reach is [transport.ReachInternet]. It asks peers whether they can
// dial the host. Where they cannot it holds places at relays, and where they can it is a relay for others.
type outside struct {
	h      *host
	kick   chan struct{} // capacity one: something has changed
	server *relay.Server

	mu      sync.Mutex // guards all following fields
	sights  outlook
	asking  map[id.PeerID]bool
	mute    map[id.PeerID]*backoff.State // peers that did not answer a question, or did not give a place
	held    map[id.PeerID]*heldPlace
	seeking bool // a goroutine looks for relays
	mapping portMapping
}

const (
	relaysWanted  = 2
	relayAddrs    = 2 // of each relay, that this host announces
	outsideEvery  = 10 * time.Second
	asksMax       = 3                      // questions at a time
	muteMax       = 1024                   // peers of which a refusal is remembered
	strangersMost = 4                      // peers without a connection that are tried as relays at a time
	placeShort    = time.Minute            // a place that the relay takes back sooner counts as refused
	goneSoon      = 100 * time.Millisecond // after its streams, a connection that breaks is gone
)

// mutePauses are the pauses before a peer is asked again that refused. A relay may not know for a moment that it is one.
var mutePauses = backoff.Exponential(time.Second, 5*time.Minute)

func newOutside(h *host) *outside {
	o := &outside{
		h: h, kick: make(chan struct{}, 1), sights: make(outlook),
		asking: make(map[id.PeerID]bool), mute: make(map[id.PeerID]*backoff.State), held: make(map[id.PeerID]*heldPlace),
	}
	o.server = relay.NewServer(o, relay.DefaultLimits)
	return o
}

func (o *outside) wake() {
	if o == nil {
		return
	}
	select {
	case o.kick <- struct{}{}:
	default:
	}
}

// forget drops what peers have said, since the host's addresses are others now.
func (o *outside) forget() {
	if o == nil {
		return
	}
	o.mu.Lock()
	clear(o.sights)
	clear(o.mute)
	o.mapping.stop() // there may be another router
	o.mu.Unlock()
	o.wake()
}

func (o *outside) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-o.kick:
		case <-timer.C:
		case <-o.h.ctx.Done():
			return
		}
		o.keepMapping()
		o.survey()
		o.review()
		if o.keepPlaces() {
			timer.Reset(outsideEvery)
		} else {
			timer.Reset(mutePauses.Initial)
		}
	}
}

// review ends the places of peers to which this host has named addresses where others do not reach it any more.
func (o *outside) review() {
	o.mu.Lock()
	known, _ := judge(o.sights.fronts())
	o.mu.Unlock()
	if known {
		addrs, _ := o.Outside()
		o.server.Review(addrs)
	}
}

// near returns the peers to which there is a direct connection, those with public addresses first, and of these the
// nearest first.
func (h *host) near() []*conn {
	h.mu.Lock()
	var out []*conn
	rtts := make(map[*conn]time.Duration)
	for _, st := range h.peers {
		if c := st.best(); c != nil && c.circuit == nil {
			out = append(out, c)
			rtts[c] = st.rtt
		}
	}
	h.mu.Unlock()
	slices.SortFunc(out, func(a, b *conn) int {
		if x, y := farness(ipIn(a.raw.RemoteMultiaddr())), farness(ipIn(b.raw.RemoteMultiaddr())); x != y {
			return x - y
		}
		return int(rtts[a] - rtts[b])
	})
	return out
}

// survey asks some peers how they see this host.
func (o *outside) survey() {
	near, now := o.h.near(), time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sights.expire(now)
	for _, c := range near {
		if len(o.asking) >= asksMax {
			return
		}
		if o.asking[c.peer] || !o.sights.wants(c.peer, now) || o.muteLocked(c.peer, now) {
			continue
		}
		o.asking[c.peer] = true
		if !o.h.start(func() { o.ask(c) }) {
			return
		}
	}
}

func (o *outside) muteLocked(p id.PeerID, now time.Time) bool {
	a := o.mute[p]
	return a != nil && now.Before(a.NextAttempt)
}

// refusedLocked notes that a peer is not to be asked again soon.
func (o *outside) refusedLocked(p id.PeerID) {
	if o.mute[p] == nil {
		if len(o.mute) >= muteMax {
			clear(o.mute)
		}
		o.mute[p] = new(backoff.State)
	}
	o.mute[p].RecordFailure(mutePauses, time.Now())
}

// ask asks a peer how it sees this host, and whether it can dial it.
func (o *outside) ask(c *conn) {
	o.mu.Lock()
	generation := o.mapping.generation
	o.mu.Unlock()
	s, err := o.question(c)
	o.mu.Lock()
	delete(o.asking, c.peer)
	if err != nil {
		o.refusedLocked(c.peer)
	} else if s != nil {
		if generation != o.mapping.generation {
			s.outdate()
		}
		o.sights.add(c.peer, s)
	}
	o.mu.Unlock()
	if err != nil {
		o.h.log.Debug("a peer did not say how it sees this node", "peer", c.peer, "err", err)
	}
	o.wake()
	o.h.readdress()
}

func (o *outside) question(c *conn) (*sight, error) {
	ctx, cancel := context.WithTimeout(o.h.ctx, 3*dialBackTime)
	defer cancel()
	s, err := c.open(ctx, reachProtocol)
	if err != nil {
		return nil, err
	}
	defer s.Abort(link.CodeSuccess)
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	ports := o.ports()
	var how seen
	if err := link.Send(s, &question{ports}); err != nil {
		return nil, err
	}
	if err := link.Receive(s, reachFrameMax, &how); err != nil || !how.at.IsValid() {
		return nil, err
	}
	found := &sight{ip: how.at.Addr(), at: time.Now()}
	_, found.own = interfaces()[found.ip]
	if how.udp {
		found.udp = how.at
	}
	first := *found
	o.mu.Lock()
	if o.sights[c.peer] == nil {
		o.sights.add(c.peer, &first) // it is enough to look for relays
	}
	o.mu.Unlock()
	o.wake()
	var answered dialled
	if err := link.Receive(s, reachFrameMax, &answered); err != nil {
		return nil, err
	}
	found.tried = len(ports) > 0
	for _, x := range answered.ports {
		if slices.Contains(ports, x) {
			found.open = append(found.open, x)
		}
	}
	return found, nil
}

// ports returns the ports at which others may reach this host.
func (o *outside) ports() []port {
	out := o.listening()
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, x := range o.mapping.ports() {
		if !slices.Contains(out, x) && len(out) < portsMax {
			out = append(out, x)
		}
	}
	return out
}

// listening returns the ports that this host listens on.
func (o *outside) listening() (out []port) {
	for _, l := range o.h.Listeners() {
		if x := (port{l.Transport == "quic", l.Port}); !slices.Contains(out, x) && len(out) < portsMax/2 {
			out = append(out, x)
		}
	}
	return out
}

// listening returns the addresses of sockets that the host listens on.
func (h *host) listening() []ma.Multiaddr {
	return slices.DeleteFunc(h.stack.swarm.ListenAddresses(), isCircuit)
}

// addrs returns the addresses of this host at its router, and those that lead through relays.
func (o *outside) addrs() (direct []candidate, relayed []string) {
	if o == nil {
		return nil, nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range o.sights.fronts() {
		if f.own || !f.reachable() {
			continue
		}
		for _, x := range f.ports {
			if a, err := addrOf(f.ip, x); err == nil {
				direct = append(direct, candidate{addr: a, ip: f.ip, met: true})
			}
		}
	}
	direct = append(direct, o.mapping.unconfirmed(o.sights)...)
	for _, p := range o.held {
		relayed = append(relayed, p.addrs...)
	}
	slices.Sort(relayed)
	return direct, relayed
}

// Outlook implements [transport.Host].
func (h *host) Outlook() transport.Outlook {
	out := transport.Outlook{Reach: h.cfg.Reach}
	o := h.outside
	if o == nil {
		return out
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	fronts := o.sights.fronts()
	out.Known, out.Open = judge(fronts)
	out.Private = len(fronts) > 0 && farness(fronts[0].ip) > 0 // public ones are first
	for _, f := range fronts {
		out.Translated = out.Translated || !f.own
		if !out.Open {
			out.At = append(out.At, f.ip.String())
			continue
		}
		for _, x := range f.ports {
			if at := netip.AddrPortFrom(f.ip, x.number).String(); !slices.Contains(out.At, at) {
				out.At = append(out.At, at)
			}
		}
	}
	out.Relays = slices.SortedFunc(maps.Keys(o.held), id.PeerID.Compare)
	out.Relayed, _ = o.server.Load()
	return out
}

// mappings returns where packets of the QUIC sockets come from, as peers see it. Where none does, the port is taken for that
// on which the host listens: most routers keep it.
func (o *outside) mappings() (out []netip.AddrPort) {
	if o == nil {
		return nil
	}
	ports := o.ports()
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.sights {
		if s.udp.IsValid() && !slices.Contains(out, s.udp) {
			out = append(out, s.udp)
		}
	}
	for _, f := range o.sights.fronts() {
		for _, x := range ports {
			if at := netip.AddrPortFrom(f.ip, x.number); x.udp && !slices.Contains(out, at) {
				out = append(out, at)
			}
		}
	}
	return out[:min(len(out), offerMax/2)]
}

// Carrier implements [relay.Host], as do Outside and Count.
func (o *outside) Carrier(ctx context.Context, p id.PeerID) (link.Stream, error) {
	c := o.h.directly(p)
	if c == nil {
		return nil, transport.ErrUnreachable
	}
	s, err := c.open(ctx, relay.CarrierProtocol)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (o *outside) Outside() (addrs []string, relays bool) {
	o.mu.Lock()
	fronts := o.sights.fronts()
	o.mu.Unlock()
	if _, open := judge(fronts); !open || o.h.cfg.WithoutRelaying {
		return nil, false
	}
	if onlyIPv6Tested(fronts) {
		addrs = o.h.publicIPv4() // first, because peers publish only the first few
	}
	for _, f := range fronts {
		for _, x := range f.ports {
			if a, err := addrOf(f.ip, x); err == nil {
				addrs = append(addrs, a.String())
			}
		}
	}
	return addrs, len(addrs) > 0
}

func (o *outside) Count(places, circuits, copied int) {
	o.h.meter.relayed.Add(float64(places))
	o.h.meter.circuits.Add(float64(circuits))
	o.h.meter.copied.Add(float64(copied))
}

// serve serves [relay.ServerProtocol].
func (o *outside) serve(s transport.Stream) { o.server.Serve(o.h.ctx, s, s.Peer()) }
