package collections

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/tracing"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// jobAttempt is the span attribute with the number of a job's attempt.
const jobAttempt = attribute.Key("mosaik.job.attempt")

// jobTrace is the trace context that a managed queue stores with a job.
type jobTrace struct{ tracing.Parent }

// Fields implements [wirefmt.Message].
func (t *jobTrace) Fields(c *wirefmt.Coder) { t.FieldsWithBaggage(c) }

// attachTrace makes the jobs that a command pushes carry the trace context of ctx, if the queue is or becomes managed.
func (c *member) attachTrace(ctx context.Context, cmd *replica.Command) {
	managed := cmd.V4 || cmd.Identity != nil || c.instance.hasFormat(replica.FormatManaged)
	if !managed || !slices.ContainsFunc(cmd.Do, func(op replica.Op) bool { return op.Act.Pushes() }) {
		return
	}
	if encoded := c.encodeTrace(ctx); encoded != "" {
		cmd.Do, cmd.V3, cmd.V4 = append([]replica.Op{{Act: replica.SetTrace, Value: encoded}}, cmd.Do...), true, true
	}
}

// encodeTrace returns the trace context of ctx as a jobTrace, or an empty string if ctx has none. Baggage that does not fit
// into replica.MaxTraceSize is dropped.
func (c *collection) encodeTrace(ctx context.Context) replica.Text {
	parent := cmp.Or(tracing.Forwarded(ctx), c.tracer.Parent(ctx))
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

// TraceContext returns ctx with the trace context and baggage of the job's push, so that new spans join that trace. It
// returns ctx unchanged if the push was not traced or the queue was not managed. The context of a handler already has
// this trace context.
func (j *job) TraceContext(ctx context.Context) context.Context {
	return withJobTrace(ctx, j.origin.Trace)
}

// withJobTrace returns ctx with an encoded jobTrace, which may be empty.
func withJobTrace(ctx context.Context, encoded string) context.Context {
	var t jobTrace
	if encoded == "" || wirefmt.Decode([]byte(encoded), &t) != nil {
		return ctx
	}
	return t.Context(ctx)
}

// startSpan returns the context for the job's handler, and a function that ends the handler's span with its result.
func (j *job) startSpan(ctx context.Context) (context.Context, func(error)) {
	c := claimerOf(j).coll
	ctx = j.TraceContext(ctx)
	if j.origin.Trace == "" || !c.tracer.Traces(ctx) {
		return ctx, func(error) {}
	}
	attributes := append(c.attributes("process"), jobAttempt.Int(j.attempt))
	ctx, span := c.tracer.Start(ctx, "process "+c.name, trace.SpanKindConsumer, trace.WithAttributes(attributes...))
	return ctx, func(err error) {
		if _, snoozed := errors.AsType[snoozeError](err); err != nil && !snoozed {
			tracing.Fail(span, "job_failed", errorMessage(err))
		}
		span.End()
	}
}
