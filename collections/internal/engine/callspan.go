package engine

import (
	"context"
	"errors"
	"fmt"

	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
)

// CallSpan is the span of a program's call. It is zero if the call is not traced.
type CallSpan struct{ span trace.Span }

// StartCall starts the span of a program's call if *ctx is traced, and replaces *ctx with the context of that span:
//
//	defer c.Spans().StartCall(&ctx, "put").End(&err)
//
// The name starts with the kind, so that a query for the span of a command, such as "put stock", does not count a write twice.
func (s Spans) StartCall(ctx *context.Context, operation string) (call CallSpan) {
	if s.tracer.Traces(*ctx) {
		name := s.kind + "." + operation + " " + s.name
		*ctx, call.span = s.tracer.Start(*ctx, name, trace.SpanKindInternal, trace.WithAttributes(s.Attributes(operation)...))
	}
	return call
}

// End ends the span, with an error status unless *err is nil.
func (s CallSpan) End(err *error) {
	if s.span == nil {
		return
	}
	if *err != nil {
		// Sprint survives a panic in the Error method of the program's error, which a transaction returns.
		tracing.Fail(s.span, errorType(*err), fmt.Sprint(*err))
	}
	s.span.End()
}

// errorType returns the attribute error.type of a failed call. The outcomes have the same names as in the spans of commands.
func errorType(err error) string {
	switch {
	case errors.Is(err, groups.ErrOutcomeUnknown):
		return "outcome unknown"
	case errors.Is(err, groups.ErrNotApplied):
		return "not applied"
	default:
		return "_OTHER" // the fallback of the semantic conventions
	}
}
