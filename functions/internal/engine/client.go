package engine

import (
	"context"
	"fmt"
	"sync"
	"time"
	"unique"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
)

// linkIdleTimeout is how long a link without calls stays open.
const linkIdleTimeout = 5 * time.Minute

// client is the caller's end of a link to a peer that serves functions. It implements peerlink.Handler.
type client struct {
	*peerlink.Link
	svc *Service

	mu           sync.Mutex          // guards all following fields
	lastCall     uint64              // number of the most recent call
	calls        map[uint64]*pending // calls in flight by number; nil once the link is closed
	bindings     map[unique.Handle[signature]]*clientBinding
	lastBinding  uint64    // number of the most recent binding
	bindingBytes int       // total wire.BindingSize of the bindings
	lastUsed     time.Time // when the most recent call was sent
	closed       bool      // the peer is shutting down and starts no more calls
}

// signature is a function together with a caller's types. Callers with the same signature share a binding.
type signature struct {
	function          id.ID
	request, response string
}

// clientBinding is the number that identifies a signature on a link.
type clientBinding struct {
	number   uint64
	response string // the handler's response type; empty if it is the requested type
}

// openClient returns the client for a new link. The caller holds s.mu.
func (s *Service) openClient(l *peerlink.Link) *client {
	l.Control((&wire.Frame{Kind: wire.KindPreface, Network: s.node.Network}).Append)
	return &client{Link: l, svc: s, calls: make(map[uint64]*pending), bindings: make(map[unique.Handle[signature]]*clientBinding), lastUsed: time.Now()}
}

// inUse reports whether the link has calls in flight or has been used within linkIdleTimeout.
func (c *client) inUse(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.calls) > 0 || now.Sub(c.lastUsed) < linkIdleTimeout
}

var errTooManyTypes = fmt.Errorf("%w: too many different functions and types in flight to the node", ErrNotBegun)

// sendCall sends a call and returns its number. After an error, the peer has not received the call.
func (c *client) sendCall(ctx context.Context, sig unique.Handle[signature], p *pending, request []byte) (number uint64, err error) {
	c.mu.Lock()
	if c.calls == nil || c.closed {
		c.mu.Unlock()
		return 0, errTryOther
	}
	b := c.bindings[sig]
	if b == nil {
		if b, err = c.bindLocked(sig.Value()); err != nil {
			c.mu.Unlock()
			return 0, err
		}
		c.bindings[sig] = b
	}
	p.binding = b
	c.lastCall++
	number = c.lastCall
	c.calls[number] = p
	c.lastUsed = time.Now()
	f := wire.Frame{Kind: wire.KindCall, Call: number, Binding: b.number}
	if deadline, ok := ctx.Deadline(); ok {
		f.Timeout = uint64(max(1, deadline.Sub(c.lastUsed).Microseconds()))
	}
	c.mu.Unlock()
	c.propagate(ctx, &f)
	if p.upload, err = sendMessage(ctx, c.Link, &f, request, nil); err != nil {
		c.forget(number)
		return 0, errTryOther
	}
	return number, nil
}

// bindLocked sends the binding of a signature.
func (c *client) bindLocked(s signature) (*clientBinding, error) {
	size := wire.BindingSize(s.request, s.response)
	if c.bindingBytes+size > wire.MaxBindings {
		c.unbindLocked()
	}
	if c.bindingBytes+size > wire.MaxBindings {
		return nil, errTooManyTypes
	}
	c.bindingBytes += size
	c.lastBinding++
	b := &clientBinding{number: c.lastBinding}
	if !c.Control((&wire.Frame{Kind: wire.KindBind, Binding: b.number, Function: s.function, Request: s.request, Response: s.response}).Append) {
		return nil, errTryOther
	}
	return b, nil
}

// unbindLocked removes the bindings that have no calls in flight.
func (c *client) unbindLocked() {
	used := make(map[*clientBinding]bool)
	for _, p := range c.calls {
		used[p.binding] = true
	}
	for sig, b := range c.bindings {
		if !used[b] && c.Control((&wire.Frame{Kind: wire.KindUnbind, Binding: b.number}).Append) {
			delete(c.bindings, sig)
			c.bindingBytes -= wire.BindingSize(sig.Value().request, sig.Value().response)
		}
	}
}

// forget removes a call in flight. It returns false if the call has already completed.
func (c *client) forget(number uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, inFlight := c.calls[number]
	delete(c.calls, number)
	return inFlight
}

// cancel cancels a call at the handler.
func (c *client) cancel(number uint64) {
	if c.forget(number) {
		c.Control((&wire.Frame{Kind: wire.KindCancel, Call: number}).Append)
	}
}

// sendCredit reports to the handler how many bytes of a stream have been consumed in total.
func (c *client) sendCredit(number, size uint64) {
	c.Control((&wire.Frame{Kind: wire.KindCredit, Call: number, Size: size}).Append)
}

// Serve implements peerlink.Handler.
func (c *client) Serve() error {
	var f wire.Frame
	for {
		body, err := c.In.Next()
		if err != nil {
			return err
		}
		if err := f.Decode(body); err != nil {
			return err
		}
		if err := c.handle(&f); err != nil {
			return err
		}
	}
}

func (c *client) handle(f *wire.Frame) error {
	switch f.Kind {
	case wire.KindPing:
		return nil
	case wire.KindBound:
		c.mu.Lock()
		defer c.mu.Unlock()
		for sig, b := range c.bindings {
			if b.number == f.Binding {
				b.response = f.Response
				if f.Response == sig.Value().response { // the type has changed back
					b.response = ""
				}
			}
		}
		return nil
	case wire.KindClosed:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.closed = true
		for number, p := range c.calls {
			if p.missing == 0 { // otherwise the rest of the response will still arrive
				delete(c.calls, number)
				p.result <- result{failure: newRejection(wire.Busy, link.CodeShutdown, "")}
			}
		}
		return nil
	case wire.KindReply, wire.KindItem, wire.KindPart, wire.KindEnd, wire.KindFail:
	default:
		return link.Violation("unexpected frame kind %d from a handler", f.Kind)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.calls[f.Call]
	if p == nil {
		return nil // the call was canceled
	}
	r, ended, err := p.receive(f)
	if ended {
		delete(c.calls, f.Call)
		p.result <- r // the channel is buffered
	}
	return err
}

// OnClose implements peerlink.Handler. It fails all calls in flight.
func (c *client) OnClose(error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.calls {
		p.result <- result{lost: true}
	}
	c.calls = nil
}
