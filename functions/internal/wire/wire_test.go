package wire

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
)

var samples = []Frame{
	{Kind: KindPreface, Network: id.ID{1}},
	{Kind: KindPing},
	{Kind: KindBind, Binding: 3, Function: id.ID{2}, Request: "postcard/1 string", Response: "postcard/1 i64"},
	{Kind: KindBound, Binding: 3, Response: "postcard/1 i32"},
	{Kind: KindCall, Call: 300, Binding: 3, Timeout: 1e6, Size: 5, Body: []byte("abc")},
	{Kind: KindPart, Call: 300, Body: []byte("de")},
	{Kind: KindCancel, Call: 300},
	{Kind: KindCredit, Call: 300, Size: 1 << 40},
	{Kind: KindReply, Call: 300, Load: 7, Size: 1, Body: []byte("x")},
	{Kind: KindItem, Call: 300, Size: 1, Body: []byte("x")},
	{Kind: KindEnd, Call: 300, Load: 7},
	{Kind: KindFail, Call: 300, Load: 7, Outcome: Refused, Code: 5, Text: "no", Detail: 9, Details: "why"},
	{Kind: KindClosed},
	{Kind: KindUnbind, Binding: 300},
	{Kind: KindBaggage, Call: 1, Binding: 3, Size: 3, Parent: &tracing.Parent{SpanContext: parent.SpanContext, Baggage: "a=1"}, Body: []byte("abc")},
	{Kind: KindTraced, Call: 300, Binding: 3, Timeout: 1e6, Size: 5, Parent: &parent, Body: []byte("abc")},
}

var parent = tracing.Parent{SpanContext: trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}, TraceFlags: trace.FlagsSampled, Remote: true})}

// Every frame survives a round trip. Truncated frames and frames with trailing bytes are rejected.
func TestFrames(t *testing.T) {
	t.Parallel()
	for _, f := range samples {
		body := f.Append(nil)
		var got Frame
		if err := got.Decode(body); err != nil || !reflect.DeepEqual(got, f) {
			t.Errorf("%+v was decoded as %+v, %v", f, got, err)
		}
		if f.Body != nil {
			continue // Body extends to the end of the frame
		}
		if got.Decode(append(body, 0)) == nil {
			t.Errorf("%+v was accepted with a trailing byte", f)
		}
		for n := range body {
			if got.Decode(body[:n]) == nil {
				t.Errorf("%d bytes of %+v were accepted", n, f)
			}
		}
	}
	for _, f := range []Frame{
		{Kind: 99}, {Kind: KindCall, Size: MaxMessage + 1}, {Kind: KindReply, Size: 1, Body: []byte("two")},
		{Kind: KindPart, Body: make([]byte, MaxPart+1)}, {Kind: KindFail, Text: strings.Repeat("x", MaxText+1)},
	} {
		var got Frame
		if got.Decode(f.Append(nil)) == nil {
			t.Errorf("%+v was accepted", f)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, s := range samples {
		f.Add(s.Append(nil))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var first, second Frame
		if first.Decode(body) != nil {
			return
		}
		again := first.Append(nil)
		if err := second.Decode(again); err != nil || !bytes.Equal(second.Append(nil), again) {
			t.Fatalf("%x decodes to %+v, which round-trips to %+v, %v", body, first, second, err)
		}
	})
}
