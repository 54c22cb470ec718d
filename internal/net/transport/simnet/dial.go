package simnet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// hello is the first message of each side. It carries the secrets themselves, where a real transport sends a proof.
type hello struct {
	network     id.ID
	versions    transport.Versions
	incarnation transport.Incarnation
	secrets     []string // transport.NoSecret in an open network
}

// dial is a host's attempt to connect to a peer, shared by all calls that wait for it. It tries all addresses
// concurrently.
type dial struct {
	host            *host
	peer            id.PeerID
	tried           []string
	sentIncarnation transport.Incarnation // the incarnation in the latest hello
	pending         int
	rejection       error // the last rejection with a close code
	otherPeer       error // set if a different peer responded
	done            chan struct{}
	err             error // valid after done is closed
}

func (h *host) Connect(ctx context.Context, addr id.PeerAddr) error {
	d, err := h.dial(ctx, addr)
	if d == nil || err != nil {
		return err
	}
	if !chans.Wait(ctx, d.done) {
		return fmt.Errorf("simnet: connect to %s: %w", addr.ID.Short(), context.Cause(ctx))
	}
	return d.err
}

// dial returns the attempt to wait for, or nil if the host is already connected.
func (h *host) dial(ctx context.Context, addr id.PeerAddr) (*dial, error) {
	if addr.ID == h.id {
		return nil, transport.ErrSelf
	}
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	for h.f.paused[h.id] && !h.closed {
		resumed := h.resumed
		h.f.mu.Unlock()
		chans.Wait(ctx, resumed)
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
		if len(addr.Addrs)+len(h.addrBook[addr.ID]) == 0 {
			return nil, fmt.Errorf("simnet: connect to %s: %w", addr.ID.Short(), transport.ErrNoAddress)
		}
		d = &dial{host: h, peer: addr.ID, done: make(chan struct{})}
		h.dials[addr.ID] = d
	}
	for _, a := range slices.Concat(addr.Addrs, h.addrBook[addr.ID]) {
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
	d.sentIncarnation = mine.incarnation
	e.send(controlSize, func() { e.other.handleDial(addr, mine, sent) })
	f.after(f.opts.DialTimeout, func() {
		if e.state == handshaking {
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
	return hello{h.cfg.Network, h.cfg.Versions, h.Incarnation(), h.secrets()}
}

// attemptFailed records that a connection of this dial closed before it became usable.
func (d *dial) attemptFailed(cause *link.CloseError) {
	if cause.Remote && cause.Code == link.CodeSupplanted && d.sentIncarnation < d.host.Incarnation() && !d.host.closed {
		again := d.tried
		d.tried = nil
		for _, a := range again {
			d.try(a)
		}
	}
	if cause.Code != link.CodeTimeout && cause.Code != link.CodeUnexpectedClose {
		d.rejection = cause
	}
	d.pending--
	if d.pending > 0 {
		return
	}
	err := d.rejection
	if err == nil {
		err = fmt.Errorf("%w: %w", transport.ErrUnreachable, cmp.Or(d.otherPeer, error(cause)))
	}
	d.finish(fmt.Errorf("simnet: connect to %s: %w", d.peer.Short(), err))
}

// errUnreachable is the result of dialing an address at which the peer does not listen.
var errUnreachable = &link.CloseError{Code: link.CodeUnexpectedClose, Remote: true}

// handleDial handles a dial that arrives at an address. e is the idle acceptor.
func (e *endpoint) handleDial(addr string, theirs hello, sent time.Time) {
	p := e.f.bindings[addr]
	if p == nil || p.host == nil || p.host.id != e.self {
		e.state = handshaking
		var other *transport.OtherPeerError
		if p != nil && p.host != nil {
			other = &transport.OtherPeerError{Peer: p.host.id, Addr: addr}
		}
		e.send(controlSize, func() {
			if other != nil {
				e.other.dial.otherPeer = other
			}
			e.other.closeLocal(errUnreachable)
		})
		e.closeLocal(errUnreachable)
		return
	}
	h := p.host
	e.host, e.state, e.incarnation, e.versions = h, handshaking, theirs.incarnation, theirs.versions
	if code, ok := h.checkHello(e.peer, theirs); !ok {
		e.reject(code)
		return
	}
	mine, replied := h.hello(), time.Now()
	e.f.after(e.f.opts.DialTimeout, func() {
		if e.state == handshaking {
			e.close(link.CodeTimeout)
		}
	})
	e.send(controlSize, func() { e.other.handleHello(mine, sent, replied) })
}

// handleHello handles the acceptor's hello. e is the dialer.
func (e *endpoint) handleHello(theirs hello, sent, replied time.Time) {
	e.incarnation, e.versions = theirs.incarnation, theirs.versions
	if code, ok := e.host.checkHello(e.peer, theirs); !ok {
		e.reject(code)
		return
	}
	e.send(controlSize, func() {
		if o := e.other; o.state == handshaking {
			// The peer may have been banned or superseded since its hello was checked.
			if code, ok := o.host.checkPeer(o.peer, o.incarnation); !ok {
				o.reject(code)
				return
			}
			o.establish(time.Since(replied))
		}
	})
	e.establish(time.Since(sent))
}

// reject rejects the peer during the hello.
func (e *endpoint) reject(code link.Code) {
	e.reportRejection(e.closeError(code))
	e.close(code)
}

// closeError returns this side's error for a close code.
func (e *endpoint) closeError(code link.Code) *link.CloseError {
	if code == link.CodeIncompatibleVersion {
		_, cause := e.host.cfg.Versions.Negotiate(e.other.host.cfg.Versions)
		return cause
	}
	return &link.CloseError{Code: code}
}

// reportRejection logs and emits a rejection by either side.
func (e *endpoint) reportRejection(cause *link.CloseError) {
	e.host.log.Info("peer rejected", "peer", e.peer, "reason", cause.Reason())
	e.host.emit(transport.Event{Kind: transport.Rejected, Peer: e.peer, Code: cause.Code, Detail: cause.Detail, Incarnation: e.incarnation})
}

// checkHello returns true if a hello is acceptable, or else the code with which to reject it.
func (h *host) checkHello(peer id.PeerID, theirs hello) (link.Code, bool) {
	switch {
	case theirs.network != h.cfg.Network:
		return link.CodeDifferentNetwork, false
	case !h.sharesSecret(theirs.secrets):
		return link.CodeBadProof, false
	}
	if _, err := h.cfg.Versions.Negotiate(theirs.versions); err != nil {
		return err.Code, false
	}
	return h.checkPeer(peer, theirs.incarnation)
}

func (h *host) secrets() []string {
	if h.cfg.Secret == "" {
		return []string{transport.NoSecret}
	}
	return append([]string{h.cfg.Secret}, h.cfg.FormerSecrets...)
}

// sharesSecret reports whether the host has a secret in common with a peer, or both accept peers without a secret.
func (h *host) sharesSecret(theirs []string) bool {
	return slices.ContainsFunc(h.secrets(), func(s string) bool { return slices.Contains(theirs, s) })
}

func (h *host) checkPeer(peer id.PeerID, incarnation transport.Incarnation) (link.Code, bool) {
	switch {
	case h.isBanned(peer):
		return link.CodeBanned, false
	case incarnation < h.newest[peer].incarnation:
		return link.CodeSupplanted, false
	}
	return 0, true
}
