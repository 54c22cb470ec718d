package peerlink

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Timeouts and limits of a table.
const (
	dialTimeout       = 5 * time.Second
	maxDials          = 16               // maximum number of concurrent dials
	sharedDialDelay   = time.Second      // how long the node with the larger id waits for its peer to dial a shared link
	minStableLifetime = 10 * time.Second // a link that closes earlier counts as a failed attempt
	idleTimeout       = 30 * time.Second // an unneeded link is closed after this time
)

var dialBackoff = backoff.Exponential(250*time.Millisecond, 15*time.Second)

// ErrReplaced reports that the peer has opened another link, which replaces this one.
var ErrReplaced = errors.New("another link to the peer took over")

// Handler is the service's handler for one link.
type Handler interface {
	// Serve reads and handles frames until the link fails, and returns the error.
	Serve() error

	// OnClose is called with the service's lock held when the link has been removed from the table.
	OnClose(cause error)
}

// Config configures a table.
type Config[U Handler] struct {
	Frames
	Host     transport.Host
	Logger   *slog.Logger
	Protocol string

	// Shared makes both peers use the same link, regardless of which peer dialed it. The node with the smaller id
	// dials. The other node dials only if no link arrives within a second. If both dial simultaneously, the link of the
	// smaller id wins. A dial that completes after the peer's link was accepted is dropped.
	Shared bool

	// DuplicateCode is the close code for replaced and dropped links.
	DuplicateCode link.Code

	// Open returns the handler of a new link. The service's lock is held.
	Open func(*Link) U

	// Changed is called when a link was opened or closed, a dial has failed, or a peer has reconnected. The service
	// should then call Need, Keep and Tick again. Changed must not block.
	Changed func()
}

// Table holds the links of a service. The service's lock, which is passed to [Open], guards the table: the
// caller must hold it for all methods except Close.
//
// Table is an interface because the methods of a generic struct are compiled again in every package that can reach it.
type Table[U Handler] interface {
	// Get returns the handler of the link to a peer. ok is false if there is no link.
	Get(peerID id.PeerID) (h U, ok bool)

	// All returns the handlers of all links.
	All() iter.Seq[U]

	// Need records that a link to the peer is needed. If there is no link, Need dials in the background. If it is too early
	// to dial, Need returns the time at which the caller must call it again.
	Need(peerID id.PeerID, now time.Time) (due time.Time)

	// Keep records that an existing link to the peer is still needed. It does not dial.
	Keep(peerID id.PeerID, now time.Time)

	// Retry resets the backoff for a peer.
	Retry(peerID id.PeerID)

	// Failure returns the failed attempts to reach a peer. ok is false if there is a link or no attempt has
	// failed.
	Failure(peerID id.PeerID) (f Failure, ok bool)

	// Tick sends pings, closes idle links and removes unneeded peers. Call it after Need and Keep for all needed peers,
	// with the same time. If it returns true, call it again in about a second.
	Tick(now time.Time) (again bool)

	// Close closes all links and waits for the goroutines of the table. With flush, buffered frames are sent
	// first. The caller must not hold the lock.
	Close(flush bool)
}

// table implements Table.
type table[U Handler] struct {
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
type peer[U Handler] struct {
	id           id.PeerID
	link         *Link // nil if there is no link
	handler      U
	dialing      bool
	neededAt     time.Time // time of the last call of Need or Keep
	missingSince time.Time // when a needed link was first found missing; zero if it is not missing
	failure      Failure
}

// Failure describes the failed attempts to reach a peer since the last link.
type Failure struct {
	backoff.State
	Err error // error of the latest attempt
}

// Open returns a table, which the caller must close. If links are shared, the table registers itself as the host's
// handler for the protocol.
func Open[U Handler](lock sync.Locker, cfg Config[U]) Table[U] {
	t := &table[U]{cfg: cfg, lock: lock, peers: make(map[id.PeerID]*peer[U])}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	if cfg.Shared {
		cfg.Host.Handle(cfg.Protocol, t.accept)
	}
	t.unwatch = cfg.Host.Watch(t.watch)
	return t
}

func (t *table[U]) Get(peerID id.PeerID) (h U, ok bool) {
	if p := t.peers[peerID]; p != nil && p.link != nil {
		return p.handler, true
	}
	return h, false
}

func (t *table[U]) All() iter.Seq[U] {
	return func(yield func(U) bool) {
		for _, p := range t.peers {
			if p.link != nil && !yield(p.handler) {
				return
			}
		}
	}
}

func (t *table[U]) Need(peerID id.PeerID, now time.Time) (due time.Time) {
	p := t.peer(peerID)
	p.neededAt = now
	if p.link != nil || p.dialing || t.closed {
		return time.Time{}
	}
	if p.missingSince.IsZero() {
		p.missingSince = now
	}
	due = p.failure.NextAttempt
	if t.cfg.Shared && t.cfg.Host.ID().Compare(peerID) > 0 {
		if yield := p.missingSince.Add(sharedDialDelay); due.Before(yield) {
			due = yield
		}
	}
	if now.Before(due) {
		return due
	}
	if t.dials < maxDials { // otherwise the caller retries after Changed reports a finished dial
		p.dialing = true
		t.dials++
		t.wg.Go(func() { t.dial(p) })
	}
	return time.Time{}
}

func (t *table[U]) Keep(peerID id.PeerID, now time.Time) {
	if p := t.peers[peerID]; p != nil {
		p.neededAt = now
	}
}

func (t *table[U]) Retry(peerID id.PeerID) {
	if p := t.peers[peerID]; p != nil {
		p.failure = Failure{}
	}
}

func (t *table[U]) Failure(peerID id.PeerID) (f Failure, ok bool) {
	if p := t.peers[peerID]; p != nil && p.link == nil {
		f = p.failure
	}
	return f, f.Failures > 0
}

func (t *table[U]) Tick(now time.Time) (again bool) {
	for peerID, p := range t.peers {
		switch {
		case p.link != nil && now.Sub(p.neededAt) > idleTimeout:
			idle := p.link
			p.failure = Failure{}
			p.drop(&link.CloseError{Code: link.CodeSuccess})
			idle.Abort(link.CodeSuccess)
		case p.link != nil:
			p.link.KeepAlive()
		case p.dialing || p.neededAt.Equal(now):
		case now.Before(p.failure.NextAttempt): // keep the backoff, in case the peer is needed again soon
			p.missingSince = time.Time{}
		default:
			delete(t.peers, peerID)
		}
	}
	return len(t.peers) > 0
}

func (t *table[U]) Close(flush bool) {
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
		t.cfg.Host.Handle(t.cfg.Protocol, transport.Reject)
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

func (t *table[U]) peer(peerID id.PeerID) *peer[U] {
	p := t.peers[peerID]
	if p == nil {
		p = &peer[U]{id: peerID}
		t.peers[peerID] = p
	}
	return p
}

// watch resets the backoff for a peer that has connected.
func (t *table[U]) watch(ev transport.Event) {
	if ev.Kind == transport.Connected {
		t.lock.Lock()
		t.Retry(ev.Peer)
		t.lock.Unlock()
		t.cfg.Changed()
	}
}

func (t *table[U]) dial(p *peer[U]) {
	ctx, cancel := context.WithTimeout(t.ctx, dialTimeout)
	s, err := t.cfg.Host.Open(ctx, p.id, t.cfg.Protocol)
	cancel()
	t.lock.Lock()
	p.dialing = false
	t.dials--
	if err != nil {
		p.recordFailure(err, time.Now())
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
func (t *table[U]) accept(s transport.Stream) {
	t.lock.Lock()
	t.run(t.peer(s.Peer()), s, false)
}

// run adds a stream as the link to its peer, unless it must be rejected, and serves the link until it closes. The
// caller holds the lock, and run releases it.
func (t *table[U]) run(p *peer[U], s transport.Stream, dialed bool) {
	code := t.admitLocked(p, dialed)
	if code != 0 {
		t.lock.Unlock()
		s.Abort(code)
		return
	}
	l := New(s, t.cfg.Frames)
	l.Dialed = dialed
	h := t.cfg.Open(l)
	p.link, p.handler, p.missingSince, p.neededAt = l, h, time.Time{}, l.Since
	t.lock.Unlock()
	t.cfg.Changed()

	l.Run(t.cfg.Host, t.cfg.Logger, func() error {
		err := h.Serve()
		t.lock.Lock()
		if p.link == l {
			if now := time.Now(); now.Sub(l.Since) < minStableLifetime {
				p.recordFailure(err, now)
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

// admitLocked decides whether a new link may be added, and removes the existing link if so. It returns zero, or the
// code with which to reject the new link.
func (t *table[U]) admitLocked(p *peer[U], dialed bool) link.Code {
	if t.closed {
		return link.CodeShutdown
	}
	old := p.link
	if old == nil {
		return 0
	}
	// A link that this node has dialed is dropped if the peer's link was accepted first, because the peer has not seen
	// the new link yet. If the peer has seen both links, the link dialed by the smaller id wins. If the peer dialed
	// both, the newer link wins, because the peer redials only when the older link is dead.
	preferred := t.cfg.Host.ID().Compare(p.id) < 0 // links that this node dials win
	if dialed || old.Dialed && preferred {
		return t.cfg.DuplicateCode
	}
	p.drop(ErrReplaced)
	old.Abort(t.cfg.DuplicateCode)
	return 0
}

// drop removes the link from the peer and notifies its handler.
func (p *peer[U]) drop(cause error) {
	var none U
	h := p.handler
	p.link, p.handler = nil, none
	h.OnClose(cause)
}

// recordFailure records a failed dial or a link that closed too early.
func (p *peer[U]) recordFailure(err error, now time.Time) {
	p.failure.Err = err
	p.failure.RecordFailure(dialBackoff, now)
}
