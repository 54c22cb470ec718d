// Package wire defines the frames and limits of the protocol between a caller's node and a handler's node.
//
// A node has one link to each peer whose functions it calls. The caller's node numbers the calls on a link and never
// reuses a number.
package wire

import (
	"errors"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Protocol is the protocol id of the links. The first frame carries the version.
const Protocol = "functions/1"

// TypesProtocol is the protocol for requesting the types of a function from a node. The client sends the function's id
// and closes its write side. The response is the body of a KindBind frame, or empty if the node does not serve the
// function.
const TypesProtocol = "functions-types/1"

// Version is the version of the frame format. A link between nodes with different versions is closed.
const Version = 1

// Limits on the wire.
const (
	MaxMessage = sizelimit.Max // bytes of a request, a response or a stream item
	MaxPart    = 32 << 10      // bytes of a message in one frame; larger messages are split and interleaved
	MaxType    = 64<<10 + 128  // bytes of a type: the codec's name and the description
	MaxText    = 4 << 10       // bytes of an error's message
	MaxDetail  = 24 << 10      // bytes of an encoded error
	MaxFrame   = 2*MaxType + 256

	MaxBindings = 8 << 20 // total BindingSize of a link
)

// BindingSize returns the size of a binding that counts towards MaxBindings, in bytes.
func BindingSize(request, response string) int { return 256 + len(request) + len(response) }

// Kind is the first byte of a frame.
type Kind byte

// The kinds of frames. Frames marked c are sent by the caller's node, and frames marked h by the handler's node.
const (
	KindPreface Kind = iota + 1 // c: the first frame
	KindPing                    // c, h: keeps an idle link alive
	KindBind                    // c: defines Binding as Function with the types Request and Response
	KindBound                   // h: responses for Binding have the type Response, not the requested type
	KindCall                    // c: starts Call of Binding with a Timeout in microseconds (zero for none)
	KindPart                    // c, h: the next part of the current message of Call
	KindCancel                  // c: cancels Call
	KindCredit                  // c: the caller has consumed Size bytes of the items of Call in total
	KindReply                   // h: the response to Call
	KindItem                    // h: an item of the response to Call
	KindEnd                     // h: Call has no more items
	KindFail                    // h: Call failed with Failure
	KindClosed                  // h: the node is closing; calls without a response have not started and will not
	KindUnbind                  // c: removes Binding, which has no calls in flight
	KindTraced                  // c: KindCall with the trace context Parent
	KindBaggage                 // c: KindTraced with baggage
)

// Frame is a frame of any kind. The method Fields lists the fields that each kind uses.
type Frame struct {
	Kind     Kind
	Network  id.ID
	Function id.ID
	Call     uint64
	Binding  uint64
	Timeout  uint64
	Size     uint64 // total size of the message that starts in this frame
	Load     uint64 // running and queued calls, as a percentage of the handler's concurrency limit
	Request  string
	Response string
	Parent   *tracing.Parent
	Failure
	Body []byte // the message or a part of it; after Decode, it aliases the input
}

// Failure is the reason why a call has no response.
type Failure struct {
	Outcome Outcome
	Code    uint64 // code of the function's error; for Busy and Refused a link.Code
	Text    string
	Details string // the function's error, encoded

	// Detail identifies the type of Details, or is zero if there are no details. If the caller is not allowed, it is
	// instead the Update of the version of the caller's peer entry that the handler checked.
	Detail uint64
}

// DetailUnknown is the Detail of a Failed call whose outcome the handler does not know. The details of errors have odd
// numbers.
const DetailUnknown = 2

// codes maps the gRPC status codes to their names.
var codes = [...]string{
	1: "canceled", 2: "unknown", 3: "invalid argument", 4: "deadline exceeded", 5: "not found", 6: "already exists", 7: "permission denied",
	8: "resource exhausted", 9: "failed precondition", 10: "aborted", 11: "out of range", 12: "unimplemented", 13: "internal", 14: "unavailable",
	15: "data loss", 16: "unauthenticated",
}

// CodeUnknown is the code of errors that have no code, and replaces codes that have no name. Codes is one more than the
// largest named code.
const (
	CodeUnknown = 2
	Codes       = uint64(len(codes))
)

// CodeName returns the name of an error code.
func CodeName(code uint64) string {
	if code >= Codes || codes[code] == "" {
		code = CodeUnknown
	}
	return codes[code]
}

// Outcome classifies a failure for the caller.
type Outcome uint64

// The outcomes of a failed call.
const (
	Failed  Outcome = iota // the function returned an error
	Busy                   // the function was not called; a retry may succeed
	Refused                // the function was not called; a retry can succeed only after either node changes
)

// Fields implements [wirefmt.Message].
func (f *Frame) Fields(c *wirefmt.Coder) {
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
	case KindCall, KindTraced, KindBaggage:
		wirefmt.Uint(c, &f.Call)
		wirefmt.Uint(c, &f.Binding)
		wirefmt.Uint(c, &f.Timeout)
		wirefmt.Uint(c, &f.Size)
		if f.Kind != KindCall && !c.Writes() {
			f.Parent = new(tracing.Parent)
		}
		switch f.Kind {
		case KindTraced:
			f.Parent.Fields(c)
		case KindBaggage:
			f.Parent.FieldsWithBaggage(c)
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
		c.Fail("unknown frame kind %d", f.Kind)
	}
}

// Append appends the encoded frame to dst.
func (f *Frame) Append(dst []byte) []byte {
	c := wirefmt.To(append(dst, byte(f.Kind)))
	f.Fields(&c)
	return c.Written()
}

// Decode decodes a frame. An error carries the code with which to close the link.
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
		return link.Violation("%w: invalid sizes: message of %d bytes, part of %d bytes", wirefmt.ErrMalformed, f.Size, len(f.Body))
	}
	return nil
}
