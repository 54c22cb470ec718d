package host

import (
	"context"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
)

// A traced call has up to three spans. The caller's goroutine creates the spans for the call and for its application to
// the state machine, and a remote leader records a span for the commit. The loop and the applier only record
// timestamps, because the application's span processors may block.

// Limits on the calls that a leader traces.
const (
	maxTraces    = 1024 // concurrent calls; further calls get no leader span
	traceTimeout = time.Minute
)

// Tracer traces the calls and strong reads of a group. Its exported methods are safe for concurrent use.
type Tracer struct {
	node  *tracing.Tracer // nil if the node does not trace
	cfg   *GroupConfig
	local atomic.Int32  // number of traced local calls and reads in flight
	calls []*wire.Trace // traced calls that this member may propose; only the loop uses it
}

// Span traces a local call or strong read.
type Span struct {
	*wire.Trace              // timestamps of a call
	Confirmed   tracing.Mark // time at which the leader confirmed a read

	tracer *Tracer
	ctx    context.Context
	span   trace.Span
}

// Traces reports whether calls with this context are traced.
func (tr *Tracer) Traces(ctx context.Context) bool { return tr.node.Traces(ctx) }

// StartSpan starts a span that is named after the operation and the group, unless the context provides a name.
func (tr *Tracer) StartSpan(ctx context.Context, what string, commands int) *Span {
	name, attrs := tracing.Operation(ctx, what+" "+tr.cfg.label())
	attrs = append(attrs[:len(attrs):len(attrs)], attribute.String("mosaik.group", tr.cfg.label()))
	if commands > 0 {
		attrs = append(attrs, attribute.Int("mosaik.commands", commands))
	}
	s := &Span{Trace: new(wire.Trace), tracer: tr}
	s.ctx, s.span = tr.node.Start(ctx, name, trace.SpanKindClient, trace.WithAttributes(attrs...))
	s.Parent.SpanContext = s.span.SpanContext()
	tr.local.Add(1)
	return s
}

// End ends the span. kind is a low-cardinality name for err, and is empty if there was no error.
func (s *Span) End(kind string, err error) {
	s.tracer.local.Add(-1)
	s.Completed.Set()
	tracing.AddEvents(s.span,
		tracing.Event{Name: "sent to the leader", At: s.Sent.Time()},
		tracing.Event{Name: "sent again", At: s.Resent.Time()},
		tracing.Event{Name: "proposed", At: s.Proposed.Time()},
		tracing.Event{Name: "committed", At: s.Committed.Time()},
		tracing.Event{Name: "confirmed by the leader", At: s.Confirmed.Time()},
	)
	if end := s.Applied.Time(); !end.IsZero() {
		_, apply := s.tracer.node.Start(s.ctx, "apply "+s.tracer.cfg.label(), trace.SpanKindInternal, trace.WithTimestamp(s.Applying.Time()))
		apply.End(trace.WithTimestamp(end))
	}
	if kind != "" {
		tracing.Fail(s.span, kind, err.Error())
	}
	s.span.End()
}

// onWire returns the trace to send with a call, or nil if the span is not sampled.
func (s *Span) onWire() *wire.Trace {
	if s == nil || !s.IsSampled() {
		return nil
	}
	return s.Trace
}

// SetSpan attaches a span, which may be nil, to the call.
func (c *Call) SetSpan(s *Span) { c.Trace = s.onWire() }

// traceSent records that a message with local calls was sent to the leader.
func traceSent(m wire.Message) {
	f, ok := m.(*wire.Forward)
	if !ok || !f.Traced {
		return
	}
	for i := range f.Items {
		if t := f.Items[i].Trace; t != nil && t.Sent.Time().IsZero() {
			t.Sent.Set()
		} else if t != nil {
			t.Resent.Set()
		}
	}
}

// traceApplied records when the commands of items were applied.
func traceApplied(items []core.Item, start time.Time) {
	end := time.Now()
	for i := range items {
		if c := items[i].Call; c != nil && c.Trace != nil {
			c.Trace.Applying.SetAt(start)
			c.Trace.Applied.SetAt(end)
		}
	}
}

// addForwarded starts tracing the calls that another member has forwarded to this leader.
func (tr *Tracer) addForwarded(m *wire.Forward) {
	if !m.Traced || tr.node == nil {
		return
	}
	for i := range m.Items {
		if t := m.Items[i].Trace; t != nil {
			t.Received.Set()
			tr.add(t)
		}
	}
}

func (tr *Tracer) add(t *wire.Trace) {
	if len(tr.calls) < maxTraces {
		tr.calls = append(tr.calls, t)
	}
}

// hasLocal reports whether a local call or read is being traced.
func (tr *Tracer) hasLocal() bool { return tr.local.Load() > 0 }

// isActive reports whether any call is being traced. Only the loop calls it.
func (tr *Tracer) isActive() bool { return len(tr.calls) > 0 || tr.hasLocal() }

// update records the progress of traced calls in a flush, and records the leader's spans of finished calls. role is the
// member's role after that flush.
func (tr *Tracer) update(out *core.Output, role core.Role) {
	committed := core.Index(0)
	for _, run := range out.Apply {
		for i := range run.Items {
			if c := run.Items[i].Call; c != nil && c.Trace != nil {
				c.Trace.Committed.Set()
			}
		}
		if n := len(run.Items); n > 0 {
			committed = run.Items[n-1].First + core.Index(run.Items[n-1].Count) - 1
		}
	}
	leads := role == core.RoleLeader && !out.Reset
	inFlight := tr.calls[:0]
	for _, t := range tr.calls {
		if t.Index != 0 {
			t.Proposed.Set()
		}
		switch received := t.Received.Time(); {
		case received.IsZero(): // a local call, which this member may yet propose
			if t.Committed.Time().IsZero() && t.Completed.Time().IsZero() {
				inFlight = append(inFlight, t)
			}
		case t.Index != 0 && t.Index <= committed:
			tr.record(t, "committed")
		case !leads:
			tr.record(t, "leadership lost")
		case time.Since(received) < traceTimeout: // an older call was a duplicate of a call in the log
			inFlight = append(inFlight, t)
		}
	}
	clear(tr.calls[len(inFlight):])
	tr.calls = inFlight
}

// record records the leader's span for a forwarded call.
func (tr *Tracer) record(t *wire.Trace, end string) {
	start, now := t.Received.Time(), time.Now()
	tr.node.Record(tracing.FinishedSpan{
		Parent: t.SpanContext, Name: "commit " + tr.cfg.label(), Kind: trace.SpanKindServer, Start: start, End: now,
		Events:     []tracing.Event{{Name: "proposed", At: t.Proposed.Time()}, {Name: end, At: now}},
		Attributes: []attribute.KeyValue{attribute.String("mosaik.group", tr.cfg.label())},
	})
}
