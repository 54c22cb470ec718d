package wire

import (
	"bytes"
	"errors"
	"testing"

	"go.opentelemetry.io/otel/trace"
)

// A Forward carries the traces of its items, and a trace of an unknown item is rejected.
func TestForwardTraced(t *testing.T) {
	t.Parallel()
	plain := Forward{Session: 1, First: 5, Items: []Item{{Count: 1, Payload: []byte("a")}, {Count: 2, Payload: []byte("b")}}}
	spanTrace := new(Trace)
	spanTrace.SpanContext = trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}, TraceFlags: trace.FlagsSampled})
	traced := plain
	traced.Items = []Item{plain.Items[0], {Count: 2, Payload: []byte("b"), Trace: spanTrace}}
	traced.Traced = true
	want := Append(nil, &plain)
	body := Append(nil, &traced)
	m, err := Decode(body)
	if err != nil {
		t.Fatal(err)
	}
	if f := m.(*Forward); f.Items[0].Trace != nil || f.Items[1].Trace == nil || f.Items[1].Trace.SpanID() != spanTrace.SpanID() {
		t.Errorf("decoded as %+v", f)
	}
	at := len(want) + 1 // offset of the item number of the only trace, after the trace count
	for _, item := range []byte{2, 200} {
		bad := bytes.Clone(body)
		bad[at] = item
		if _, err := Decode(bad); !errors.Is(err, ErrMalformed) {
			t.Errorf("a trace of item %d of 2: %v", item, err)
		}
	}
	both := traced
	both.Items = []Item{{Count: 1, Payload: []byte("a"), Trace: spanTrace}, traced.Items[1]}
	bad := Append(nil, &both)
	bad[at] = 200
	if _, err := Decode(bad); !errors.Is(err, ErrMalformed) {
		t.Errorf("traces of items 200 and 1 of 2: %v", err)
	}
	if _, err := Decode(append([]byte{kindForwardTraced}, append(want[1:], 0)...)); !errors.Is(err, ErrMalformed) {
		t.Errorf("without a trace: %v", err)
	}
}
