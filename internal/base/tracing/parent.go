package tracing

import (
	"context"

	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Parent is the trace context that a message carries to another node. It has a valid span context, baggage, or both.
type Parent struct {
	trace.SpanContext
	Baggage string // in the format of the W3C header; empty if there is none
}

const (
	// MinParentSize is the minimum size of an encoded Parent, in bytes.
	MinParentSize = 16 + 8 + 1 + 1

	// MaxBaggage is the size limit of the W3C header, in bytes. Larger baggage is not propagated.
	MaxBaggage = 8192

	// MaxTraceState is the size limit of the W3C header tracestate, in bytes. A larger trace state is not propagated.
	MaxTraceState = 512
)

// Parent returns the trace context of ctx even if its span is not sampled, because the receiving node would otherwise
// start a new trace. It returns nil if ctx has neither a span nor baggage, or if tracing is disabled.
func (t *Tracer) Parent(ctx context.Context) *Parent {
	if t == nil {
		return nil
	}
	span, members := trace.SpanContextFromContext(ctx), ""
	if b := baggage.FromContext(ctx); b.Len() > 0 {
		members = b.String()
		if len(members) > MaxBaggage {
			members = ""
		}
	}
	if !span.IsValid() && members == "" {
		return nil
	}
	return &Parent{span, members}
}

// Sampled reports whether the receiver of the message records spans for it. It is false for nil.
func (p *Parent) Sampled() bool { return p != nil && p.IsValid() && p.IsSampled() }

// Context returns ctx with the span as the remote parent, and with the baggage.
func (p *Parent) Context(ctx context.Context) context.Context {
	if p.IsValid() {
		ctx = trace.ContextWithRemoteSpanContext(ctx, p.SpanContext)
	}
	return p.WithBaggage(ctx)
}

// WithBaggage returns ctx with its baggage replaced by p.Baggage. It returns ctx unchanged if p.Baggage is empty or
// malformed.
func (p *Parent) WithBaggage(ctx context.Context) context.Context {
	if p.Baggage == "" {
		return ctx
	}
	if b, _ := baggage.Parse(p.Baggage); b.Len() > 0 {
		return baggage.ContextWithBaggage(ctx, b)
	}
	return ctx
}

// Fields implements [wirefmt.Message] for the span context, which must be valid. A malformed trace state is dropped.
func (p *Parent) Fields(c *wirefmt.Coder) {
	p.spanFields(c)
	if !c.Writes() && !p.IsValid() {
		c.Fail("the span has no id")
	}
}

// FieldsWithBaggage encodes or decodes the span context, which may be invalid, and the baggage.
func (p *Parent) FieldsWithBaggage(c *wirefmt.Coder) {
	p.spanFields(c)
	c.Text(&p.Baggage, MaxBaggage)
}

func (p *Parent) spanFields(c *wirefmt.Coder) {
	traceID, spanID, flags, state := p.TraceID(), p.SpanID(), p.TraceFlags(), ""
	if c.Writes() && p.TraceState().Len() > 0 {
		state = p.TraceState().String()
		if len(state) > MaxTraceState {
			state = ""
		}
	}
	c.Array(traceID[:])
	c.Array(spanID[:])
	wirefmt.Byte(c, &flags)
	c.Text(&state, MaxTraceState)
	if !c.Writes() {
		parsed, _ := trace.ParseTraceState(state)
		p.SpanContext = trace.NewSpanContext(trace.SpanContextConfig{TraceID: traceID, SpanID: spanID, TraceFlags: flags, TraceState: parsed, Remote: true})
	}
}
