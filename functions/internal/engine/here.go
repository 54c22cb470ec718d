package engine

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/link"
)

// callLocal calls a function on this node without a link.
func (s *Service) here(ctx context.Context, c *Caller, p *pending, request []byte) (*Call, error) {
	h := s.handler(c.cfg.Function)
	if h == nil {
		return nil, errTryOther
	}
	var timeout time.Duration
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(1, time.Until(deadline))
	}
	p.bound = &bound{}
	if h.cfg.Response != c.cfg.Response {
		p.bound.response = h.cfg.Response
	}
	r := &Call{port: &inside{p}, caller: s.self, body: request, size: len(request), handler: h, nested: CallOf(ctx) != nil}
	r.trace(s.node.Tracer.Parent(ctx), s)
	r.open(timeout)
	var err error
	if r.types, err = h.cfg.Resolve(c.cfg.Request, c.cfg.Response); err != nil {
		r.refuse(wire.Refused, link.CodeFunctionSchemaMismatch, err.Error())
	} else {
		h.begin(r)
	}
	return r, nil
}

// localPort is the port of a call from this node.
type inside struct{ p *pending }

func (*inside) forget(*Call) {}
func (*inside) full() bool   { return false }

func (i *inside) send(_ context.Context, f wire.Frame, message []byte) (*remainder, error) {
	switch f.Kind {
	case wire.KindItem:
		i.p.items.put(message, i.p.bound.response)
	case wire.KindFail:
		failure := f.Failure
		i.p.result <- result{load: f.Load, failure: &failure}
	default:
		i.p.result <- result{answer: message, response: i.p.bound.response, load: f.Load}
	}
	return nil, nil
}
