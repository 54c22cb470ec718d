package tracing

import (
	"context"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// Mark records the wall clock time at which an event first occurred. The zero value is unset. It is safe for concurrent
// use.
type Mark struct{ at atomic.Int64 }

// Set records the current time, unless the mark is already set.
func (m *Mark) Set() { m.SetAt(time.Now()) }

// SetAt is like Set with a given time.
func (m *Mark) SetAt(t time.Time) { m.at.CompareAndSwap(0, t.UnixNano()) }

// Time returns the recorded time, or the zero time if the mark is unset.
func (m *Mark) Time() time.Time {
	if at := m.at.Load(); at != 0 {
		return time.Unix(0, at)
	}
	return time.Time{}
}

// Event is an event within a span.
type Event struct {
	Name string
	At   time.Time // zero if the event did not occur
}

// AddEvents adds the events that have occurred to a span.
func AddEvents(s trace.Span, events ...Event) {
	for _, e := range events {
		if !e.At.IsZero() {
			s.AddEvent(e.Name, trace.WithTimestamp(e.At))
		}
	}
}

// FinishedSpan describes a span that is recorded after it has finished.
type FinishedSpan struct {
	Parent     trace.SpanContext
	Name       string
	Kind       trace.SpanKind
	Start, End time.Time
	Events     []Event
	Attributes []attribute.KeyValue
}

const (
	maxQueuedSpans = 4096        // maximum number of spans waiting to be recorded
	flushTimeout   = time.Second // limits Flush
)

// Record queues a span without blocking. It is meant for goroutines that must not wait for the program's span processor
// or exporter. If 4,096 spans are queued, further spans are dropped and their number is logged.
//
// A goroutine runs while spans are queued. It cannot exit while the exporter blocks.
func (t *Tracer) Record(p FinishedSpan) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.queued) >= maxQueuedSpans {
		t.dropped++
		return
	}
	t.queued = append(t.queued, p)
	if t.drained == nil {
		t.drained = make(chan struct{})
		go t.run()
	}
}

func (t *Tracer) run() {
	for {
		t.mu.Lock()
		next, dropped := t.queued, t.dropped
		t.queued, t.dropped = nil, 0
		if len(next) == 0 {
			close(t.drained)
			t.drained = nil
			t.mu.Unlock()
			return
		}
		t.mu.Unlock()
		for i := range next {
			t.record(&next[i])
		}
		if dropped > 0 {
			t.log.Warn("spans dropped: the exporter blocked or was too slow", "spans", dropped)
		}
	}
}

func (t *Tracer) record(p *FinishedSpan) {
	ctx := trace.ContextWithSpanContext(context.Background(), p.Parent)
	_, s := t.Start(ctx, p.Name, p.Kind, trace.WithTimestamp(p.Start), trace.WithAttributes(p.Attributes...))
	AddEvents(s, p.Events...)
	s.End(trace.WithTimestamp(p.End))
}

// Flush waits up to a second until all queued spans have been recorded.
func (t *Tracer) Flush() {
	if t == nil {
		return
	}
	t.mu.Lock()
	empty := t.drained
	t.mu.Unlock()
	if empty == nil {
		return
	}
	chans.WaitFor(flushTimeout, empty)
}
