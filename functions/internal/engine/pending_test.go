package engine

import (
	"reflect"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
)

// The frames of a call are assembled into items and one result. An invalid sequence is a protocol violation.
func TestReceiveAssemblesFrames(t *testing.T) {
	t.Parallel()
	frame := func(kind wire.Kind, size uint64, body string) wire.Frame {
		return wire.Frame{Kind: kind, Size: size, Body: []byte(body), Load: 7}
	}
	full := strings.Repeat("x", streamWindow+1)
	for _, c := range []struct {
		what   string
		stream bool // the caller expects a stream
		frames []wire.Frame
		items  []string
		want   result // result of the last frame; zero if the call continues
		err    string
	}{
		{what: "a response", frames: []wire.Frame{frame(wire.KindReply, 3, "one")}, want: result{body: []byte("one"), response: "type", load: 7}},
		{what: "a response in parts", frames: []wire.Frame{frame(wire.KindReply, 6, "on"), frame(wire.KindPart, 0, "e "), frame(wire.KindPart, 0, "1!")},
			want: result{body: []byte("one 1!"), response: "type", load: 7}},
		{what: "half a response", frames: []wire.Frame{frame(wire.KindReply, 6, "one")}},
		{what: "a failure", frames: []wire.Frame{{Kind: wire.KindFail, Code: 5, Text: "no"}},
			want: result{failure: &wire.Failure{Code: 5, Text: "no"}}},
		{what: "a failure after half a response", frames: []wire.Frame{frame(wire.KindReply, 6, "one"), {Kind: wire.KindFail}}, want: result{failure: &wire.Failure{}}},
		{what: "a stream", stream: true, frames: []wire.Frame{frame(wire.KindItem, 1, "a"), frame(wire.KindItem, 2, "b"), frame(wire.KindPart, 0, "c"), {Kind: wire.KindEnd, Load: 9}},
			items: []string{"a", "bc"}, want: result{load: 9}},

		{what: "too many bytes", frames: []wire.Frame{frame(wire.KindReply, 4, "one"), frame(wire.KindPart, 0, "two")}, err: "more bytes than were announced"},
		{what: "a part without a message", frames: []wire.Frame{frame(wire.KindPart, 0, "two")}, err: "more bytes than were announced"},
		{what: "an item within another", stream: true, frames: []wire.Frame{frame(wire.KindItem, 4, "one"), frame(wire.KindItem, 1, "a")}, err: "starts inside another"},
		{what: "items for a unary call", frames: []wire.Frame{frame(wire.KindItem, 1, "a")}, err: "more items than were requested"},
		{what: "items beyond the window", stream: true, frames: []wire.Frame{frame(wire.KindItem, streamWindow+1, full), frame(wire.KindItem, 1, "a")},
			items: []string{full}, err: "more items than were requested"},
	} {
		p := &pending{binding: &clientBinding{response: "type"}}
		if c.stream {
			p.items = &itemQueue{signal: make(chan struct{}, 1), sendCredit: func(uint64) {}}
		}
		var got result
		var ended bool
		var err error
		for i := range c.frames {
			if ended || err != nil {
				t.Errorf("%s: the call completed before frame %d: %v", c.what, i, err)
			}
			got, ended, err = p.receive(&c.frames[i])
		}
		if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: %v, want %q", c.what, err, c.err)
		}
		if !reflect.DeepEqual(got, c.want) || ended != !reflect.DeepEqual(c.want, result{}) {
			t.Errorf("%s: %+v, ended: %v; want %+v", c.what, got, ended, c.want)
		}
		for _, want := range c.items {
			if x, ok := p.items.next(); !ok || string(x.body) != want || x.response != "type" {
				t.Errorf("%s: item is %.10q, want %.10q", c.what, x.body, want)
			}
		}
	}
}
