package engine

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
	"github.com/mosaik-go/mosaik/internal/node"
)

// A link stays open as long as the caller follows the protocol. Each violation returns a specific error.
func TestServerValidatesFrames(t *testing.T) {
	t.Parallel()
	bind := wire.Frame{Kind: wire.KindBind, Binding: 1, Function: id.Of("f")}
	call := wire.Frame{Kind: wire.KindCall, Binding: 1, Call: 1, Size: 4, Body: []byte("ab")}
	part := func(text string) wire.Frame { return wire.Frame{Kind: wire.KindPart, Call: 1, Body: []byte(text)} }
	large := wire.Frame{Kind: wire.KindBind, Request: strings.Repeat("x", wire.MaxType)}
	for _, c := range []struct {
		what   string
		frames []wire.Frame
		err    string // error of the last frame
	}{
		{"a call in parts", []wire.Frame{bind, call, part("c"), part("d")}, ""},
		{"a call that is canceled, and its late parts", []wire.Frame{bind, call, {Kind: wire.KindCancel, Call: 1}, part("cd")}, ""},
		{"frames for completed calls", []wire.Frame{part("x"), {Kind: wire.KindCancel, Call: 9}, {Kind: wire.KindCredit, Call: 9, Size: 1}}, ""},
		{"a reused binding number", []wire.Frame{bind, {Kind: wire.KindUnbind, Binding: 1}, bind}, ""},
		{"a ping", []wire.Frame{{Kind: wire.KindPing}}, ""},

		{"another network", []wire.Frame{{Kind: wire.KindPreface, Network: id.Of("other")}}, link.CodeDifferentNetwork.String()},
		{"a duplicate binding", []wire.Frame{bind, bind}, "binding 1 is a duplicate"},
		{"a call without a binding", []wire.Frame{call}, "binding 1 is unknown"},
		{"a duplicate call", []wire.Frame{bind, call, call}, "call 1 is already in flight"},
		{"more bytes than announced", []wire.Frame{bind, call, part("cde")}, "more than its 4 bytes"},
		{"a handler's frame", []wire.Frame{{Kind: wire.KindReply}}, "unexpected frame kind"},
		{"too many types", numberedCopies(large, wire.MaxBindings/wire.MaxType+1), "binding"},
	} {
		synctest.Test(t, func(t *testing.T) {
			v := &server{
				Link: peerlink.New(discardStream{}, frames), svc: &Service{node: &node.Node{}},
				bindings: make(map[uint64]*binding), calls: make(map[uint64]*Call),
			}
			defer v.Writer.Abort(link.CodeCancelled)
			var err error
			for i := range c.frames {
				if err != nil {
					t.Fatalf("%s: frame %d: %v", c.what, i-1, err)
				}
				err = v.handle(&c.frames[i])
			}
			if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("%s: %v, want %q", c.what, err, c.err)
			}
		})
	}
}

// numberedCopies returns n copies of a bind frame with distinct binding numbers.
func numberedCopies(f wire.Frame, n int) (all []wire.Frame) {
	for i := range n {
		f.Binding = uint64(i)
		all = append(all, f)
	}
	return all
}

// A peer cannot reserve memory by announcing a size, and a large message is not copied again and again.
func TestAppendPartGrowsWithReceivedBytes(t *testing.T) {
	const size = 100*wire.MaxPart + 1
	message := []byte(strings.Repeat("abcdefg", size)[:size])
	var body []byte
	allocated := 0
	for part := range slices.Chunk(message, wire.MaxPart) {
		before := cap(body)
		body = appendPart(body, part, size-len(body))
		if cap(body) != before {
			allocated += cap(body)
		}
		if cap(body) > min(2*len(body), size) {
			t.Fatalf("the capacity is %d after %d of %d bytes", cap(body), len(body), size)
		}
	}
	if !slices.Equal(body, message) {
		t.Error("the message has changed")
	}
	if allocated > 3*size {
		t.Errorf("allocated %d bytes for a message of %d", allocated, size)
	}
}
