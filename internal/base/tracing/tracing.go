// Package tracing creates the OpenTelemetry spans of a node and encodes the trace context that messages carry between
// nodes.
//
// A call is traced if its context has a sampled span. The program's sampler therefore decides once, at the root of the
// trace, and all nodes follow that decision.
//
// Its tests are in internal/testutil/spantest.
package tracing

import (
	"context"
	"log/slog"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// Attribute keys and schema of the OpenTelemetry semantic conventions.
const (
	ErrorType = attribute.Key("error.type")

	schema = "https://opentelemetry.io/schemas/1.45.0"
)

// Tracer creates the spans of one node. A nil Tracer traces nothing. It is safe for concurrent use.
type Tracer struct {
	tracer   trace.Tracer
	log      *slog.Logger
	reporter panics.Reporter

	mu      sync.Mutex // guards all following fields
	queued  []FinishedSpan
	dropped int           // number of dropped spans that have not been logged yet
	drained chan struct{} // closed when the queue has drained; nil if the goroutine is not running
}

// New returns a tracer whose instrumentation scope names the network and the node. It returns nil if p is nil.
func New(p trace.TracerProvider, network, node string, log *slog.Logger) *Tracer {
	if p == nil {
		return nil
	}
	scope := trace.WithInstrumentationAttributes(attribute.String("mosaik.network", network), attribute.String("mosaik.node", node))
	return &Tracer{tracer: p.Tracer("github.com/mosaik-go/mosaik", scope, trace.WithSchemaURL(schema)), log: log}
}

// Traces reports whether a call with this context is traced.
func (t *Tracer) Traces(ctx context.Context) bool { return t != nil && sampled(ctx) }

func sampled(ctx context.Context) bool {
	s := trace.SpanFromContext(ctx)
	return s.IsRecording() || s.SpanContext().IsSampled()
}

// WithoutSpan returns a context that belongs to no trace. It keeps the baggage, and allocates nothing if ctx has no trace.
func WithoutSpan(ctx context.Context) context.Context {
	if Forwarded(ctx) != nil {
		ctx = Forward(ctx, nil)
	}
	if trace.SpanContextFromContext(ctx).IsValid() {
		ctx = trace.ContextWithSpanContext(ctx, trace.SpanContext{})
	}
	return ctx
}

// Start starts a child of the span in ctx. The caller must end the span. Call Start only if Traces returns true for
// ctx, if ctx comes from [Parent.Context], or to start a new trace, which the program's sampler may drop.
func (t *Tracer) Start(ctx context.Context, name string, kind trace.SpanKind, opts ...trace.SpanStartOption) (context.Context, trace.Span) {
	var span trace.Span
	panics.Handle(func() { ctx, span = t.tracer.Start(ctx, name, append(opts, trace.WithSpanKind(kind))...) }, t.reportPanic)
	if span == nil {
		return ctx, trace.SpanFromContext(context.Background()) // records nothing
	}
	return ctx, guardedSpan{span, t}
}

// guardedSpan guards End, which calls the program's span processors.
type guardedSpan struct {
	trace.Span
	tracer *Tracer
}

func (s guardedSpan) End(opts ...trace.SpanEndOption) {
	panics.Handle(func() { s.Span.End(opts...) }, s.tracer.reportPanic)
}

func (t *Tracer) reportPanic(p *panics.Panic) {
	t.reporter.Report(t.log, "the tracer provider panicked", p)
}

// Fail marks a span as failed. kind is a low-cardinality value for the error.type attribute.
func Fail(s trace.Span, kind, text string) {
	s.SetAttributes(ErrorType.String(kind))
	s.SetStatus(codes.Error, text)
}

type operationKey struct{}

// operation is the span name and the attributes that a higher layer has chosen for a call to a lower layer.
type operation struct {
	name  string
	attrs []attribute.KeyValue
}

// WithOperation returns a context that overrides the span name of the next traced call and adds attributes to its span.
func WithOperation(ctx context.Context, name string, attrs ...attribute.KeyValue) context.Context {
	return context.WithValue(ctx, operationKey{}, &operation{name, attrs})
}

// Operation returns the name and the attributes set by WithOperation, or defaultName if there are none.
func Operation(ctx context.Context, defaultName string) (name string, attrs []attribute.KeyValue) {
	if o, ok := ctx.Value(operationKey{}).(*operation); ok {
		return o.name, o.attrs
	}
	return defaultName, nil
}
