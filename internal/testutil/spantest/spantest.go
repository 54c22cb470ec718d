// Package spantest records spans in tests and renders traces as text.
//
// All tests that need the OpenTelemetry SDK are in this package. In a public package, they would add the SDK to the
// go.sum of every program that imports it.
package spantest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik"
)

// Spans records the finished spans of all nodes that use it as their tracer provider.
type Spans struct {
	*sdk.TracerProvider // samples every trace by default
	out                 *tracetest.InMemoryExporter
}

// New returns a recorder.
func New(opts ...sdk.TracerProviderOption) *Spans {
	out := tracetest.NewInMemoryExporter()
	return &Spans{sdk.NewTracerProvider(append(opts, sdk.WithSyncer(out))...), out}
}

// Len returns the number of spans.
func (s *Spans) Len() int { return len(s.out.GetSpans()) }

// Ended returns the spans that have ended.
func (s *Spans) Ended() tracetest.SpanStubs { return s.out.GetSpans() }

// Start starts a span, as a program does for a request. Calling end finishes the span.
func (s *Spans) Start(ctx context.Context, name string) (traced context.Context, end func()) {
	ctx, span := s.Tracer("program").Start(ctx, name)
	return ctx, func() { span.End() }
}

// Await waits until the trace of ctx has n spans or ctx is canceled, and renders the trace. Each span is on one line,
// indented under its parent. The line shows the span's kind unless it is internal, the index of its node, its events,
// and its error. Siblings are sorted by start time.
func (s *Spans) Await(t testing.TB, ctx context.Context, n int, nodes ...*mosaik.Network) string {
	t.Helper()
	of := trace.SpanContextFromContext(ctx).TraceID()
	for {
		var all tracetest.SpanStubs
		for _, x := range s.out.GetSpans() {
			if x.SpanContext.TraceID() == of {
				all = append(all, x)
			}
		}
		if len(all) >= n || ctx.Err() != nil {
			slices.SortStableFunc(all, func(a, b tracetest.SpanStub) int { return a.StartTime.Compare(b.StartTime) })
			var b strings.Builder
			write(&b, all, trace.SpanID{}, "", nodes)
			return b.String()
		}
		time.Sleep(time.Millisecond)
	}
}

func write(b *strings.Builder, all tracetest.SpanStubs, parent trace.SpanID, indent string, nodes []*mosaik.Network) {
	for _, x := range all {
		if x.Parent.SpanID() != parent {
			continue
		}
		fmt.Fprintf(b, "%s%s", indent, x.Name)
		if x.SpanKind != trace.SpanKindInternal {
			fmt.Fprintf(b, ", %v", x.SpanKind)
		}
		if node, ok := x.InstrumentationScope.Attributes.Value("mosaik.node"); ok {
			i := slices.IndexFunc(nodes, func(n *mosaik.Network) bool { return strings.Contains(node.AsString(), n.ID().Short()) })
			fmt.Fprintf(b, " on %d", i)
		}
		slices.SortStableFunc(x.Events, func(a, b sdk.Event) int { return cmp.Compare(a.Time.UnixNano(), b.Time.UnixNano()) })
		for i, e := range x.Events {
			b.WriteString([]string{": ", "; "}[min(i, 1)] + e.Name)
		}
		if x.Status.Description != "" {
			fmt.Fprintf(b, " (%s)", x.Status.Description)
		}
		b.WriteByte('\n')
		write(b, all, x.SpanContext.SpanID(), indent+"  ", nodes)
	}
}

// Attributes formats the attributes of the first span with the given name.
func (s *Spans) Attributes(name string) string {
	for _, x := range s.out.GetSpans() {
		if x.Name == name {
			var out []string
			for _, a := range x.Attributes {
				out = append(out, fmt.Sprintf("%s=%s", a.Key, a.Value.String()))
			}
			slices.Sort(out)
			return strings.Join(out, " ")
		}
	}
	return ""
}

// Links returns the traces that the first span with the given name links to.
func (s *Spans) Links(name string) (out []trace.TraceID) {
	for _, x := range s.out.GetSpans() {
		if x.Name == name {
			for _, l := range x.Links {
				out = append(out, l.SpanContext.TraceID())
			}
			return out
		}
	}
	return nil
}
