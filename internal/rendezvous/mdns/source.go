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
	lookEvery   = time.Second     // at the interfaces
	checkFor    = 5 * time.Second // who is at a place
	troubleWait = 2 * time.Second // before the user is told of it: a new interface cannot be used at once
)

// Source finds the nodes of a network on the machine's links. It implements [agent.Source].
type Source struct {
	network id.ID
	secrets []string
	heard   atomic.Bool
}

// New returns the source of one node. Of the network's secrets, the present one and former ones, each is looked for.
// An empty secret stands for the open network.
func New(network id.ID, secrets ...string) *Source {
	return &Source{network: network, secrets: secrets}
}

// Heard reports whether a node of the network has said on a link where it is, from another machine. Until then nothing shows
// that the links carry multicast. It is safe for concurrent use.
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

// run is a source at work. One goroutine owns its fields.
type run struct {
	source  *Source
	ctx     context.Context
	node    agent.Node
	self    id.PeerID
	tags    []string
	heard   chan heard
	checked chan check
	tasks   sync.WaitGroup // checks, and readers of sockets

	seen   interfaces // at the last look
	looked time.Time
	none   error     // why there are no links
	wrong  time.Time // since when there is trouble; zero: there is none
	posts  []*post
	hints  hints
	alone  bool
	first  firstRound

	learned map[place]bool // link-local places of known peers, which entries leave out
}

// post is a link in use.
type post struct {
	link    link
	sockets [len(groups)]*socket // nil: there is none, or none yet
	call    caller
	replies []reply // for each tag
	failed  error   // why the last packet could not be sent; nil: it was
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

// step does what is due and returns when something is due again.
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

// look notices which interfaces came, went or changed.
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

// use has these links used, and no others. A node that listens on some of its addresses alone keeps to their links.
func (r *run) use(links []link, none error) {
	r.none = none
	listeners := r.node.Listeners()
	links = slices.DeleteFunc(links, func(l link) bool {
		_, listens := l.notice(notice{}, listeners)
		return !listens
	})
	if none == nil && len(links) == 0 {
		r.none = errors.New("this node listens on no address of a LAN, so that it cannot be found there and does not look: see WithListen")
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

// listen opens the sockets of a link that are missing. One is enough.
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

// leave says goodbye, for those who keep what they hear, and closes all sockets.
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

// call asks who is there, if this node is alone or new on the link, and says that it is.
func (r *run) call(p *post) {
	if r.alone || p.call.calls < callsMin {
		packet, err := question(r.tags)
		p.send(packet, err)
	}
	for i := range r.tags {
		r.tell(p, i, announced|p.replies[i].set, recordLife)
	}
}

// tell sends records of this node, if it wants to be known and can be reached on the link.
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

// send sends a packet over all sockets. One that works is enough.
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

// hear takes in what a neighbour says.
func (r *run) hear(now time.Time, h heard) {
	at := slices.IndexFunc(r.posts, func(p *post) bool { return p.link.equal(h.link) })
	if at < 0 {
		return // the link has changed since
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
	if r.node.Knows(n.peer) { // others could keep the network's nodes silent
		p.replies[h.tag].heard()
	}
	to := place{n.peer, p.link.way(h.from, n.ips), n.tcp, n.quic}
	if r.wanted(to) {
		r.hints.hear(now, h.from, to, visitDelay(r.alone, size))
	}
}

// here reports whether an address is one of this machine, which hears what it says itself.
func (r *run) here(ip netip.Addr) bool {
	return slices.ContainsFunc(r.posts, func(p *post) bool {
		return slices.ContainsFunc(p.link.nets, func(n netip.Prefix) bool { return n.Addr() == ip.WithZone("") })
	})
}

// wanted reports whether it is of use to know where a peer is. The entry of a known one has all its addresses but those
// that are link-local.
func (r *run) wanted(p place) bool {
	return !r.node.Knows(p.peer) || transport.LinkLocal(p.ip) && !r.learned[p]
}

// learnedMax bounds the places that are remembered.
const learnedMax = 4096

func (r *run) learn(p place) {
	if len(r.learned) >= learnedMax {
		clear(r.learned)
	}
	r.learned[p] = true
}

// check asks who is at a place, and hands it over if that is the peer that is said to be there.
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

// trouble says what keeps this node from finding others on the LAN, or them from finding it.
func (r *run) trouble() error {
	if r.none != nil || len(r.posts) == 0 {
		return r.none
	}
	if !slices.ContainsFunc(r.posts, func(p *post) bool { return p.link.wired }) {
		return fmt.Errorf("no network interface is connected (%s)", r.posts[0].link.name)
	}
	if !slices.ContainsFunc(r.posts, func(p *post) bool { return p.failed == nil }) {
		return fmt.Errorf("other nodes cannot be looked for on the LAN: %w", r.posts[0].failed)
	}
	return nil
}
