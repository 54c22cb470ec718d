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
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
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
		d.neighbors.dialFailed(p, err)
		return
	}
	if !d.streams.track(s) {
		d.neighbors.dialFailed(p, &link.CloseError{Code: link.CodeOverloaded})
		return
	}
	go func() { // Close waits for this goroutine through streamSet
		defer d.streams.untrack(s)
		n, r, err := d.greetOutbound(s)
		if err != nil {
			d.abortStream(s, err)
			d.neighbors.dialFailed(p, err)
			return
		}
		d.runLink(n, r)
	}()
}

// greetOutbound exchanges greetings on an outbound stream and registers the link.
func (d *Discovery) greetOutbound(s transport.Stream) (*neighbor, *link.Reader, error) {
	s.SetReadDeadline(time.Now().Add(greetTimeout))
	n := newNeighbor(s, true)
	r := link.NewReader(s, wire.MaxGossipFrame)
	d.neighbors.greet(n)
	if _, err := d.readGreeting(s, r); err != nil {
		n.w.Abort(link.CodeOf(err))
		return nil, nil, err
	}
	if !d.neighbors.addOutbound(n) {
		n.w.Abort(link.CodeSuccess)
		return nil, nil, &link.CloseError{Code: link.CodeSuccess}
	}
	return n, r, nil
}

// serveGossip handles a link that a peer opened.
func (d *Discovery) serveGossip(s transport.Stream) {
	if !d.streams.track(s) {
		return
	}
	defer d.streams.untrack(s)
	s.SetReadDeadline(time.Now().Add(greetTimeout))
	r := link.NewReader(s, wire.MaxGossipFrame)
	g, err := d.readGreeting(s, r)
	if err != nil {
		d.abortStream(s, err)
		return
	}
	n, code := d.neighbors.admit(s, g.Isolated)
	if n == nil {
		s.Abort(code)
		return
	}
	d.runLink(n, r)
}

func newNeighbor(s transport.Stream, dialed bool) *neighbor {
	return &neighbor{
		peer:   s.Peer(),
		dialed: dialed,
		stream: s,
		w:      link.NewWriter(s, link.WriterConfig{MaxFrame: wire.MaxGossipFrame, Buffer: linkBufferBytes}),
		done:   make(chan struct{}),
		sentAt: time.Now(),
	}
}

// readGreeting reads the peer's greeting and applies the entry in it.
func (d *Discovery) readGreeting(s transport.Stream, r *link.Reader) (*wire.Greeting, error) {
	f, err := readFrame(r)
	if err != nil {
		return nil, err
	}
	g, ok := f.(*wire.Greeting)
	if !ok {
		return nil, violation("got %T, want a greeting", f)
	}
	if err := d.applySenderEntry(g.Self, s.Peer()); err != nil {
		return nil, err
	}
	d.checkClockDrift(s.Peer(), time.UnixMilli(g.Clock))
	return g, nil
}

// applySenderEntry applies the entry with which a peer introduces itself. An error means that the stream must be
// closed.
func (d *Discovery) applySenderEntry(u wire.Update, from PeerID) error {
	if u.Peer() != from {
		return violation("introduced itself as %s", u.Peer().Short())
	}
	out, err := d.applyUpdate(u, from, nil)
	if err != nil {
		return err
	}
	return checkSenderOutcome(out)
}

// checkSenderOutcome returns an error if the outcome of applying a peer's entry rules out a link to that peer.
func checkSenderOutcome(out catalog.Outcome) error {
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
type violationError struct{ what string }

func (e *violationError) Error() string { return "protocol violation: " + e.what }

func violation(format string, args ...any) error {
	return &violationError{fmt.Sprintf(format, args...)}
}

func readFrame(r *link.Reader) (wire.Frame, error) {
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
func (d *Discovery) abortStream(s transport.Stream, err error) {
	code := link.CodeOf(err)
	cause, isViolation := errors.AsType[*violationError](err)
	closed, isClosed := errors.AsType[*link.CloseError](err)
	switch {
	case !isClosed || !closed.Remote:
	case closed.Code == link.CodeDeparted:
		d.raiseIncarnation()
	case isRejection(closed.Code):
		d.onRejected(s.Peer(), closed)
	}
	switch {
	case errors.Is(err, wire.ErrBadSignature):
		s.Abort(link.CodeProtocolViolation)
		d.scores.ban(s.Peer(), err.Error())
		return
	case isViolation:
		code = link.CodeProtocolViolation
		d.scores.penalize(s.Peer(), cause.what)
	case isClosed && !closed.Remote && closed.Code == link.CodeFrameTooLarge:
		d.scores.penalize(s.Peer(), "frame too large")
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
func (d *Discovery) runLink(n *neighbor, r *link.Reader) {
	d.host.Protect(n.peer, protocolGossip)
	d.log.Debug("neighbor up", "peer", n.peer, "dialled", n.dialed)
	r.SetIdleTimeout(n.stream, linkIdleTimeout)
	err := d.readLink(n, r)
	if errors.Is(err, io.EOF) {
		ctx, cancel := context.WithTimeout(context.Background(), linkCloseTimeout)
		n.w.Close(ctx)
		cancel()
		n.stream.Close()
	} else {
		d.abortStream(n.stream, err)
		n.w.Abort(link.CodeOf(err))
	}
	close(n.done)
	if d.neighbors.remove(n, !errors.Is(err, io.EOF)) {
		d.host.Unprotect(n.peer, protocolGossip)
	}
	d.log.Debug("neighbor down", "peer", n.peer, "reason", err)
}

func (d *Discovery) readLink(n *neighbor, r *link.Reader) error {
	limiter := rate.NewLimiter(workRate, workBurst)
	for {
		f, err := readFrame(r)
		if err != nil {
			return err
		}
		switch f := f.(type) {
		case wire.Updates:
			err = d.applyGossip(n, f, limiter)
		case wire.Wants:
			limiter.WaitN(d.loopCtx, len(f)) // fails only during shutdown
			d.serveWants(n, f)
		case wire.Neighbors:
			d.neighbors.setNeighborsOf(n, f)
		case wire.KeepAlive:
		default:
			err = violation("unexpected frame %T on a gossip link", f)
		}
		if err != nil {
			return err
		}
	}
}

// applyGossip applies a neighbor's updates. If a heartbeat refers to an unknown entry, it requests that entry.
func (d *Discovery) applyGossip(n *neighbor, updates wire.Updates, limiter *rate.Limiter) error {
	var wants wire.Wants
	for _, u := range updates {
		out, err := d.applyUpdate(u, n.peer, nil)
		if err != nil {
			return err
		}
		if u.Peer() == n.peer {
			if err := checkSenderOutcome(out); err != nil {
				return err
			}
		}
		if out.Verdict == catalog.Missing {
			wants = append(wants, u.Peer())
		}
		if out.Verdict.Changed() || out.Verdict == catalog.Held || out.Verdict == catalog.Conflict {
			limiter.Wait(d.loopCtx)
		}
	}
	switch {
	case len(wants) > wire.MaxWants:
		d.neighbors.scheduleSync(n)
	case len(wants) > 0:
		d.neighbors.sendTo(n, wants.Append(nil))
	}
	return nil
}

func (d *Discovery) serveWants(n *neighbor, wants wire.Wants) {
	for _, p := range wants {
		if u, ok := d.store.lookup(p); ok {
			d.neighbors.sendTo(n, wire.Updates{u}.Append(nil))
		}
	}
}

// greet queues this node's greeting as the first frame of a link.
func (ns *neighborSet) greet(n *neighbor) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.greetLocked(n)
}

func (ns *neighborSet) greetLocked(n *neighbor) {
	g := wire.Greeting{Isolated: ns.core.Len() == 0, Clock: max(0, ns.d.env.Clock().UnixMilli()), Self: ns.d.store.local()}
	ns.send(n, time.Now(), g.Append(nil))
}

// admit turns an inbound stream into a link. If it rejects the stream, it returns nil and a close code.
func (ns *neighborSet) admit(s transport.Stream, isolated bool) (*neighbor, link.Code) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if ns.closing {
		return nil, link.CodeShutdown
	}
	decision, drop := ns.core.Incoming(s.Peer(), isolated)
	switch decision {
	case overlay.Duplicate:
		return nil, link.CodeSuccess
	case overlay.Full:
		return nil, link.CodeOverloaded
	}
	if n := ns.links[drop]; n != nil {
		ns.closeLink(n)
	}
	n := newNeighbor(s, false)
	ns.greetLocked(n)
	ns.addLocked(n)
	return n, 0
}

// addOutbound turns an outbound stream into a link. It returns false if an existing link takes precedence or the node
// is closing.
func (ns *neighborSet) addOutbound(n *neighbor) bool {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if ns.closing || !ns.core.Replaces(n.peer, true) {
		return false
	}
	n.needsSync = true // the dialer initiates a sync to catch up
	ns.addLocked(n)
	return true
}

func (ns *neighborSet) addLocked(n *neighbor) {
	if old := ns.links[n.peer]; old != nil {
		ns.closeLink(old)
	}
	ns.links[n.peer] = n
	ns.core.Up(n.peer, n.dialed, time.Now())
	ns.d.metrics.neighbors.set(len(ns.links))
	ns.wake()
}

// remove unregisters a link. It returns false if another link has already replaced it.
func (ns *neighborSet) remove(n *neighbor, failed bool) bool {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if ns.links[n.peer] != n {
		return false
	}
	delete(ns.links, n.peer)
	ns.core.Down(n.peer, failed && !n.closing, time.Now())
	ns.d.metrics.neighbors.set(len(ns.links))
	ns.wake()
	return true
}

// dialFailed records a dial that did not result in a link.
func (ns *neighborSet) dialFailed(p PeerID, err error) {
	ns.d.conns.onDialFailure(p, err)
	if ns.d.loopCtx.Err() == nil {
		ns.d.log.Debug("failed to open a gossip link", "peer", p, "err", err)
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if link.CodeOf(err) == link.CodeSuccess {
		ns.core.Unneeded(p, time.Now())
	} else {
		ns.core.Failed(p, time.Now())
	}
	ns.wake()
}

func (ns *neighborSet) sendTo(n *neighbor, body []byte) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.send(n, time.Now(), body)
}

func (ns *neighborSet) scheduleSync(n *neighbor) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	n.needsSync = true
	ns.wake()
}
