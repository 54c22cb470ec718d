package discovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// protocolGossip is the protocol ID of links between neighbors.
const protocolGossip = "discovery/gossip/4"

const greetTimeout = 5 * time.Second

// Rate limit for the work that one neighbor can cause, in signature checks and entry lookups per second. Exceeding it
// delays only that neighbor's link.
const (
	workRate  = 1000
	workBurst = 4000
)

// dialLink opens a gossip link to a peer.
func (d *Discovery) dialLink(p PeerID) {
	ctx, cancel := context.WithTimeout(d.loopCtx, dialTimeout)
	defer cancel()
	s, err := d.host.Open(ctx, p, protocolGossip)
	if err != nil {
		d.neighbours.dialFailed(p, err)
		return
	}
	if !d.enter(s) {
		d.neighbours.dialFailed(p, &link.CloseError{Code: link.CodeOverloaded})
		return
	}
	go func() { // Close waits for this goroutine through trackStream
		defer d.leave(s)
		n, r, err := d.greetDialled(s)
		if err != nil {
			d.fail(s, err)
			d.neighbours.dialFailed(p, err)
			return
		}
		d.runLink(n, r)
	}()
}

// greetOutbound exchanges greetings on an outbound stream and registers the link.
func (d *Discovery) greetDialled(s transport.Stream) (*neighbour, *link.Reader, error) {
	s.SetReadDeadline(time.Now().Add(greetTimeout))
	n := d.newNeighbour(s, true)
	r := link.NewReader(s, wire.MaxGossipFrame)
	d.neighbours.greet(n)
	if _, err := d.readGreet(s, r); err != nil {
		n.w.Abort(link.CodeOf(err))
		return nil, nil, err
	}
	if !d.neighbours.up(n) {
		n.w.Abort(link.CodeSuccess)
		return nil, nil, &link.CloseError{Code: link.CodeSuccess}
	}
	return n, r, nil
}

// serveGossip handles a link that a peer opened.
func (d *Discovery) serveGossip(s transport.Stream) {
	if !d.enter(s) {
		return
	}
	defer d.leave(s)
	s.SetReadDeadline(time.Now().Add(greetTimeout))
	r := link.NewReader(s, wire.MaxGossipFrame)
	g, err := d.readGreet(s, r)
	if err != nil {
		d.fail(s, err)
		return
	}
	n, code := d.neighbours.admit(s, g.Lonely)
	if n == nil {
		s.Abort(code)
		return
	}
	d.runLink(n, r)
}

func (d *Discovery) newNeighbour(s transport.Stream, dialled bool) *neighbour {
	return &neighbour{
		peer:    s.Peer(),
		dialled: dialled,
		stream:  s,
		w:       link.NewWriter(s, link.WriterConfig{MaxFrame: wire.MaxGossipFrame, Buffer: linkBuffer}),
		done:    make(chan struct{}),
		said:    time.Now(),
	}
}

// readGreeting reads the peer's greeting and applies the entry in it.
func (d *Discovery) readGreet(s transport.Stream, r *link.Reader) (*wire.Greet, error) {
	f, err := d.readFrame(r)
	if err != nil {
		return nil, err
	}
	g, ok := f.(*wire.Greet)
	if !ok {
		return nil, violation("got %T, want a greeting", f)
	}
	if err := d.takeSelf(g.Self, s.Peer()); err != nil {
		return nil, err
	}
	d.compareClocks(s.Peer(), time.UnixMilli(g.Clock))
	return g, nil
}

// applySenderEntry applies the entry with which a peer introduces itself. An error means that the stream must be
// closed.
func (d *Discovery) takeSelf(u wire.Update, from PeerID) error {
	if u.Peer() != from {
		return violation("introduced itself as %s", u.Peer().Short())
	}
	out, err := d.take(u, from, nil)
	if err != nil {
		return err
	}
	return introduced(out)
}

// checkSenderOutcome returns an error if the outcome of applying a peer's entry rules out a link to that peer.
func introduced(out catalog.Outcome) error {
	switch out.Verdict {
	case catalog.Outdated:
		return violation("introduced itself with an outdated entry")
	case catalog.Gone:
		return &link.CloseError{Code: link.CodeDeparted}
	case catalog.Foreign:
		return &link.CloseError{Code: link.CodeDifferentNetwork}
	}
	return nil
}

// violationError describes behavior that a correct peer never shows.
type errViolation struct{ what string }

func (e *errViolation) Error() string { return "protocol violation: " + e.what }

func violation(format string, args ...any) error { return &errViolation{fmt.Sprintf(format, args...)} }

func (d *Discovery) readFrame(r *link.Reader) (wire.Frame, error) {
	body, err := r.Next()
	if err != nil {
		return nil, err
	}
	f, err := wire.Decode(body)
	if errors.Is(err, wire.ErrIncompatible) {
		return nil, &link.CloseError{Code: link.CodeIncompatibleVersion}
	}
	if err != nil {
		return nil, violation("%v", err)
	}
	return f, nil
}

// abortStream aborts a stream because of err. If the peer is at fault, it also penalizes the peer.
func (d *Discovery) fail(s transport.Stream, err error) {
	code := link.CodeOf(err)
	blame, isViolation := errors.AsType[*errViolation](err)
	closed, isClosed := errors.AsType[*link.CloseError](err)
	switch {
	case !isClosed || !closed.Remote:
	case closed.Code == link.CodeDeparted:
		d.comeBack()
	case isRefusal(closed.Code):
		d.refusedBy(s.Peer(), closed)
	}
	switch {
	case errors.Is(err, wire.ErrBadSignature):
		s.Abort(link.CodeProtocolViolation)
		d.warn("peer banned", s.Peer(), err.Error())
		d.store.refuse("banned")
		d.host.Ban(s.Peer(), banFor)
		return
	case isViolation:
		code = link.CodeProtocolViolation
		d.blame(s.Peer(), blame.what)
	case isClosed && !closed.Remote && closed.Code == link.CodeFrameTooLarge:
		d.blame(s.Peer(), "frame too large")
	case isTimeout(err):
		code = link.CodeTimeout
	}
	s.Abort(code)
}

func isTimeout(err error) bool {
	t, ok := errors.AsType[interface {
		error
		Timeout() bool
	}](err)
	return ok && t.Timeout()
}

// runLink reads from a link until the link closes, and then unregisters it.
func (d *Discovery) runLink(n *neighbour, r *link.Reader) {
	d.host.Protect(n.peer, protocolGossip)
	d.log.Debug("neighbor up", "peer", n.peer, "dialled", n.dialled)
	r.LimitIdle(n.stream, linkIdle)
	err := d.readLink(n, r)
	if errors.Is(err, io.EOF) {
		ctx, cancel := context.WithTimeout(context.Background(), retireGrace)
		n.w.Close(ctx)
		cancel()
		n.stream.Close()
	} else {
		d.fail(n.stream, err)
		n.w.Abort(link.CodeOf(err))
	}
	close(n.done)
	if d.neighbours.down(n, !errors.Is(err, io.EOF)) {
		d.host.Unprotect(n.peer, protocolGossip)
	}
	d.log.Debug("neighbor down", "peer", n.peer, "reason", err)
}

func (d *Discovery) readLink(n *neighbour, r *link.Reader) error {
	allowed := rate.NewLimiter(workRate, workBurst)
	for {
		f, err := d.readFrame(r)
		if err != nil {
			return err
		}
		switch f := f.(type) {
		case wire.Updates:
			err = d.takeFrom(n, f, allowed)
		case wire.Wants:
			allowed.WaitN(d.loopCtx, len(f)) // fails only during shutdown
			d.answerWants(n, f)
		case wire.Alive:
		default:
			err = violation("unexpected frame %T on a gossip link", f)
		}
		if err != nil {
			return err
		}
	}
}

// applyGossip applies a neighbor's updates. If a heartbeat refers to an unknown entry, it requests that entry.
func (d *Discovery) takeFrom(n *neighbour, updates wire.Updates, allowed *rate.Limiter) error {
	var wants wire.Wants
	for _, u := range updates {
		out, err := d.take(u, n.peer, nil)
		if err != nil {
			return err
		}
		if u.Peer() == n.peer {
			if err := introduced(out); err != nil {
				return err
			}
		}
		if out.Verdict == catalog.Missing {
			wants = append(wants, u.Peer())
		}
		if out.Verdict.Changed() || out.Verdict == catalog.Held || out.Verdict == catalog.Conflict {
			allowed.Wait(d.loopCtx)
		}
	}
	switch {
	case len(wants) > wire.MaxWants:
		d.neighbours.compareWithLink(n)
	case len(wants) > 0:
		d.neighbours.sendTo(n, wants.Append(nil))
	}
	return nil
}

func (d *Discovery) answerWants(n *neighbour, wants wire.Wants) {
	for _, p := range wants {
		if u, ok := d.store.lookup(p); ok {
			d.neighbours.sendTo(n, wire.Updates{u}.Append(nil))
		}
	}
}

// greet queues this node's greeting as the first frame of a link.
func (h *neighbours) greet(n *neighbour) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.greetLocked(n)
}

func (h *neighbours) greetLocked(n *neighbour) {
	g := wire.Greet{Lonely: h.core.Len() == 0, Clock: max(0, h.d.env.Clock().UnixMilli()), Self: h.d.store.local()}
	h.send(n, time.Now(), g.Append(nil))
}

// admit turns an inbound stream into a link. If it rejects the stream, it returns nil and a close code.
func (h *neighbours) admit(s transport.Stream, lonely bool) (*neighbour, link.Code) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closing {
		return nil, link.CodeShutdown
	}
	answer, drop := h.core.Incoming(s.Peer(), lonely)
	switch answer {
	case overlay.Duplicate:
		return nil, link.CodeSuccess
	case overlay.Crowded:
		return nil, link.CodeOverloaded
	}
	if n := h.links[drop]; n != nil {
		h.retire(n)
	}
	n := h.d.newNeighbour(s, false)
	h.greetLocked(n)
	h.upLocked(n)
	return n, 0
}

// addOutbound turns an outbound stream into a link. It returns false if an existing link takes precedence or the node
// is closing.
func (h *neighbours) up(n *neighbour) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closing || !h.core.Replaces(n.peer, true) {
		return false
	}
	n.compare = true // the dialer initiates a sync to catch up
	h.upLocked(n)
	return true
}

func (h *neighbours) upLocked(n *neighbour) {
	if old := h.links[n.peer]; old != nil {
		h.retire(old)
	}
	h.links[n.peer] = n
	h.core.Up(n.peer, n.dialled, time.Now())
	h.d.count.neighbours.set(len(h.links))
	h.wake()
}

// remove unregisters a link. It returns false if another link has already replaced it.
func (h *neighbours) down(n *neighbour, failed bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.links[n.peer] != n {
		return false
	}
	delete(h.links, n.peer)
	h.core.Down(n.peer, failed && !n.retired, time.Now())
	h.d.count.neighbours.set(len(h.links))
	h.wake()
	return true
}

// dialFailed records a dial that did not result in a link.
func (h *neighbours) dialFailed(p PeerID, err error) {
	h.d.unreached(p, err)
	if h.d.loopCtx.Err() == nil {
		h.d.log.Debug("failed to open a gossip link", "peer", p, "err", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if link.CodeOf(err) == link.CodeSuccess {
		h.core.Unneeded(p, time.Now())
	} else {
		h.core.Failed(p, time.Now())
	}
	h.wake()
}

func (h *neighbours) sendTo(n *neighbour, body []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.send(n, time.Now(), body)
}

func (h *neighbours) compareWithLink(n *neighbour) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n.compare = true
	h.wake()
}
