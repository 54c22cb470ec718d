package engine

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/peerlink"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// Limits for the calls from one peer.
const (
	callsMost   = 16 << 10  // calls in flight on a link
	heldMost    = 128 << 20 // total size of the requests of these calls
	waitingMost = 64 << 20  // unsent responses, beyond which new calls are rejected
)

// server is the handler's end of a link from a caller's node. It implements port.
type server struct {
	*peerlink.Link
	svc      *Service
	bindings map[uint64]*binding // owned by the link's reader
	texts    int                 // total wire.BindingSize of bindings; owned by the link's reader
	waiting  atomic.Int64        // bytes of unsent responses

	mu    sync.Mutex       // guards the following fields
	calls map[uint64]*Call // calls in flight by number; nil once the link is closed
	held  int              // total size of the requests in calls
}

// binding is a function together with a caller's types, as declared on a link.
type binding struct {
	number            uint64
	function          id.ID
	request, response string
	told              string   // the response type that the caller currently expects
	handler           *Handler // the handler for which types and err were resolved
	types             any
	err               error // why the caller's types are incompatible
}

// serve handles an incoming link from a caller's node until it is closed.
func (s *Service) serve(stream transport.Stream) {
	v := &server{Link: peerlink.New(stream, frames), svc: s, bindings: make(map[uint64]*binding), calls: make(map[uint64]*Call)}
	defer context.AfterFunc(s.rt.Context(), func() { v.Abort(link.CodeShutdown) })()
	s.mu.Lock()
	s.served.Add(v.Link)
	s.mu.Unlock()
	s.rt.Wake()
	v.Run(s.host, s.log, func() error {
		err := v.read()
		s.mu.Lock()
		s.served.Remove(v.Link)
		s.mu.Unlock()
		v.mu.Lock()
		calls := v.calls
		v.calls = nil
		v.mu.Unlock()
		for _, c := range calls {
			c.cancel()
		}
		return err
	})
}

func (v *server) read() error {
	var f wire.Frame
	for first := true; ; first = false {
		body, err := v.In.Next()
		if err != nil {
			return err
		}
		if err := f.Decode(body); err != nil {
			return err
		}
		if first != (f.Kind == wire.KindPreface) {
			return link.Violation("missing or repeated preface")
		}
		if err := v.handle(&f); err != nil {
			return err
		}
	}
}

func (v *server) handle(f *wire.Frame) error {
	switch f.Kind {
	case wire.KindPreface:
		if f.Network != v.svc.node.Network {
			return &link.CloseError{Code: link.CodeDifferentNetwork}
		}
	case wire.KindPing:
	case wire.KindBind:
		v.texts += wire.BindingSize(f.Request, f.Response)
		if v.bindings[f.Binding] != nil || v.texts > wire.MaxBindings {
			return link.Violation("binding %d is a duplicate or exceeds the limit (%d bindings exist)", f.Binding, len(v.bindings))
		}
		v.bindings[f.Binding] = &binding{number: f.Binding, function: f.Function, request: f.Request, response: f.Response, told: f.Response}
	case wire.KindUnbind:
		if b := v.bindings[f.Binding]; b != nil {
			delete(v.bindings, f.Binding)
			v.texts -= wire.BindingSize(b.request, b.response)
		}
	case wire.KindCall, wire.KindTraced, wire.KindBaggage:
		b := v.bindings[f.Binding]
		if b == nil {
			return link.Violation("binding %d is unknown", f.Binding)
		}
		return v.call(f, b)
	case wire.KindPart:
		c := v.find(f.Call)
		switch {
		case c == nil: // the call was rejected or has timed out
		case len(f.Body) > c.missing:
			return link.Violation("call %d has more than its %d bytes", f.Call, c.size)
		default:
			c.body = append(c.body, f.Body...)
			c.missing -= len(f.Body)
			if c.missing == 0 && c.unwait() {
				v.begin(c)
			}
		}
	case wire.KindCancel:
		if c := v.find(f.Call); c != nil {
			c.cancel()
		}
	case wire.KindCredit:
		if c := v.find(f.Call); c != nil {
			c.credit.raise(f.Size)
		}
	default:
		return link.Violation("unexpected frame kind %d from a caller", f.Kind)
	}
	return nil
}

func (v *server) find(call uint64) *Call {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.calls[call]
}

func (v *server) call(f *wire.Frame, b *binding) error {
	c := &Call{port: v, caller: v.Peer, number: f.Call, binding: b, size: int(f.Size), missing: int(f.Size) - len(f.Body)}
	c.body = message(f)
	c.trace(f.Parent, v.svc)
	c.open(time.Duration(min(f.Timeout, math.MaxInt64/1000)) * time.Microsecond)
	v.mu.Lock()
	twice, over := v.calls[f.Call] != nil, len(v.calls) >= callsMost || v.held+c.size > heldMost || v.full()
	if !twice && !over {
		v.calls[f.Call] = c
		v.held += c.size
	}
	v.mu.Unlock()
	switch {
	case twice:
		c.cancel()
		return link.Violation("call %d is already in flight", f.Call)
	case over:
		c.refuse(wire.Busy, link.CodeOverloaded, "too many calls from one node")
	case c.missing > 0: // drop the call if the request does not arrive in time
		c.unwait = context.AfterFunc(&c.ctx, func() { v.forget(c) })
	default:
		v.begin(c)
	}
	return nil
}

// copyBody returns a copy of the first part of a message. The capacity is proportional to the received bytes, not to
// the announced size.
func message(f *wire.Frame) []byte {
	return append(make([]byte, 0, min(int(f.Size), 2*len(f.Body))), f.Body...)
}

// dispatch passes a call whose request has arrived completely to its handler.
func (v *server) begin(c *Call) {
	b := c.binding
	h := v.svc.handler(b.function)
	if h == nil {
		c.refuse(wire.Busy, link.CodeFunctionNotFound, "") // the function may be served again
		return
	}
	if b.handler != h {
		types, err := h.cfg.Resolve(b.request, b.response)
		if err == nil && b.told != h.cfg.Response {
			if v.runs(b) {
				c.refuse(wire.Busy, link.CodeOverloaded, "calls to a previous handler with different types are still running")
				return
			}
			b.told = h.cfg.Response
			v.Control((&wire.Frame{Kind: wire.KindBound, Binding: b.number, Response: h.cfg.Response}).Append)
		}
		b.handler, b.types, b.err = h, types, err
	}
	if b.err != nil {
		c.refuse(wire.Refused, link.CodeFunctionSchemaMismatch, b.err.Error())
		return
	}
	c.types, c.handler = b.types, h
	h.begin(c)
}

// hasActiveCalls reports whether calls that use a binding have reached a handler and have no response yet.
func (v *server) runs(b *binding) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, c := range v.calls {
		if c.binding == b && c.handler != nil {
			return true
		}
	}
	return false
}

// handler returns the handler of a function, or nil if this node does not serve it.
func (s *Service) handler(function id.ID) *Handler {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.handlers[function]
}

func (v *server) forget(c *Call) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.calls[c.number] == c {
		delete(v.calls, c.number)
		v.held -= c.size
	}
}

func (v *server) full() bool { return v.waiting.Load() > waitingMost }

func (v *server) send(ctx context.Context, f wire.Frame, message []byte) (*remainder, error) {
	return sendMessage(ctx, v.Link, &f, message, &v.waiting)
}
