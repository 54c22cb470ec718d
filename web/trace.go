package web

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/node"
)

// traceContext has the W3C headers of a trace context.
type traceContext struct {
	Parent  string `json:"traceparent,omitempty"`
	State   string `json:"tracestate,omitempty"`
	Baggage string `json:"baggage,omitempty"`
}

// traceContextOf returns the trace context of ctx, which is zero if ctx has neither a span nor baggage.
func traceContextOf(ctx context.Context) traceContext {
	t := traceContext{Baggage: baggage.FromContext(ctx).String()}
	if s := trace.SpanContextFromContext(ctx); s.IsValid() {
		t.Parent, t.State = fmt.Sprintf("00-%s-%s-%s", s.TraceID(), s.SpanID(), s.TraceFlags()), s.TraceState().String()
	}
	return t
}

// traceparentPattern captures the version, trace ID, span ID, flags and further fields of a traceparent header.
var traceparentPattern = regexp.MustCompile(`^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$`)

// continueTrace returns r with a context that continues the trace in its headers. The span of a middleware takes
// precedence.
func continueTrace(r *http.Request, net *mosaik.Network) *http.Request {
	ctx, parent := r.Context(), parseTrace(r.Header)
	switch {
	case parent == nil || trace.SpanContextFromContext(ctx).IsValid():
		return r
	case node.Of(net).Tracer == nil:
		return r.WithContext(tracing.Forward(ctx, parent))
	default: // Other nodes get this node's span as their parent, and with it the decision of the program's sampler.
		if baggage.FromContext(ctx).Len() > 0 {
			parent.Baggage = "" // a client must not replace the baggage of a middleware
		}
		return r.WithContext(parent.Context(ctx))
	}
}

// parseTrace returns the trace context in the headers, or nil if there is none. Malformed headers are ignored, as the W3C
// specification requires, and so are those that exceed the limits for messages between nodes.
func parseTrace(h http.Header) *tracing.Parent {
	m := traceparentPattern.FindStringSubmatch(h.Get("Traceparent")) // Get allocates unless the name is canonical.
	if m == nil || m[1] == "ff" || m[1] == "00" && m[5] != "" {
		return nil
	}
	// The pattern has checked the digits. An ID of zeros makes the span context invalid.
	config := trace.SpanContextConfig{Remote: true}
	config.TraceID, _ = trace.TraceIDFromHex(m[2])
	config.SpanID, _ = trace.SpanIDFromHex(m[3])
	flags, _ := hex.DecodeString(m[4])
	config.TraceFlags = trace.TraceFlags(flags[0])
	if state, _ := trace.ParseTraceState(strings.Join(h.Values("tracestate"), ",")); len(state.String()) <= tracing.MaxTraceState {
		config.TraceState = state
	}
	parent := &tracing.Parent{SpanContext: trace.NewSpanContext(config)}
	if !parent.IsValid() {
		return nil
	}
	members, _ := baggage.Parse(strings.Join(h.Values("baggage"), ","))
	if encoded := members.String(); len(encoded) <= tracing.MaxBaggage {
		parent.Baggage = encoded
	}
	return parent
}
