package engine

import (
	"context"
	"fmt"
	"sync"
	"time"
	"unique"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/peerlink"
)

// idleLink is how long a link without calls stays open.
const idleLink = 5 * time.Minute

// client is the link to a peer with functions. It implements peerlink.Handler.
type client struct {
	*peerlink.Link
	svc     *Service
	version uint8 // the peer's latest protocol version

	mu       sync.Mutex // guards all following fields
	next     uint64
	calls    map[uint64]*pending // nil when the link has ended
	bindings map[unique.Handle[signature]]*bound
	bound    uint64    // number of the latest binding
	texts    int       // total wire.BindingSize of the bindings
	used     time.Time // when the latest call began
	closed   bool      // the peer begins no more calls
}

// signature is a function with the types of a caller. Callers with the same signature share a binding.
type signature struct {
	function          id.ID
	request, response string
}

// bound is the binding of a signature on a link.
type bound struct {
	number   uint64
	response string // type of the answers; empty: the requested one
}

// openClient returns the user of a new link. The service's lock is held.
func (s *Service) openClient(l *peerlink.Link) *client {
	l.Control((&wire.Frame{Kind: wire.KindPreface, Network: s.node.Network}).Append)
	return &client{Link: l, svc: s, version: l.Stream.PeerVersions().Max, calls: make(map[uint64]*pending), bindings: make(map[unique.Handle[signature]]*bound), used: time.Now()}
}

// busy reports whether the link has calls or had one recently.
func (c *client) busy(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.calls) > 0 || now.Sub(c.used) < idleLink
}

var errTooManyTypes = fmt.Errorf("%w: too many functions and types are called there", ErrNotBegun)

// begin sends a call. After an error the other side has not received it.
func (c *client) begin(ctx context.Context, sig unique.Handle[signature], p *pending, request []byte) (number uint64, err error) {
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
	p.bound = b
	c.next++
	number = c.next
	c.calls[number] = p
	c.used = time.Now()
	f := wire.Frame{Kind: wire.KindCall, Call: number, Binding: b.number}
	if deadline, ok := ctx.Deadline(); ok {
		f.Timeout = uint64(max(1, deadline.Sub(c.used).Microseconds()))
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
func (c *client) bindLocked(s signature) (*bound, error) {
	size := wire.BindingSize(s.request, s.response)
	if c.texts+size > wire.MaxBindings {
		c.unbindLocked()
	}
	if c.texts+size > wire.MaxBindings {
		return nil, errTooManyTypes
	}
	c.texts += size
	c.bound++
	b := &bound{number: c.bound}
	if !c.Control((&wire.Frame{Kind: wire.KindBind, Binding: b.number, Function: s.function, Request: s.request, Response: s.response}).Append) {
		return nil, errTryOther
	}
	return b, nil
}

// unbindLocked removes the bindings without calls in progress.
func (c *client) unbindLocked() {
	used := make(map[*bound]bool)
	for _, p := range c.calls {
		used[p.bound] = true
	}
	for sig, b := range c.bindings {
		if !used[b] && c.Control((&wire.Frame{Kind: wire.KindUnbind, Binding: b.number}).Append) {
			delete(c.bindings, sig)
			c.texts -= wire.BindingSize(sig.Value().request, sig.Value().response)
		}
	}
}

// forget removes a call in progress. It returns false if the call has ended.
func (c *client) forget(number uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, under := c.calls[number]
	delete(c.calls, number)
	return under
}

// cancel cancels a call at the handler.
func (c *client) cancel(number uint64) {
	if c.forget(number) {
		c.Control((&wire.Frame{Kind: wire.KindCancel, Call: number}).Append)
	}
}

// took reports the consumed bytes of a stream to the handler.
func (c *client) took(number, size uint64) {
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
				if f.Response == sig.Value().response { // again, after another one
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
			if p.missing == 0 { // otherwise the rest of the answer comes
				delete(c.calls, number)
				p.result <- result{failure: refusal(wire.Busy, link.CodeShutdown, "")}
			}
		}
		return nil
	case wire.KindReply, wire.KindItem, wire.KindPart, wire.KindEnd, wire.KindFail:
	default:
		return link.Violation("a handler sends no frame of kind %d", f.Kind)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.calls[f.Call]
	if p == nil {
		return nil // the call was cancelled
	}
	r, ended, err := p.receive(f)
	if ended {
		delete(c.calls, f.Call)
		p.result <- r // it has room
	}
	return err
}

// OnClose implements peerlink.Handler. It ends all calls in progress.
func (c *client) OnClose(error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.calls {
		p.result <- result{lost: true}
	}
	c.calls = nil
}
