package peerlink

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// Timeouts and limits of a table.
const (
	dialTimeout = 5 * time.Second
	maxDials    = 16               // maximum number of concurrent dials
	yieldTime   = time.Second      // delay before the larger identity dials a shared link, which the smaller one should dial
	steadyAfter = 10 * time.Second // a link that ends earlier counts as a failed attempt
	idleAfter   = 30 * time.Second // an unneeded link is closed after this time
)

var pauses = backoff.Exponential(250*time.Millisecond, 15*time.Second)

// ErrReplaced reports that the peer has opened another link, which replaces this one.
var ErrReplaced = errors.New("another link to the peer took over")

// User is the service's handler of one link.
type User interface {
	// Serve reads and handles frames until the link fails, and returns the error.
	Serve() error

	// Ended reports that the link is no longer in the table. The service's lock is held.
	Ended(why error)
}

// Config configures a table.
type Config[U User] struct {
	Frames
	Host     transport.Host
	Logger   *slog.Logger
	Protocol string

	// Shared makes both peers use the same link, whichever dialed it. The node with the smaller identity
	// dials; the other one dials only if it gets no link within a second. If both dial at once, the link of
	// the smaller identity remains. A dial that completes after the peer's link was accepted is dropped.
	// Doubled is the close code of replaced and dropped links.
	Shared  bool
	Doubled link.Code

	// Open returns the handler of a new link. The service's lock is held.
	Open func(*Link) U

	// Changed is called when a link was opened or closed, a dial has failed, or a peer can be reached again.
	// The service should then call Need, Keep and Tend again. Changed must not block.
	Changed func()
}

// Table holds the links of a service. The service's lock, which is passed to [Open], guards the table: the
// caller must hold it for all methods except Close.
type Table[U User] struct {
	cfg  Config[U]
	lock sync.Locker

	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup // dials and the links that they opened
	unwatch func()

	peers  map[id.PeerID]*peer[U]
	dials  int
	closed bool
}

// peer is a node to which a link is open, needed, or was recently needed.
type peer[U User] struct {
	id      id.PeerID
	link    *Link // nil: none
	user    U
	dialing bool
	needed  time.Time // latest call of Need or Keep
	missed  time.Time // since when a needed link is missing; zero if none is
	failure Failure
}

// Failure describes the failed attempts to reach a peer since the last link.
type Failure struct {
	backoff.State
	Err error // error of the latest attempt
}

// Open returns a table, which must be closed. If its links are shared, it handles the protocol on the host.
func Open[U User](lock sync.Locker, cfg Config[U]) *Table[U] {
	t := &Table[U]{cfg: cfg, lock: lock, peers: make(map[id.PeerID]*peer[U])}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	if cfg.Shared {
		cfg.Host.Handle(cfg.Protocol, t.accept)
	}
	t.unwatch = cfg.Host.Watch(t.watch)
	return t
}

// Get returns the handler of the link to a peer. ok is false if there is no link.
func (t *Table[U]) Get(who id.PeerID) (user U, ok bool) {
	if p := t.peers[who]; p != nil && p.link != nil {
		return p.user, true
	}
	return user, false
}

// All returns the handlers of all links.
func (t *Table[U]) All() iter.Seq[U] {
	return func(yield func(U) bool) {
		for _, p := range t.peers {
			if p.link != nil && !yield(p.user) {
				return
			}
		}
	}
}

// Need reports that a link to the peer is needed now. If there is none, Need dials in the background, or
// returns the time at which it may: the caller must then call it again.
func (t *Table[U]) Need(who id.PeerID, now time.Time) (due time.Time) {
	p := t.peer(who)
	p.needed = now
	if p.link != nil || p.dialing || t.closed {
		return time.Time{}
	}
	if p.missed.IsZero() {
		p.missed = now
	}
	due = p.failure.NextAttempt
	if t.cfg.Shared && t.cfg.Host.ID().Compare(who) > 0 {
		if yield := p.missed.Add(yieldTime); due.Before(yield) {
			due = yield
		}
	}
	if now.Before(due) {
		return due
	}
	if t.dials < maxDials { // otherwise the caller tries again when a dial ends and calls Changed
		p.dialing = true
		t.dials++
		t.wg.Go(func() { t.dial(p) })
	}
	return time.Time{}
}

// Keep reports that an existing link to the peer is needed now. It does not dial.
func (t *Table[U]) Keep(who id.PeerID, now time.Time) {
	if p := t.peers[who]; p != nil {
		p.needed = now
	}
}

// Retry resets the back-off for a peer.
func (t *Table[U]) Retry(who id.PeerID) {
	if p := t.peers[who]; p != nil {
		p.failure = Failure{}
	}
}

// Failure returns the failed attempts to reach a peer. ok is false if there is a link or no attempt has
// failed.
func (t *Table[U]) Failure(who id.PeerID) (f Failure, ok bool) {
	if p := t.peers[who]; p != nil && p.link == nil {
		f = p.failure
	}
	return f, f.Failures > 0
}

// Tend sends pings, closes idle links and forgets unneeded peers. Call it after Need and Keep for all needed
// peers, with the same time. If it returns true, call it again in about a second.
func (t *Table[U]) Tend(now time.Time) (again bool) {
	for who, p := range t.peers {
		switch {
		case p.link != nil && now.Sub(p.needed) > idleAfter:
			idle := p.link
			p.failure = Failure{}
			p.drop(&link.CloseError{Code: link.CodeSuccess})
			idle.Abort(link.CodeSuccess)
		case p.link != nil:
			p.link.KeepAlive()
		case p.dialing || p.needed.Equal(now):
		case now.Before(p.failure.NextAttempt): // it may be needed again soon
			p.missed = time.Time{}
		default:
			delete(t.peers, who)
		}
	}
	return len(t.peers) > 0
}

// Close closes all links and waits for the goroutines of the table. With flush, buffered frames are sent
// first. The caller must not hold the lock.
func (t *Table[U]) Close(flush bool) {
	t.lock.Lock()
	t.closed = true
	var links []*Link
	for _, p := range t.peers {
		if p.link != nil {
			links = append(links, p.link)
		}
	}
	t.lock.Unlock()
	t.unwatch()
	t.cancel()
	if t.cfg.Shared {
		t.cfg.Host.Handle(t.cfg.Protocol, transport.Refuse)
	}
	for _, l := range links {
		if flush {
			t.wg.Go(func() { l.Close() })
		} else {
			l.Abort(link.CodeCancelled)
		}
	}
	t.wg.Wait()
}

func (t *Table[U]) peer(who id.PeerID) *peer[U] {
	p := t.peers[who]
	if p == nil {
		p = &peer[U]{id: who}
		t.peers[who] = p
	}
	return p
}

// watch resets the back-off for a peer that has connected.
func (t *Table[U]) watch(ev transport.Event) {
	if ev.Kind == transport.Connected {
		t.lock.Lock()
		t.Retry(ev.Peer)
		t.lock.Unlock()
		t.cfg.Changed()
	}
}

func (t *Table[U]) dial(p *peer[U]) {
	ctx, cancel := context.WithTimeout(t.ctx, dialTimeout)
	s, err := t.cfg.Host.Open(ctx, p.id, t.cfg.Protocol)
	cancel()
	t.lock.Lock()
	p.dialing = false
	t.dials--
	if err != nil {
		p.failed(err, time.Now())
		t.lock.Unlock()
		if t.ctx.Err() == nil {
			t.cfg.Logger.Debug("cannot open a link", "protocol", t.cfg.Protocol, "peer", p.id, "err", err)
		}
		t.cfg.Changed()
		return
	}
	t.run(p, s, true)
}

// accept handles a stream that a peer has opened.
func (t *Table[U]) accept(s transport.Stream) {
	t.lock.Lock()
	t.run(t.peer(s.Peer()), s, false)
}

// run adds a stream as the link to its peer, unless it must be refused, and serves it until it ends. The
// caller holds the lock, and run releases it.
func (t *Table[U]) run(p *peer[U], s transport.Stream, dialed bool) {
	code := t.admitLocked(p, dialed)
	if code != 0 {
		t.lock.Unlock()
		s.Abort(code)
		return
	}
	l := New(s, t.cfg.Frames)
	l.Dialed = dialed
	user := t.cfg.Open(l)
	p.link, p.user, p.missed, p.needed = l, user, time.Time{}, l.Since
	t.lock.Unlock()
	t.cfg.Changed()

	l.Run(t.cfg.Host, t.cfg.Logger, func() error {
		err := user.Serve()
		t.lock.Lock()
		if p.link == l {
			if now := time.Now(); now.Sub(l.Since) < steadyAfter {
				p.failed(err, now)
			} else {
				p.failure = Failure{}
			}
			p.drop(err)
		}
		t.lock.Unlock()
		t.cfg.Changed()
		return err
	})
}

// admitLocked removes an existing link in favour of a new one, or returns the code to refuse the new one
// with.
func (t *Table[U]) admitLocked(p *peer[U], dialed bool) link.Code {
	if t.closed {
		return link.CodeShutdown
	}
	old := p.link
	if old == nil {
		return 0
	}
	// A link that this node has dialed is dropped if the peer's link was accepted first: the peer has not seen the new
	// one. Of two links that the peer has seen, the preferred one remains. If the peer dialed both, the later one
	// remains: the peer dialed again because the older one is dead.
	preferred := t.cfg.Host.ID().Compare(p.id) < 0 // the one that this node dials
	if dialed || old.Dialed && preferred {
		return t.cfg.Doubled
	}
	p.drop(ErrReplaced)
	old.Abort(t.cfg.Doubled)
	return 0
}

// drop removes the link from the peer and informs its handler.
func (p *peer[U]) drop(why error) {
	var none U
	user := p.user
	p.link, p.user = nil, none
	user.Ended(why)
}

// failed records a failed dial, or a link that ended too early.
func (p *peer[U]) failed(err error, now time.Time) {
	p.failure.Err = err
	p.failure.RecordFailure(pauses, now)
}
