package spantest_test

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

func spanContext(t *testing.T, flags trace.TraceFlags, state string) trace.SpanContext {
	t.Helper()
	added, err := trace.ParseTraceState(state)
	if err != nil {
		t.Fatal(err)
	}
	return trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1, 2}, SpanID: trace.SpanID{3}, TraceFlags: flags, TraceState: added, Remote: true})
}

// A call is traced only if there is a tracer and the caller's span is sampled.
func TestTraces(t *testing.T) { // not parallel: it counts allocations
	tr := tracing.New(sdk.NewTracerProvider(), "net", "node", slog.Default())
	none := tracing.New(nil, "net", "node", slog.Default())
	sampled := trace.ContextWithSpanContext(t.Context(), spanContext(t, trace.FlagsSampled, ""))
	unsampled := trace.ContextWithSpanContext(t.Context(), spanContext(t, 0, ""))
	if !tr.Traces(sampled) || tr.Traces(unsampled) || tr.Traces(t.Context()) || none.Traces(sampled) {
		t.Errorf("traced: sampled span %v, unsampled span %v, no span %v, without a tracer %v", tr.Traces(sampled), tr.Traces(unsampled), tr.Traces(t.Context()), none.Traces(sampled))
	}
	if tr.Parent(sampled) == nil || tr.Parent(unsampled) == nil || tr.Parent(t.Context()) != nil || none.Parent(sampled) != nil {
		t.Error("Parent must return a span exactly if there is a tracer and the context has a span")
	}
	ctx := t.Context()
	if n := testing.AllocsPerRun(100, func() { none.Traces(sampled); tr.Traces(unsampled); tr.Traces(ctx) }); n > 0 {
		t.Errorf("a call that is not traced allocates %v times", n)
	}
}

func TestParent(t *testing.T) {
	t.Parallel()
	long := "a=" + strings.Repeat("x", 250) + ",b=" + strings.Repeat("y", 250) + ",c=" + strings.Repeat("z", 250)
	for _, c := range []struct{ state, want string }{{"", ""}, {"vendor=1,other=2", "vendor=1,other=2"}, {long, ""}} {
		p := tracing.Parent{SpanContext: spanContext(t, trace.FlagsSampled, c.state)}
		body := wirefmt.Append(nil, &p)
		var got tracing.Parent
		if err := wirefmt.Decode(body, &got); err != nil || !got.Equal(spanContext(t, trace.FlagsSampled, c.want)) {
			t.Errorf("%v decodes as %v, %v", p, got, err)
		}
		if c.state == "" && len(body) != tracing.MinParentSize {
			t.Errorf("%d bytes, want %d", len(body), tracing.MinParentSize)
		}
	}
	state := strings.Repeat("\x01", 24) + "\x01" + "\x03=,="
	var got tracing.Parent
	if err := wirefmt.Decode([]byte(state), &got); err != nil || got.TraceState().Len() != 0 || !got.IsSampled() {
		t.Errorf("with an invalid trace state: %v, %v", got, err)
	}
	if err := wirefmt.Decode(make([]byte, tracing.MinParentSize), new(tracing.Parent)); !errors.Is(err, wirefmt.ErrMalformed) {
		t.Errorf("a span without ids: %v", err)
	}
}

// A blocked exporter does not block the node's goroutines. Dropped spans are logged.
func TestRecord(t *testing.T) {
	t.Parallel()
	var log syncBuffer
	open := make(chan struct{})
	out := tracetest.NewInMemoryExporter()
	blocks := sdk.NewSimpleSpanProcessor(out)
	tr := tracing.New(sdk.NewTracerProvider(sdk.WithSpanProcessor(gated{blocks, open})), "net", "node", slog.New(slog.NewTextHandler(&log, nil)))
	parent := spanContext(t, trace.FlagsSampled, "")
	start := time.Now().Add(-time.Minute)
	p := tracing.FinishedSpan{Parent: parent, Name: "commit", Kind: trace.SpanKindServer, Start: start, End: start.Add(time.Second),
		Events: []tracing.Event{{Name: "did", At: start}, {Name: "did not"}}, Attributes: []attribute.KeyValue{attribute.Bool("a", true)}}
	const many = 20_000
	for range many {
		tr.Record(p)
	}
	close(open)
	for !strings.Contains(log.String(), "spans dropped") {
		tr.Flush()
	}
	spans := out.GetSpans()
	if len(spans) < 4096 || len(spans) >= many {
		t.Errorf("%d spans of %d are recorded", len(spans), many)
	}
	s := spans[0]
	if s.Parent.SpanID() != parent.SpanID() || s.SpanContext.TraceID() != parent.TraceID() || s.EndTime.Sub(s.StartTime) != time.Second || len(s.Events) != 1 || len(s.Attributes) != 1 {
		t.Errorf("recorded as %+v", s)
	}
}

// gated blocks finished spans until a channel is closed.
type gated struct {
	sdk.SpanProcessor
	open <-chan struct{}
}

func (g gated) OnEnd(s sdk.ReadOnlySpan) {
	<-g.open
	g.SpanProcessor.OnEnd(s)
}

type syncBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (s *syncBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(b)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}
