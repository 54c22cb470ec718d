// Package wire defines the protocol between a caller's node and a handler's node: its frames and their
// limits.
//
// A node has one link to each peer whose functions it calls. The caller's side numbers the calls on a link;
// it never reuses a number.
package wire

import (
	"errors"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/tracing"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Protocol is the protocol of the links. The first frame has the version of the frames.
const Protocol = "functions/1"

// TypesProtocol is the protocol to ask a node for the types of a function. The caller's side sends the
// function's id and closes its direction. The response is the body of a frame of KindBind, or nothing if the
// node does not serve the function.
const TypesProtocol = "functions-types/1"

// Version is the version of the frames. A link between nodes with different versions is closed.
const Version = 1

// Limits on the wire.
const (
	MaxMessage = 4 << 20      // bytes of a request, an answer, or an item of a stream
	MaxPart    = 32 << 10     // bytes of a message in one frame; parts of long messages alternate with other frames
	MaxType    = 64<<10 + 128 // bytes of a type: the codec's name and the description
	MaxText    = 4 << 10      // bytes of an error's message
	MaxDetail  = 24 << 10     // bytes of an encoded error
	MaxFrame   = 2*MaxType + 256

	MaxBindings = 8 << 20 // total BindingSize of a link
)

// BindingSize returns the size of a binding that counts towards MaxBindings, in bytes.
func BindingSize(request, response string) int { return 256 + len(request) + len(response) }

// Kind is the first byte of a frame.
type Kind byte

// The kinds of frames. Those marked c are sent by the caller's node, those marked h by the handler's.
const (
	KindPreface Kind = iota + 1 // c: the first frame
	KindPing                    // c, h: keeps an idle link alive
	KindBind                    // c: defines Binding as Function with the types Request and Response
	KindBound                   // h: answers to calls of Binding have the type Response instead of the requested one
	KindCall                    // c: starts Call of Binding with a Timeout in microseconds; zero: no limit
	KindPart                    // c, h: the next part of the latest message of Call
	KindCancel                  // c: cancels Call
	KindCredit                  // c: the caller has consumed Size bytes of the items of Call in total
	KindReply                   // h: the answer to Call
	KindItem                    // h: an item of the answer to Call
	KindEnd                     // h: Call has no more items
	KindFail                    // h: Call has the Failure
	KindClosed                  // h: the node closes: calls without an answer have not begun, and no further ones will
	KindUnbind                  // c: removes Binding, which has no calls in progress
	KindTraced                  // c: KindCall that is part of the span Parent; for nodes from transport.VersionTraced on
	KindBaggage                 // c: KindTraced with the baggage of Parent; for nodes from transport.VersionBaggage on
)

// Frame is a frame of any kind. The method fields lists the fields of each kind.
type Frame struct {
	Kind     Kind
	Network  id.ID
	Function id.ID
	Call     uint64
	Binding  uint64
	Timeout  uint64
	Size     uint64 // bytes of the whole message that begins in this frame
	Load     uint64 // running and waiting calls at the handler, in percent of those that may run
	Request  string
	Response string
	Parent   *tracing.Parent
	Failure
	Body []byte // the message or a part of it; in a decoded frame valid until the next one is read
}

// Failure is the reason why a call has no answer.
type Failure struct {
	Outcome Outcome
	Code    uint64 // code of the function's error; for Busy and Refused a link.Code
	Text    string
	Details string // the function's error, encoded

	// Detail identifies the type of Details; zero: there are none. For Refused it is the Update of the version of
	// the caller's entry that was rejected, or zero.
	Detail uint64
}

// codes are the names of the codes of functions' errors, which are those of gRPC.
var codes = [...]string{
	1: "canceled", 2: "unknown", 3: "invalid argument", 4: "deadline exceeded", 5: "not found", 6: "already exists", 7: "permission denied",
	8: "resource exhausted", 9: "failed precondition", 10: "aborted", 11: "out of range", 12: "unimplemented", 13: "internal", 14: "unavailable",
	15: "data loss", 16: "unauthenticated",
}

// CodeUnknown is the code of errors without one, and stands for codes without a name. Codes is one more than the largest
// code with a name.
const (
	CodeUnknown = 2
	Codes       = uint64(len(codes))
)

// CodeName returns the name of the code of a function's error.
func CodeName(code uint64) string {
	if code >= Codes || codes[code] == "" {
		code = CodeUnknown
	}
	return codes[code]
}

// Outcome is what a failure means for the caller.
type Outcome uint64

// The outcomes.
const (
	Failed  Outcome = iota // the function returned an error
	Busy                   // the function was not called; a retry may succeed
	Refused                // the function was not called; a retry can succeed only after a change of either node
)

// Fields implements [wirefmt.Message].
func (f *Frame) Fields(c *wirefmt.Cursor) {
	switch f.Kind {
	case KindPreface:
		version := uint64(Version)
		wirefmt.Uint(c, &version)
		c.Array(f.Network[:])
		if version != Version {
			c.FailWith(&link.CloseError{Code: link.CodeIncompatibleVersion})
		}
	case KindPing, KindClosed:
	case KindBind:
		wirefmt.Uint(c, &f.Binding)
		c.Array(f.Function[:])
		c.Text(&f.Request, MaxType)
		c.Text(&f.Response, MaxType)
	case KindUnbind:
		wirefmt.Uint(c, &f.Binding)
	case KindBound:
		wirefmt.Uint(c, &f.Binding)
		c.Text(&f.Response, MaxType)
	case KindCall:
		wirefmt.Uint(c, &f.Call)
		wirefmt.Uint(c, &f.Binding)
		wirefmt.Uint(c, &f.Timeout)
		wirefmt.Uint(c, &f.Size)
		c.Rest(&f.Body)
	case KindTraced, KindBaggage:
		wirefmt.Uint(c, &f.Call)
		wirefmt.Uint(c, &f.Binding)
		wirefmt.Uint(c, &f.Timeout)
		wirefmt.Uint(c, &f.Size)
		if !c.Writes() {
			f.Parent = new(tracing.Parent)
		}
		if f.Kind == KindBaggage {
			f.Parent.FieldsWithBaggage(c)
		} else {
			f.Parent.Fields(c)
		}
		c.Rest(&f.Body)
	case KindPart:
		wirefmt.Uint(c, &f.Call)
		c.Rest(&f.Body)
	case KindCancel:
		wirefmt.Uint(c, &f.Call)
	case KindCredit:
		wirefmt.Uint(c, &f.Call)
		wirefmt.Uint(c, &f.Size)
	case KindReply:
		wirefmt.Uint(c, &f.Call)
		wirefmt.Uint(c, &f.Load)
		wirefmt.Uint(c, &f.Size)
		c.Rest(&f.Body)
	case KindItem:
		wirefmt.Uint(c, &f.Call)
		wirefmt.Uint(c, &f.Size)
		c.Rest(&f.Body)
	case KindEnd:
		wirefmt.Uint(c, &f.Call)
		wirefmt.Uint(c, &f.Load)
	case KindFail:
		wirefmt.Uint(c, &f.Call)
		wirefmt.Uint(c, &f.Load)
		wirefmt.Uint(c, &f.Outcome)
		wirefmt.Uint(c, &f.Code)
		c.Text(&f.Text, MaxText)
		wirefmt.Uint(c, &f.Detail)
		c.Text(&f.Details, MaxDetail)
	default:
		c.Fail("kind %d", f.Kind)
	}
}

// Append appends the encoded frame to dst.
func (f *Frame) Append(dst []byte) []byte {
	c := wirefmt.To(append(dst, byte(f.Kind)))
	f.Fields(&c)
	return c.Written()
}

// Decode decodes a frame. The error has the code to close the link with.
func (f *Frame) Decode(body []byte) error {
	if len(body) == 0 {
		return link.Violation("empty frame")
	}
	*f = Frame{Kind: Kind(body[0])}
	c := wirefmt.From(body[1:])
	f.Fields(&c)
	err := c.End()
	switch {
	case errors.Is(err, wirefmt.ErrMalformed):
		return link.Violation("%w", err)
	case err != nil:
		return err
	case f.Size > MaxMessage && f.Kind != KindCredit, uint64(len(f.Body)) > f.Size && f.Kind != KindPart, len(f.Body) > MaxPart, f.Kind == KindPart && len(f.Body) == 0:
		return link.Violation("%w: a message of %d bytes, of which %d are here", wirefmt.ErrMalformed, f.Size, len(f.Body))
	}
	return nil
}
