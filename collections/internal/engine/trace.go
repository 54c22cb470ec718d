package engine

import (
	"cmp"
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Span attributes, from the OpenTelemetry semantic conventions for databases.
const (
	dbSystem     = attribute.Key("db.system.name")
	dbCollection = attribute.Key("db.collection.name")
	dbOperation  = attribute.Key("db.operation.name")
	dbBatchSize  = attribute.Key("db.operation.batch.size")
)

// OperationName returns the name of an action in spans.
func OperationName(act replica.Action) string { return act.SpanName() }

// commandName returns the name of a command in spans.
func commandName(cmd *replica.Command) string {
	if len(cmd.Do) == 0 && cmd.Identity != nil {
		return "deduplicate"
	}
	if len(cmd.Do) == 0 {
		return "leave line"
	}
	name := cmd.Do[0].Act.SpanName()
	for i := range cmd.Do {
		if cmd.Do[i].Act.SpanName() != name {
			return "batch"
		}
	}
	return name
}

// Spans creates the spans of a collection's calls and commands, and encodes their trace contexts.
type Spans struct {
	tracer     *tracing.Tracer // nil without tracing
	kind, name string
}

// Spans returns the Spans of the collection.
func (c *Collection) Spans() Spans { return Spans{c.Tracer, c.Kind.Name, c.Name} }

// Attributes returns the span attributes of an operation.
func (s Spans) Attributes(operation string) []attribute.KeyValue {
	return []attribute.KeyValue{dbSystem.String("mosaik"), dbCollection.String(s.name), dbOperation.String(operation)}
}

// WithSpanName returns a context that names the span of a write after its operation. It returns ctx if the call is not
// traced.
func (s Spans) WithSpanName(ctx context.Context, cmd *replica.Command) context.Context {
	if !s.tracer.Traces(ctx) {
		return ctx
	}
	do := commandName(cmd)
	attrs := s.Attributes(do)
	if n := len(cmd.Do); n > 1 {
		attrs = append(attrs, dbBatchSize.Int(n))
	}
	return tracing.WithOperation(ctx, do+" "+s.name, attrs...)
}

// batchContext returns the context for a command that several Update calls share. The command joins the trace of the
// first traced call. Each call also has a separate span for its duration.
func batchContext(lifetime context.Context, tracer *tracing.Tracer, calls []*updateCall) context.Context {
	for _, x := range calls {
		if tracer.Traces(x.ctx) {
			return trace.ContextWithSpan(lifetime, trace.SpanFromContext(x.ctx))
		}
	}
	return lifetime
}

// jobTrace is the trace context that a queue stores with a job.
type jobTrace struct{ tracing.Parent }

// Fields implements [wirefmt.Message].
func (t *jobTrace) Fields(c *wirefmt.Coder) { t.FieldsWithBaggage(c) }

// EncodeTrace returns the trace context of ctx as a jobTrace, or an empty string if ctx has none. Baggage that does not fit
// into replica.MaxTraceSize is dropped.
func (s Spans) EncodeTrace(ctx context.Context) replica.Text {
	parent := cmp.Or(tracing.Forwarded(ctx), s.tracer.Parent(ctx))
	if parent == nil {
		return ""
	}
	t := jobTrace{*parent}
	encoded := wirefmt.Append(nil, &t)
	if len(encoded) > replica.MaxTraceSize {
		t.Baggage = ""
		encoded = wirefmt.Append(nil, &t)
	}
	return replica.Text(encoded)
}

// WithJobTrace returns ctx with an encoded jobTrace, which may be empty.
func WithJobTrace(ctx context.Context, encoded string) context.Context {
	var t jobTrace
	if encoded == "" || wirefmt.Decode([]byte(encoded), &t) != nil {
		return ctx
	}
	return t.Context(ctx)
}

// ForwardJobTrace returns a context whose commands carry an encoded jobTrace, unless they already carry a trace context. It lets a
// worker without tracing pass a job's trace on.
func (s Spans) ForwardJobTrace(ctx context.Context, encoded string) context.Context {
	if encoded == "" || s.EncodeTrace(ctx) != "" {
		return ctx
	}
	t := new(jobTrace)
	if wirefmt.Decode([]byte(encoded), t) != nil {
		return ctx
	}
	return tracing.Forward(ctx, &t.Parent)
}
