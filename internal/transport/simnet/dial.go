package simnet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// hello is what each side shows the other before anything else. A real transport sends a proof of the secret; here the
// secret itself stands for it.
type hello struct {
	network     id.ID
	speaks      transport.Versions
	incarnation transport.Incarnation
	secrets     []string // transport.NoSecret in an open network
}

// dial is a host's attempt to reach a peer, shared by all calls that wait for it. All addresses are tried at once.
type dial struct {
	host    *host
	peer    id.PeerID
	tried   []string
	said    transport.Incarnation // in the latest hello
	pending int
	refused error // the last typed refusal
	other   error // another peer answers
	done    chan struct{}
	err     error // valid after done is closed
}

func (h *host) Connect(ctx context.Context, addr id.PeerAddr) error {
	d, err := h.dial(ctx, addr)
	if d == nil || err != nil {
		return err
	}
	select {
	case <-d.done:
		return d.err
	case <-ctx.Done():
		return fmt.Errorf("simnet: connect to %s: %w", addr.ID.Short(), context.Cause(ctx))
	}
}

// dial returns the attempt to wait for, or nil when there is a connection.
func (h *host) dial(ctx context.Context, addr id.PeerAddr) (*dial, error) {
	if addr.ID == h.id {
		return nil, transport.ErrSelf
	}
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	for h.f.paused[h.id] && !h.closed {
		resumed := h.resumed
		h.f.mu.Unlock()
		select {
		case <-resumed:
		case <-ctx.Done():
		}
		h.f.mu.Lock()
		if ctx.Err() != nil {
			break
		}
	}
	switch {
	case h.closed:
		return nil, transport.ErrClosed
	case ctx.Err() != nil:
		return nil, fmt.Errorf("simnet: connect to %s: %w", addr.ID.Short(), context.Cause(ctx))
	case len(h.conns[addr.ID]) > 0:
		return nil, nil
	case h.isBanned(addr.ID):
		return nil, fmt.Errorf("simnet: connect to %s: %w", addr.ID.Short(), &link.CloseError{Code: link.CodeBanned})
	}
	d := h.dials[addr.ID]
	if d == nil {
		if len(addr.Addrs)+len(h.book[addr.ID]) == 0 {
			return nil, fmt.Errorf("simnet: connect to %s: %w", addr.ID.Short(), transport.ErrNoAddress)
		}
		d = &dial{host: h, peer: addr.ID, done: make(chan struct{})}
		h.dials[addr.ID] = d
	}
	for _, a := range slices.Concat(addr.Addrs, h.book[addr.ID]) {
		d.try(a)
	}
	return d, nil
}

// try dials one address, unless this attempt has already done so.
func (d *dial) try(addr string) {
	if slices.Contains(d.tried, addr) {
		return
	}
	d.tried = append(d.tried, addr)
	d.pending++
	h, f := d.host, d.host.f
	e := f.connect(d)
	mine, sent := h.hello(), time.Now()
	d.said = mine.incarnation
	e.send(controlSize, func() { e.other.dialled(addr, mine, sent) })
	f.after(f.opts.DialTimeout, func() {
		if e.state == greeting {
			e.close(link.CodeTimeout)
		}
	})
}

func (d *dial) finish(err error) {
	if d.host.dials[d.peer] == d {
		delete(d.host.dials, d.peer)
		d.err = err
		close(d.done)
	}
}

func (h *host) hello() hello {
	return hello{h.cfg.Network, h.cfg.Speaks, h.Incarnation(), h.secrets()}
}

// failed records that a connection of this dial ended before it was usable.
func (d *dial) failed(why *link.CloseError) {
	if why.Remote && why.Code == link.CodeSupplanted && d.said < d.host.Incarnation() && !d.host.closed {
		again := d.tried
		d.tried = nil
		for _, a := range again {
			d.try(a)
		}
	}
	if why.Code != link.CodeTimeout && why.Code != link.CodeUnexpectedClose {
		d.refused = why
	}
	if d.pending--; d.pending > 0 {
		return
	}
	err := d.refused
	if err == nil {
		err = fmt.Errorf("%w: %w", transport.ErrUnreachable, cmp.Or(d.other, error(why)))
	}
	d.finish(fmt.Errorf("simnet: connect to %s: %w", d.peer.Short(), err))
}

// errUnreachable ends a dial to an address where the peer is not.
var errUnreachable = &link.CloseError{Code: link.CodeUnexpectedClose, Remote: true}

// dialled is the arrival of a dial at an address. e is the acceptor, still idle.
func (e *end) dialled(addr string, theirs hello, sent time.Time) {
	p := e.f.places[addr]
	if p == nil || p.host == nil || p.host.id != e.self {
		e.state = greeting
		var other *transport.OtherPeerError
		if p != nil && p.host != nil {
			other = &transport.OtherPeerError{Peer: p.host.id, Addr: addr}
		}
		e.send(controlSize, func() {
			if other != nil {
				e.other.dial.other = other
			}
			e.other.broken(errUnreachable)
		})
		e.broken(errUnreachable)
		return
	}
	h := p.host
	e.host, e.state, e.incarnation, e.speaks = h, greeting, theirs.incarnation, theirs.speaks
	if code, ok := h.judge(e.peer, theirs); !ok {
		e.refuse(code)
		return
	}
	mine, replied := h.hello(), time.Now()
	e.f.after(e.f.opts.DialTimeout, func() {
		if e.state == greeting {
			e.close(link.CodeTimeout)
		}
	})
	e.send(controlSize, func() { e.other.greeted(mine, sent, replied) })
}

// greeted is the arrival of the acceptor's hello at the dialler e.
func (e *end) greeted(theirs hello, sent, replied time.Time) {
	e.incarnation, e.speaks = theirs.incarnation, theirs.speaks
	if code, ok := e.host.judge(e.peer, theirs); !ok {
		e.refuse(code)
		return
	}
	e.send(controlSize, func() {
		if o := e.other; o.state == greeting {
			// What was learned since the hello was judged counts too.
			if code, ok := o.host.judgePeer(o.peer, o.incarnation); !ok {
				o.refuse(code)
				return
			}
			o.up(time.Since(replied))
		}
	})
	e.up(time.Since(sent))
}

// refuse turns the other side away.
func (e *end) refuse(code link.Code) {
	e.refused(e.because(code))
	e.close(code)
}

// because returns the reason for a code, as this side sees it.
func (e *end) because(code link.Code) *link.CloseError {
	if code == link.CodeIncompatibleVersion {
		_, why := e.host.cfg.Speaks.Meet(e.other.host.cfg.Speaks)
		return why
	}
	return &link.CloseError{Code: code}
}

// refused reports that one of the two sides turned the other away.
func (e *end) refused(why *link.CloseError) {
	e.host.log.Info("peer refused", "peer", e.peer, "reason", why.Reason())
	e.host.emit(transport.Event{Kind: transport.Refused, Peer: e.peer, Code: why.Code, Detail: why.Detail, Incarnation: e.incarnation})
}

// judge decides on a hello. It returns the code to refuse it with, or true.
func (h *host) judge(peer id.PeerID, theirs hello) (link.Code, bool) {
	switch {
	case theirs.network != h.cfg.Network:
		return link.CodeDifferentNetwork, false
	case !h.knows(theirs.secrets):
		return link.CodeBadProof, false
	}
	if _, err := h.cfg.Speaks.Meet(theirs.speaks); err != nil {
		return err.Code, false
	}
	return h.judgePeer(peer, theirs.incarnation)
}

func (h *host) secrets() []string {
	if h.cfg.Secret == "" {
		return []string{transport.NoSecret}
	}
	return append([]string{h.cfg.Secret}, h.cfg.FormerSecrets...)
}

// knows reports whether the host shares a secret with a peer, or both accept peers without one.
func (h *host) knows(theirs []string) bool {
	return slices.ContainsFunc(h.secrets(), func(s string) bool { return slices.Contains(theirs, s) })
}

func (h *host) judgePeer(peer id.PeerID, incarnation transport.Incarnation) (link.Code, bool) {
	switch {
	case h.isBanned(peer):
		return link.CodeBanned, false
	case incarnation < h.newest[peer].incarnation:
		return link.CodeSupplanted, false
	}
	return 0, true
}
