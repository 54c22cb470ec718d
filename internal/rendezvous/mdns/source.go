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
	"github.com/mosaik-go/mosaik/internal/agent"
	"github.com/mosaik-go/mosaik/internal/transport"
)

const (
	lookEvery   = time.Second     // how often the interfaces are scanned
	checkFor    = 5 * time.Second // for verifying the peer at an endpoint
	troubleWait = 2 * time.Second // how long an error must last to be reported; a new interface is briefly unusable
)

// Source finds the nodes of a network on the host's local links. It implements [agent.Source].
type Source struct {
	network id.ID
	secrets []string
	heard   atomic.Bool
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
	r := &run{
		source:  s,
		ctx:     ctx,
		node:    node,
		self:    node.Self().ID,
		hints:   make(hints),
		heard:   make(chan heard, 64),
		checked: make(chan check),
		alone:   true,
		learned: make(map[place]bool),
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
	r.leave()
	cancel()
	r.tasks.Wait()
}

// runner is the state of a running source. The goroutine that calls Run owns its fields.
type run struct {
	source  *Source
	ctx     context.Context
	node    agent.Node
	self    id.PeerID
	tags    []string
	heard   chan heard
	checked chan check
	tasks   sync.WaitGroup // waits for checks and socket readers

	seen   interfaces // result of the last scan
	looked time.Time
	none   error     // why no link is usable; nil if there is one
	wrong  time.Time // when the current error first occurred; zero if there is none
	posts  []*post
	hints  hints
	alone  bool
	first  firstRound

	learned map[place]bool // verified link-local endpoints, which peer entries omit
}

// activeLink is a link on which the source runs.
type post struct {
	link    link
	sockets [len(groups)]*socket // by address family; nil if not open
	call    caller
	replies []reply // by tag
	failed  error   // the last error from opening a socket or sending; nil after a successful send
}

func (r *run) loop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-r.node.AddrsChanged():
			r.looked = time.Time{}
		case h := <-r.heard:
			r.hear(time.Now(), h)
		case c := <-r.checked:
			r.hints.checked(time.Now(), c)
			if c.ok && transport.LinkLocal(c.ip) {
				r.learn(c.place)
			}
		case <-timer.C:
		}
		timer.Reset(time.Until(r.step(time.Now())))
	}
}

// step performs all work that is due and returns when it should next be called.
func (r *run) step(now time.Time) (next time.Time) {
	next = now.Add(lookEvery)
	sooner := func(t time.Time) {
		if !t.IsZero() && t.Before(next) {
			next = t
		}
	}
	if now.Sub(r.looked) >= lookEvery {
		r.looked = now
		r.look()
	}
	alone, size := r.node.Alone(), r.node.NumPeers()
	lost := alone && !r.alone
	r.alone = alone
	for _, p := range r.posts {
		if lost {
			p.call = caller{}
		}
		if !now.Before(p.call.at) {
			r.call(p)
			p.call.called(now, alone, size)
		}
		sooner(p.call.at)
		for i := range p.replies {
			if a := &p.replies[i]; !a.at.IsZero() && !now.Before(a.at) {
				r.tell(p, i, a.set, recordLife)
			}
			sooner(p.replies[i].at)
		}
	}
	due, at := r.hints.next(now, r.wanted)
	sooner(at)
	for _, c := range due {
		r.tasks.Go(func() { r.check(c) })
	}
	if r.first.ends(now, len(r.posts), r.hints) {
		r.node.FirstRoundDone()
	} else if end := r.first.began.Add(firstRoundTakes); now.Before(end) {
		sooner(end)
	}
	err := r.trouble()
	if err == nil {
		r.wrong = time.Time{}
	} else if r.wrong.IsZero() {
		r.wrong = now
	}
	if err == nil || now.Sub(r.wrong) >= troubleWait {
		r.node.SetError(err)
	}
	return next
}

// scan detects added, removed and changed interfaces, and opens missing sockets.
func (r *run) look() {
	now, err := readInterfaces()
	if err != nil {
		r.none = err
		return
	}
	if !now.equal(r.seen) {
		r.seen = now
		r.use(now.links())
	}
	for _, p := range r.posts {
		r.listen(p)
	}
}

// setLinks replaces the set of active links. It skips links on which the node does not listen.
func (r *run) use(links []link, none error) {
	r.none = none
	listeners := r.node.Listeners()
	links = slices.DeleteFunc(links, func(l link) bool {
		_, listens := l.notice(notice{}, listeners)
		return !listens
	})
	if none == nil && len(links) == 0 {
		r.none = errors.New("this node does not listen on any LAN address, so mDNS is inactive: see WithListen")
	}
	r.posts = slices.DeleteFunc(r.posts, func(p *post) bool {
		if slices.ContainsFunc(links, p.link.equal) {
			return false
		}
		p.close()
		return true
	})
	for _, l := range links {
		if !slices.ContainsFunc(r.posts, func(p *post) bool { return p.link.equal(l) }) {
			r.posts = append(r.posts, &post{link: l, replies: make([]reply, len(r.tags))})
		}
	}
}

// listen opens the missing sockets of a link. It records an error only if no socket is open.
func (r *run) listen(p *post) {
	var failed error
	for i, group := range groups {
		if p.sockets[i] != nil || !p.link.speaks(group.Is6()) {
			continue
		}
		s, err := openSocket(p.link, group)
		if err != nil {
			failed = err
			continue
		}
		p.sockets[i] = s
		p.call = caller{}
		r.tasks.Go(func() {
			s.receive(r.tags, r.self, func(h heard) {
				select {
				case r.heard <- h:
				case <-r.ctx.Done():
				}
			})
		})
	}
	if failed != nil && p.sockets == [len(groups)]*socket{} {
		p.failed = failed
	}
}

func (p *post) close() {
	for _, s := range p.sockets {
		if s != nil {
			s.conn.Close()
		}
	}
}

// shutdown withdraws the node's records from other hosts' caches and closes all sockets.
func (r *run) leave() {
	for _, p := range r.posts {
		for i := range r.tags {
			if !p.replies[i].last.IsZero() {
				r.tell(p, i, announced, 0)
			}
		}
		p.close()
	}
}

// announce sends the node's records on a link. It also sends a query if the node is alone or the link is new.
func (r *run) call(p *post) {
	if r.alone || p.call.calls < callsMin {
		packet, err := question(r.tags)
		p.send(packet, err)
	}
	for i := range r.tags {
		r.tell(p, i, announced|p.replies[i].set, recordLife)
	}
}

// sendRecords sends records of this node, unless the node is unlisted or does not listen on the link.
func (r *run) tell(p *post, tag int, set records, life uint32) {
	p.replies[tag].settle(set)
	if r.node.Unlisted() {
		return
	}
	if n, ok := p.link.notice(notice{peer: r.self}, r.node.Listeners()); ok {
		p.replies[tag].last = time.Now()
		p.send(n.answer(r.tags[tag], set, life))
	}
}

// send sends a packet on all sockets of the link. It records an error only if all of them fail.
func (p *post) send(packet []byte, err error) {
	if err != nil {
		p.failed = err
		return
	}
	var errs []error
	for _, s := range p.sockets {
		if s != nil {
			errs = append(errs, s.send(packet))
		}
	}
	if slices.Contains(errs, nil) {
		p.failed = nil
	} else if err := errors.Join(errs...); err != nil {
		p.failed = err
	}
}

// handle processes a message from a neighbor.
func (r *run) hear(now time.Time, h heard) {
	at := slices.IndexFunc(r.posts, func(p *post) bool { return p.link.equal(h.link) })
	if at < 0 {
		return // the link has changed since the message arrived
	}
	p := r.posts[at]
	size := r.node.NumPeers()
	for tag, set := range h.asked {
		p.replies[tag].asked(now, size, set)
	}
	n := h.node
	if n == nil || n.peer == r.self {
		return
	}
	if !r.here(h.from) {
		r.source.heard.Store(true)
	}
	if r.node.Knows(n.peer) { // unknown senders must not be able to suppress responses
		p.replies[h.tag].heard()
	}
	to := place{n.peer, p.link.way(h.from, n.ips), n.tcp, n.quic}
	if r.wanted(to) {
		r.hints.hear(now, h.from, to, visitDelay(r.alone, size))
	}
}

// isLocal reports whether ip belongs to this host, which also receives its own multicast packets.
func (r *run) here(ip netip.Addr) bool {
	return slices.ContainsFunc(r.posts, func(p *post) bool {
		return slices.ContainsFunc(p.link.nets, func(n netip.Prefix) bool { return n.Addr() == ip.WithZone("") })
	})
}

// wanted reports whether an endpoint is worth checking. The entry of a known peer already has all its addresses except
// the link-local ones.
func (r *run) wanted(p place) bool {
	return !r.node.Knows(p.peer) || transport.LinkLocal(p.ip) && !r.learned[p]
}

// maxLearned limits the number of remembered link-local endpoints.
const learnedMax = 4096

func (r *run) learn(p place) {
	if len(r.learned) >= learnedMax {
		clear(r.learned)
	}
	r.learned[p] = true
}

// check verifies the identity of the peer at an endpoint, and passes the endpoint to the node if it matches.
func (r *run) check(c check) {
	ctx, cancel := context.WithTimeout(r.ctx, checkFor)
	defer cancel()
	to := id.PeerAddr{ID: c.peer, Addrs: transport.SiteOf(c.ip, c.tcp, c.quic)}
	who, err := r.node.Identify(ctx, transport.Site(to.Addrs))
	c.ok = err == nil && who == c.peer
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
func (r *run) trouble() error {
	if r.none != nil || len(r.posts) == 0 {
		return r.none
	}
	if !slices.ContainsFunc(r.posts, func(p *post) bool { return p.link.wired }) {
		return fmt.Errorf("no network interface is connected (%s)", r.posts[0].link.name)
	}
	if !slices.ContainsFunc(r.posts, func(p *post) bool { return p.failed == nil }) {
		return fmt.Errorf("cannot search the LAN for other nodes: %w", r.posts[0].failed)
	}
	return nil
}
