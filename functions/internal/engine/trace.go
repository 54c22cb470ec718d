package engine

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
)

// Span attributes. The first three are from the OpenTelemetry semantic conventions for RPC.
const (
	rpcSystem = attribute.Key("rpc.system.name")
	rpcMethod = attribute.Key("rpc.method")
	rpcStatus = attribute.Key("rpc.status_code") // the name of a functions.Code
	peerName  = attribute.Key("mosaik.peer")
)

func attributesOf(function string) trace.SpanStartEventOption {
	return trace.WithAttributes(rpcSystem.String("mosaik"), rpcMethod.String(function))
}

// startSpan starts the caller's span of a call. The span is nil if the call is not traced.
func (c *Caller) startSpan(ctx context.Context) (context.Context, trace.Span) {
	t := c.svc.node.Tracer
	if !t.Traces(ctx) {
		return ctx, nil
	}
	return t.Start(ctx, c.cfg.Name, trace.SpanKindClient, attributesOf(c.cfg.Name))
}

// endSpan ends a span of the caller, which may be nil.
func endSpan(s trace.Span, err error) {
	if s == nil {
		return
	}
	if f, ok := errors.AsType[*Failure](err); ok {
		status := wire.CodeName(f.Code)
		s.SetAttributes(rpcStatus.String(status))
		tracing.Fail(s, status, f.Text)
	} else if err != nil {
		kind := "not begun"
		if errors.Is(err, ErrUnknown) {
			kind = "outcome unknown"
		}
		tracing.Fail(s, kind, err.Error())
	}
	s.End()
}

// traceHandlerChosen records the chosen handler in the span of a call. The time before this event was spent waiting for
// a handler.
func (c *Caller) traceHandlerChosen(ctx context.Context, cand *candidate) {
	if c.svc.node.Tracer.Traces(ctx) {
		trace.SpanFromContext(ctx).AddEvent("handler chosen", trace.WithAttributes(peerName.String(c.svc.peerName(cand.peer))))
	}
}

// traceAttemptFailed records an attempt without a response in the span of a call.
func (c *Caller) traceAttemptFailed(ctx context.Context, cand *candidate, err error) {
	if _, responded := errors.AsType[*Failure](err); responded || !c.svc.node.Tracer.Traces(ctx) {
		return
	}
	trace.SpanFromContext(ctx).AddEvent("attempt failed",
		trace.WithAttributes(peerName.String(c.svc.peerName(cand.peer)), attribute.String("reason", err.Error())))
}

// propagate adds the trace context to the first frame of a call.
func (c *client) propagate(ctx context.Context, f *wire.Frame) {
	switch p := cmp.Or(tracing.Forwarded(ctx), c.svc.node.Tracer.Parent(ctx)); {
	case p == nil:
	case p.Baggage != "":
		f.Kind, f.Parent = wire.KindBaggage, p
	case p.IsValid():
		f.Kind, f.Parent = wire.KindTraced, p
	}
}

// setTraceParent stores the caller's trace context, which may be nil.
func (c *Call) setTraceParent(parent *tracing.Parent, s *Service) {
	if parent != nil && s.node.Tracer != nil {
		c.parent = parent
		if parent.Sampled() {
			c.arrived = time.Now()
		}
	}
}

// serveTraced runs the program's function with the caller's trace context. If the trace is sampled, the function runs in a
// span that starts when the request arrived.
func (h *Handler) serveTraced(c *Call) (body []byte, failure *wire.Failure) {
	if !c.parent.Sampled() {
		return h.cfg.Serve(c.parent.Context(&c.ctx), c)
	}
	ctx, s := h.svc.node.Tracer.Start(c.parent.Context(&c.ctx), h.cfg.Name, trace.SpanKindServer, attributesOf(h.cfg.Name),
		trace.WithTimestamp(c.arrived), trace.WithAttributes(peerName.String(h.svc.peerName(c.caller))))
	if c.stopExpiry != nil {
		s.AddEvent("function starts") // the call has waited in the queue or for the rest of its request
	}
	returned := false
	defer func() {
		switch {
		case !returned:
			status := wire.CodeName(codeInternal)
			s.SetAttributes(rpcStatus.String(status))
			tracing.Fail(s, status, "the function panicked or called runtime.Goexit")
		case failure != nil:
			status := wire.CodeName(failure.Code)
			s.SetAttributes(rpcStatus.String(status))
			if serverErrorCodes[failure.Code] {
				tracing.Fail(s, status, failure.Text)
			}
		}
		s.End()
	}()
	body, failure = h.cfg.Serve(ctx, c)
	returned = true
	return body, failure
}

// serverErrorCodes are the codes that indicate a fault of the handler rather than of the call, as in the semantic
// conventions for gRPC.
var serverErrorCodes = map[uint64]bool{2: true, 4: true, 12: true, codeInternal: true, 14: true, 15: true}
