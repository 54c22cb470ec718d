package mdns

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

const (
	scanInterval = time.Second     // how often the interfaces are scanned
	checkTimeout = 5 * time.Second // for verifying the peer at an endpoint
	errorDelay   = 2 * time.Second // how long an error must last to be reported; a new interface is briefly unusable
)

// Source finds the nodes of a network on the host's local links. It implements [agent.Source].
type Source struct {
	network id.ID
	secrets []string
	heard   atomic.Bool // an announcement has arrived from another host
}

// New returns a source for one node. It searches under each of the given secrets, which are the current secret and any
// former ones. An empty secret stands for the network without a secret.
func New(network id.ID, secrets ...string) *Source {
	return &Source{network: network, secrets: secrets}
}

// Heard reports whether an announcement for the network has arrived from another host, which proves that multicast
// works. It is safe for concurrent use.
func (s *Source) Heard() bool { return s.heard.Load() }

// Name implements [agent.Source].
func (s *Source) Name() string { return "lan" }

// Run implements [agent.Source].
func (s *Source) Run(ctx context.Context, node agent.Node) {
	ctx, cancel := context.WithCancel(ctx)
	r := &runner{
		source:   s,
		ctx:      ctx,
		node:     node,
		self:     node.Self().ID,
		hints:    make(hints),
		incoming: make(chan received, 64),
		checked:  make(chan check),
		alone:    true,
		learned:  make(map[endpoint]bool),
	}
	if len(s.secrets) == 0 {
		r.tags = []string{tagOf(s.network, "")}
	}
	for _, secret := range s.secrets {
		if tag := tagOf(s.network, secret); !slices.Contains(r.tags, tag) {
			r.tags = append(r.tags, tag)
		}
	}
	r.loop()
	r.shutdown()
	cancel()
	r.tasks.Wait()
}

// runner is the state of a running source. The goroutine that calls Run owns its fields.
type runner struct {
	source   *Source
	ctx      context.Context
	node     agent.Node
	self     id.PeerID
	tags     []string
	incoming chan received
	checked  chan check
	tasks    sync.WaitGroup // waits for checks and socket readers

	seen      interfaces // result of the last scan
	scannedAt time.Time
	linkErr   error     // why no link is usable; nil if there is one
	errSince  time.Time // when the current error first occurred; zero if there is none
	links     []*activeLink
	hints     hints
	alone     bool
	first     firstRound

	learned map[endpoint]bool // verified link-local endpoints, which peer entries omit
}

// activeLink is a link on which the source runs.
type activeLink struct {
	link      link
	sockets   [len(groups)]*socket // by address family; nil if not open
	schedule  announceSchedule
	responses []pendingResponse // by tag
	err       error             // the last error from opening a socket or sending; nil after a successful send
}

func (r *runner) loop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-r.node.AddrsChanged():
			r.scannedAt = time.Time{}
			r.hints.endBackoffs(time.Now())
		case h := <-r.incoming:
			r.handle(time.Now(), h)
		case c := <-r.checked:
			r.hints.checked(time.Now(), c)
			if c.ok && transport.LinkLocal(c.ip) {
				r.learn(c.endpoint)
			}
		case <-timer.C:
		}
		timer.Reset(time.Until(r.step(time.Now())))
	}
}

// step performs all work that is due and returns when it should next be called.
func (r *runner) step(now time.Time) (next time.Time) {
	next = now.Add(scanInterval)
	sooner := func(t time.Time) {
		if !t.IsZero() && t.Before(next) {
			next = t
		}
	}
	if now.Sub(r.scannedAt) >= scanInterval {
		r.scannedAt = now
		r.scan()
	}
	alone, numPeers := r.node.Alone(), r.node.NumPeers()
	lost := alone && !r.alone
	r.alone = alone
	for _, al := range r.links {
		if lost {
			al.schedule = announceSchedule{}
		}
		if !now.Before(al.schedule.at) {
			r.announce(al)
			al.schedule.advance(now, alone, numPeers)
		}
		sooner(al.schedule.at)
		for i := range al.responses {
			if a := &al.responses[i]; !a.at.IsZero() && !now.Before(a.at) {
				r.sendRecords(al, i, a.set, recordTTL)
			}
			sooner(al.responses[i].at)
		}
	}
	due, at := r.hints.next(now, r.wanted)
	sooner(at)
	for _, c := range due {
		r.tasks.Go(func() { r.check(c) })
	}
	if r.first.tryComplete(now, len(r.links), r.hints) {
		r.node.FirstRoundDone()
	} else if end := r.first.start.Add(firstRoundDuration); now.Before(end) {
		sooner(end)
	}
	err := r.currentError()
	if err == nil {
		r.errSince = time.Time{}
	} else if r.errSince.IsZero() {
		r.errSince = now
	}
	if err == nil || now.Sub(r.errSince) >= errorDelay {
		r.node.SetError(err)
	}
	return next
}

// scan detects added, removed and changed interfaces, and opens missing sockets.
func (r *runner) scan() {
	now, err := readInterfaces()
	if err != nil {
		r.linkErr = err
		return
	}
	if !now.equal(r.seen) {
		r.seen = now
		r.setLinks(now.links())
	}
	for _, al := range r.links {
		r.listen(al)
	}
}

// setLinks replaces the set of active links. It skips links on which the node does not listen.
func (r *runner) setLinks(links []link, linkErr error) {
	r.linkErr = linkErr
	listeners := r.node.Listeners()
	links = slices.DeleteFunc(links, func(l link) bool {
		_, listens := l.describe(nodeInfo{}, listeners)
		return !listens
	})
	if linkErr == nil && len(links) == 0 {
		r.linkErr = errors.New("this node does not listen on any LAN address, so mDNS is inactive: see WithListen")
	}
	r.links = slices.DeleteFunc(r.links, func(al *activeLink) bool {
		if slices.ContainsFunc(links, al.link.equal) {
			return false
		}
		al.close()
		return true
	})
	for _, l := range links {
		if !slices.ContainsFunc(r.links, func(al *activeLink) bool { return al.link.equal(l) }) {
			r.links = append(r.links, &activeLink{link: l, responses: make([]pendingResponse, len(r.tags))})
		}
	}
}

// listen opens the missing sockets of a link. It records an error only if no socket is open.
func (r *runner) listen(al *activeLink) {
	var openErr error
	for i, group := range groups {
		if al.sockets[i] != nil || !al.link.supports(group.Is6()) {
			continue
		}
		s, err := openSocket(al.link, group)
		if err != nil {
			openErr = err
			continue
		}
		al.sockets[i] = s
		al.schedule = announceSchedule{}
		r.tasks.Go(func() {
			s.receive(r.tags, r.self, func(h received) {
				select {
				case r.incoming <- h:
				case <-r.ctx.Done():
				}
			})
		})
	}
	if openErr != nil && al.sockets == [len(groups)]*socket{} {
		al.err = openErr
	}
}

func (al *activeLink) close() {
	for _, s := range al.sockets {
		if s != nil {
			s.conn.Close()
		}
	}
}

// shutdown withdraws the node's records from other hosts' caches and closes all sockets.
func (r *runner) shutdown() {
	for _, al := range r.links {
		for i := range r.tags {
			if !al.responses[i].last.IsZero() {
				r.sendRecords(al, i, announced, 0)
			}
		}
		al.close()
	}
}

// announce sends the node's records on a link. It also sends a query if the node is alone or the link is new.
func (r *runner) announce(al *activeLink) {
	if r.alone || al.schedule.sent < initialQueries {
		packet, err := encodeQuery(r.tags)
		al.send(packet, err)
	}
	for i := range r.tags {
		r.sendRecords(al, i, announced|al.responses[i].set, recordTTL)
	}
}

// sendRecords sends records of this node, unless the node is unlisted or does not listen on the link.
func (r *runner) sendRecords(al *activeLink, tag int, set recordSet, ttl uint32) {
	al.responses[tag].remove(set)
	if r.node.Unlisted() {
		return
	}
	if n, ok := al.link.describe(nodeInfo{peer: r.self}, r.node.Listeners()); ok {
		al.responses[tag].last = time.Now()
		al.send(n.encodeResponse(r.tags[tag], set, ttl))
	}
}

// send sends a packet on all sockets of the link. It records an error only if all of them fail.
func (al *activeLink) send(packet []byte, err error) {
	if err != nil {
		al.err = err
		return
	}
	var errs []error
	for _, s := range al.sockets {
		if s != nil {
			errs = append(errs, s.send(packet))
		}
	}
	if slices.Contains(errs, nil) {
		al.err = nil
	} else if err := errors.Join(errs...); err != nil {
		al.err = err
	}
}

// handle processes a message from a neighbor.
func (r *runner) handle(now time.Time, m received) {
	at := slices.IndexFunc(r.links, func(al *activeLink) bool { return al.link.equal(m.link) })
	if at < 0 {
		return // the link has changed since the message arrived
	}
	al := r.links[at]
	numPeers := r.node.NumPeers()
	for tag, set := range m.requested {
		al.responses[tag].onQuery(now, numPeers, set)
	}
	n := m.node
	if n == nil || n.peer == r.self {
		return
	}
	if !r.isLocal(m.from) {
		r.source.heard.Store(true)
	}
	if r.node.Knows(n.peer) { // unknown senders must not be able to suppress responses
		al.responses[m.tag].onOtherResponse()
	}
	to := endpoint{n.peer, al.link.dialAddr(m.from, n.ips), n.tcp, n.quic}
	if r.wanted(to) {
		r.hints.add(now, m.from, to, checkDelay(r.alone, numPeers))
	}
}

// isLocal reports whether ip belongs to this host, which also receives its own multicast packets.
func (r *runner) isLocal(ip netip.Addr) bool {
	return slices.ContainsFunc(r.links, func(al *activeLink) bool {
		return slices.ContainsFunc(al.link.nets, func(n netip.Prefix) bool { return n.Addr() == ip.WithZone("") })
	})
}

// wanted reports whether an endpoint is worth checking. The entry of a known peer already has all its addresses except
// the link-local ones.
func (r *runner) wanted(e endpoint) bool {
	return !r.node.Knows(e.peer) || transport.LinkLocal(e.ip) && !r.learned[e]
}

// maxLearned limits the number of remembered link-local endpoints.
const maxLearned = 4096

func (r *runner) learn(e endpoint) {
	if len(r.learned) >= maxLearned {
		clear(r.learned)
	}
	r.learned[e] = true
}

// check verifies the identity of the peer at an endpoint, and passes the endpoint to the node if it matches.
func (r *runner) check(c check) {
	ctx, cancel := context.WithTimeout(r.ctx, checkTimeout)
	defer cancel()
	to := id.PeerAddr{ID: c.peer, Addrs: transport.SiteOf(c.ip, c.tcp, c.quic)}
	peerID, err := r.node.Identify(ctx, transport.Site(to.Addrs))
	c.ok = err == nil && peerID == c.peer
	if c.ok && r.node.Knows(c.peer) {
		r.node.AddAddrs(to)
	} else if c.ok {
		r.node.Found(to)
	}
	select {
	case r.checked <- c:
	case <-r.ctx.Done():
	}
}

// currentError returns the problem that prevents discovery on the LAN, or nil.
func (r *runner) currentError() error {
	if r.linkErr != nil || len(r.links) == 0 {
		return r.linkErr
	}
	if !slices.ContainsFunc(r.links, func(al *activeLink) bool { return al.link.carrier }) {
		return fmt.Errorf("no network interface is connected (%s)", r.links[0].link.name)
	}
	if !slices.ContainsFunc(r.links, func(al *activeLink) bool { return al.err == nil }) {
		return fmt.Errorf("cannot search the LAN for other nodes: %w", r.links[0].err)
	}
	return nil
}
