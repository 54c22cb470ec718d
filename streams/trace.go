package streams

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
)

// Span attributes from the OpenTelemetry semantic conventions for messaging.
const (
	messagingSystem      = attribute.Key("messaging.system.name")
	messagingDestination = attribute.Key("messaging.destination.name")
	messagingOperation   = attribute.Key("messaging.operation.name")
	messagingType        = attribute.Key("messaging.operation.type")
)

func attributes(operation, stream string) trace.SpanStartEventOption {
	return trace.WithAttributes(messagingSystem.String("mosaik"), messagingDestination.String(stream),
		messagingOperation.String(operation), messagingType.String(operation))
}

// startSendSpan starts the span of a traced Send. It returns the span's context, the trace context to attach to the
// item, and a function that ends the span.
func (s *stream[T]) startSendSpan(ctx context.Context) (context.Context, *tracing.Parent, func(error)) {
	ctx, span := s.tracer.Start(ctx, "send "+s.label, trace.SpanKindProducer, attributes("send", s.label))
	return ctx, s.tracer.Parent(ctx), func(err error) {
		if err != nil {
			kind := "not sent"
			switch {
			case sentinel.IsExactly(err, ErrClosed):
				kind = "closed"
			case errors.Is(err, ErrTooLarge), errors.Is(err, ErrEncode):
				kind = "bad item"
			}
			tracing.Fail(span, kind, err.Error())
		}
		span.End()
	}
}

// itemContext returns the context for processing an item. It continues the item's trace unless ctx has a span.
func (c *Consumer[T]) itemContext(ctx context.Context, sent *engine.Sent) context.Context {
	switch {
	case sent == nil:
		return ctx
	case sent.Sampled():
		return c.recordReceiveSpan(sent.WithBaggage(ctx), sent)
	case trace.SpanContextFromContext(ctx).IsValid():
		return sent.WithBaggage(ctx)
	}
	return sent.Context(ctx)
}

// recordReceiveSpan records the span of a sampled item, which lasts from the item's arrival on this node until the
// program receives it. It returns ctx with that span, or ctx itself if the item is not sampled.
func (c *Consumer[T]) recordReceiveSpan(ctx context.Context, sent *engine.Sent) context.Context {
	if sent == nil || !sent.Sampled() {
		return ctx
	}
	parent := ctx
	if !c.tracer.Traces(ctx) {
		parent = trace.ContextWithRemoteSpanContext(ctx, sent.SpanContext)
	}
	ctx, span := c.tracer.Start(parent, "receive "+c.label, trace.SpanKindConsumer, attributes("receive", c.label),
		trace.WithTimestamp(sent.Arrived), trace.WithLinks(trace.Link{SpanContext: sent.SpanContext}))
	span.End()
	return ctx
}
