package link_test

import (
	"bytes"
	"io"
	"testing"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

type textMessage struct{ text string }

func (m *textMessage) Fields(c *wirefmt.Coder) { c.Text(&m.text, 10) }

// Receive consumes one message and leaves the following bytes unread.
func TestMessages(t *testing.T) {
	t.Parallel()
	var wire bytes.Buffer
	if err := link.Send(&wire, &textMessage{"a"}, &textMessage{"bc"}); err != nil {
		t.Fatal(err)
	}
	wire.WriteString("rest")
	for _, want := range []string{"a", "bc"} {
		var got textMessage
		if err := link.Receive(&wire, 10, &got); err != nil || got.text != want {
			t.Fatalf("got %q and %v, want %q", got.text, err, want)
		}
	}
	if wire.String() != "rest" {
		t.Errorf("%q is left", wire.String())
	}
	for _, c := range []struct {
		wire string
		want link.Code
	}{
		{"\x00\x00\x00\x0b", link.CodeFrameTooLarge},
		{"\xff\xff\xff\xff", link.CodeFrameTooLarge},
		{"\x00\x00\x00\x02\x05a", link.CodeProtocolViolation},
		{"\x00\x00\x00\x01", link.CodeUnexpectedClose},
	} {
		if err := link.Receive(bytes.NewBufferString(c.wire), 10, new(textMessage)); err == nil || link.CodeOf(err) != c.want {
			t.Errorf("%q: %v, want %v", c.wire, err, c.want)
		}
	}
	if err := link.Receive(new(bytes.Buffer), 10, new(textMessage)); err != io.EOF {
		t.Errorf("at the end: %v", err)
	}
}
