package wire

import (
	"bytes"
	"errors"
	"testing"

	"go.opentelemetry.io/otel/trace"
)

// A program that does not know which span a call is part of gets the message as it was before there were any.
func TestForwardTraced(t *testing.T) {
	t.Parallel()
	plain := Forward{Session: 1, First: 5, Items: []Item{{Count: 1, Payload: []byte("a")}, {Count: 2, Payload: []byte("b")}}}
	of := new(Trace)
	of.SpanContext = trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}, TraceFlags: trace.FlagsSampled})
	traced := plain
	traced.Items = []Item{plain.Items[0], {Count: 2, Payload: []byte("b"), Trace: of}}
	traced.Traced = true
	want := Append(nil, &plain)
	if got := Append(nil, ForLevel(1, &traced)); !bytes.Equal(got, want) {
		t.Errorf("for an earlier program it is %x, want %x", got, want)
	}
	body := Append(nil, ForLevel(2, &traced))
	m, err := Decode(body)
	if err != nil {
		t.Fatal(err)
	}
	if f := m.(*Forward); f.Items[0].Trace != nil || f.Items[1].Trace == nil || f.Items[1].Trace.SpanID() != of.SpanID() {
		t.Errorf("read as %+v", f)
	}
	at := len(want) + 1 // behind the number of traces: which item the only one is of
	for _, item := range []byte{2, 200} {
		bad := bytes.Clone(body)
		bad[at] = item
		if _, err := Decode(bad); !errors.Is(err, ErrMalformed) {
			t.Errorf("a trace of item %d of 2: %v", item, err)
		}
	}
	both := traced
	both.Items = []Item{{Count: 1, Payload: []byte("a"), Trace: of}, traced.Items[1]}
	bad := Append(nil, &both)
	bad[at] = 200
	if _, err := Decode(bad); !errors.Is(err, ErrMalformed) {
		t.Errorf("traces of items 200 and 1 of 2: %v", err)
	}
	if _, err := Decode(append([]byte{kindForwardTraced}, append(want[1:], 0)...)); !errors.Is(err, ErrMalformed) {
		t.Errorf("without a trace: %v", err)
	}
}
