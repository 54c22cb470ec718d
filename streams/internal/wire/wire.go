// Package wire is the protocol between a consumer's node and a producer's: its frames and their limits.
//
// A node that consumes from a peer has one link to it for all its subscriptions there. Each has a number on it, the
// channel, which the consumer's side chooses and never uses twice.
package wire

import (
	"encoding/binary"
	"fmt"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Protocol is the protocol of the links between consumers and producers. Its version is in the first frame.
const Protocol = "streams/1"

// Version is the version of the frames below. A link between different versions is closed.
const Version = 1

// SchemaProtocol is the protocol to ask a node what the items of a stream are. The consumer's side sends the stream's
// id and ends its direction; the answer is a [Schema], or nothing if the node neither produces nor consumes the stream.
// Nodes that do not know the protocol read and write their own types only.
const SchemaProtocol = "streams-schema/1"

// DeniedProtocol is the protocol to ask a consumer why it does not allow the node that asks to produce for it. The
// producer's side sends the stream's id and ends its direction; the answer is text of at most [MaxDetail] bytes, or nothing
// if the consumer allows it.
const DeniedProtocol = "streams-denied/1"

// Limits on the wire.
const (
	MaxItem   = 1 << 20  // bytes of one item
	MaxBatch  = 32 << 10 // bytes of items in one data frame, unless a single item is longer; half of what a link reads at once
	MaxFrame  = MaxItem + MaxBatch + 64
	MaxCodec  = 128 // bytes of a codec's name
	MaxDetail = 256 // bytes of a reason
	MaxKeys   = 256
	MaxKey    = 256 // bytes of one key
	MaxWindow = 1 << 30

	MaxDescription = 64 << 10 // bytes of the description of a type; a longer one is left out
	MaxSchema      = MaxDescription + MaxCodec + 64
)

// MaxControl bounds the frames that consumers send.
const MaxControl = 1 + 2*binary.MaxVarintLen64 + MaxCodec + 64 + MaxKeys*(MaxKey+2) + 128

// Kind is the first byte of a frame.
//
//	from the consumer's side:
//	preface   version:uvarint network:32            the first frame
//	ping                                            nothing else was sent for a while
//	subscribe channel stream:32 fingerprint:32 codec:string window:uvarint bytes:uvarint
//	          resume:bool [epoch:8 position:uvarint] keys:uvarint key:string…
//	credit    channel items:uvarint bytes:uvarint   consumed since the subscription was accepted; the first, of zero,
//	                                                confirms the acceptance, and items come only then
//	cancel    channel code:uvarint                  no more of it
//
//	from the producer's side:
//	ping
//	accept    channel epoch:8 position:uvarint lost:uvarint exact:bool window:uvarint bytes:uvarint
//	refuse    channel code:uvarint detail:string
//	data      channel last:uvarint lost:uvarint items
//	end       channel code:uvarint last:uvarint lost:uvarint detail:string
//	retry     stream:32                             what stood against a subscription may be gone
//	traces    channel (item:uvarint span)…          the spans in which items of the next data frame were sent, by their
//	                                                index in it; for nodes from transport.VersionTraced on
//	baggage   channel (item:uvarint span string)…   traces with baggage; for nodes from transport.VersionBaggage on
//
// A channel is a uvarint, a string a uvarint length and that many bytes. Items are to the end of the frame, each a
// uvarint length and that many bytes. Numbers of items count from 1 in one epoch, which is one life of a producer.
type Kind byte

// The kinds of frames.
const (
	KindPreface Kind = iota + 1
	KindPing
	KindSubscribe
	KindCredit
	KindCancel
	KindAccept
	KindRefuse
	KindData
	KindEnd
	KindRetry
	KindTraces
	KindBaggage
)

// Schema says what the items of a stream are.
type Schema struct {
	Codec       string
	Fingerprint id.ID
	Description string // that the fingerprint is of; empty if there is none
}

// AnyType is the answer of a consumer that takes items of every type. A type of strings has a fingerprint; older nodes do
// not look at that, and send text.
var AnyType = Schema{Codec: "postcard/1", Description: "string"}

// Fields implements [wirefmt.Message].
func (f *Schema) Fields(c *wirefmt.Cursor) {
	c.Text(&f.Codec, MaxCodec)
	c.Array(f.Fingerprint[:])
	c.Text(&f.Description, MaxDescription)
}

// Append appends the answer.
func (f Schema) Append(dst []byte) []byte {
	if len(f.Description) > MaxDescription {
		f.Description = ""
	}
	return wirefmt.Append(dst, &f)
}

// Decode reads the answer.
func (f *Schema) Decode(body []byte) error {
	*f = Schema{}
	return wirefmt.Decode(body, f)
}

// Subscribe asks for a stream.
type Subscribe struct {
	Channel     uint32
	Stream      id.ID
	Fingerprint id.ID
	Codec       string
	Window      Window
	Resume      bool // Epoch and Position say what was received last
	Epoch       uint64
	Position    uint64
	Keys        []string
}

// Window bounds what is sent and not consumed.
type Window struct{ Items, Bytes uint32 }

// Credit says what was consumed of a subscription in all.
type Credit struct {
	Channel      uint32
	Items, Bytes uint64
}

// Cancel ends a subscription from the consumer's side.
type Cancel struct {
	Channel uint32
	Code    link.Code
}

// Accept begins a subscription: items after Position follow. Lost is how many the consumer has missed since the position
// it gave, exactly or at most.
type Accept struct {
	Channel  uint32
	Epoch    uint64
	Position uint64
	Lost     uint64
	Exact    bool
	Window   Window // the consumer's, or less
}

// Refuse is the other answer.
type Refuse struct {
	Channel uint32
	Code    link.Code
	Detail  string
}

// Data carries items. Last is the number of the last of them, or of the last that was dropped if there are none; Lost
// is how many were dropped before them.
type Data struct {
	Channel uint32
	Last    uint64
	Lost    uint64
	Items   []byte
}

// End ends a subscription from the producer's side. Last and Lost are as in Data.
type End struct {
	Channel uint32
	Code    link.Code
	Last    uint64
	Lost    uint64
	Detail  string
}

// AppendPreface appends the first frame.
func AppendPreface(dst []byte, network id.ID) []byte {
	dst = binary.AppendUvarint(append(dst, byte(KindPreface)), Version)
	return append(dst, network[:]...)
}

// DecodePreface checks the first frame; body includes the kind. The error carries the code to close with.
func DecodePreface(body []byte, network id.ID) error {
	if len(body) == 0 || Kind(body[0]) != KindPreface {
		return fmt.Errorf("the first frame is not a preface: %w", &link.CloseError{Code: link.CodeProtocolViolation})
	}
	var version uint64
	var other id.ID
	c := wirefmt.From(body[1:])
	wirefmt.Uint(&c, &version)
	if c.Err() == nil && version != Version {
		return fmt.Errorf("version %d, want %d: %w", version, Version, &link.CloseError{Code: link.CodeIncompatibleVersion})
	}
	c.Array(other[:])
	if err := c.Err(); err != nil {
		return fmt.Errorf("%w: %w", err, &link.CloseError{Code: link.CodeProtocolViolation})
	}
	if other != network {
		return fmt.Errorf("network %s: %w", other.Short(), &link.CloseError{Code: link.CodeDifferentNetwork})
	}
	return nil
}

// AppendPing appends a ping.
func AppendPing(dst []byte) []byte { return append(dst, byte(KindPing)) }

// Fields implements [wirefmt.Message].
func (f *Subscribe) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &f.Channel)
	c.Array(f.Stream[:])
	c.Array(f.Fingerprint[:])
	c.Text(&f.Codec, MaxCodec)
	f.Window.Fields(c)
	c.Bool(&f.Resume)
	if f.Resume {
		c.Fixed64(&f.Epoch)
		wirefmt.Uint(c, &f.Position)
	}
	wirefmt.List(c, &f.Keys, MaxKeys, 1, func(key *string, c *wirefmt.Cursor) { c.Text(key, MaxKey) })
}

// Append appends the frame's body.
func (f *Subscribe) Append(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(KindSubscribe)), f)
}

// Decode reads what follows the kind.
func (f *Subscribe) Decode(body []byte) error {
	*f = Subscribe{}
	return wirefmt.Decode(body, f)
}

// Fields implements [wirefmt.Message].
func (f *Credit) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.Uint(c, &f.Items)
	wirefmt.Uint(c, &f.Bytes)
}

// Append appends the frame's body.
func (f Credit) Append(dst []byte) []byte {
	c := wirefmt.To(append(dst, byte(KindCredit)))
	f.Fields(&c)
	return c.Written()
}

// Decode reads what follows the kind.
func (f *Credit) Decode(body []byte) error {
	c := wirefmt.From(body)
	f.Fields(&c)
	return c.End()
}

// Fields implements [wirefmt.Message].
func (f *Cancel) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.Uint(c, &f.Code)
}

// Append appends the frame's body.
func (f Cancel) Append(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(KindCancel)), &f)
}

// Decode reads what follows the kind.
func (f *Cancel) Decode(body []byte) error {
	*f = Cancel{}
	return wirefmt.Decode(body, f)
}

// Fields implements [wirefmt.Message].
func (f *Accept) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &f.Channel)
	c.Fixed64(&f.Epoch)
	wirefmt.Uint(c, &f.Position)
	wirefmt.Uint(c, &f.Lost)
	c.Bool(&f.Exact)
	f.Window.Fields(c)
}

// Append appends the frame's body.
func (f Accept) Append(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(KindAccept)), &f)
}

// Decode reads what follows the kind.
func (f *Accept) Decode(body []byte) error {
	*f = Accept{}
	return wirefmt.Decode(body, f)
}

// Fields implements [wirefmt.Message].
func (f *Refuse) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.Uint(c, &f.Code)
	c.Text(&f.Detail, MaxDetail)
}

// Append appends the frame's body.
func (f Refuse) Append(dst []byte) []byte {
	f.Detail = short(f.Detail)
	return wirefmt.Append(append(dst, byte(KindRefuse)), &f)
}

// Decode reads what follows the kind.
func (f *Refuse) Decode(body []byte) error {
	*f = Refuse{}
	return wirefmt.Decode(body, f)
}

// Fields implements [wirefmt.Message].
func (f *Data) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.Uint(c, &f.Last)
	wirefmt.Uint(c, &f.Lost)
	c.Rest(&f.Items)
}

// Append appends the frame's body. More items can follow.
func (f Data) Append(dst []byte) []byte {
	c := wirefmt.To(append(dst, byte(KindData)))
	f.Fields(&c)
	return c.Written()
}

// Decode reads what follows the kind. Items point into body and are not checked.
func (f *Data) Decode(body []byte) error {
	c := wirefmt.From(body)
	f.Fields(&c)
	return c.End()
}

// Fields implements [wirefmt.Message].
func (f *End) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.Uint(c, &f.Code)
	wirefmt.Uint(c, &f.Last)
	wirefmt.Uint(c, &f.Lost)
	c.Text(&f.Detail, MaxDetail)
}

// Append appends the frame's body.
func (f End) Append(dst []byte) []byte {
	f.Detail = short(f.Detail)
	return wirefmt.Append(append(dst, byte(KindEnd)), &f)
}

// Decode reads what follows the kind.
func (f *End) Decode(body []byte) error {
	*f = End{}
	return wirefmt.Decode(body, f)
}

// AppendRetry appends a retry frame.
func AppendRetry(dst []byte, stream id.ID) []byte {
	return append(append(dst, byte(KindRetry)), stream[:]...)
}

// DecodeRetry reads what follows the kind.
func DecodeRetry(body []byte) (stream id.ID, err error) {
	c := wirefmt.From(body)
	c.Array(stream[:])
	return stream, c.End()
}

// Fields implements [wirefmt.Message]. A window has room for something.
func (w *Window) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &w.Items)
	wirefmt.Uint(c, &w.Bytes)
	if w.Items == 0 || w.Bytes == 0 || w.Items > MaxWindow || w.Bytes > MaxWindow {
		c.Fail("a window of %d items and %d bytes", w.Items, w.Bytes)
	}
}

func short(s string) string {
	if len(s) > MaxDetail {
		return s[:MaxDetail]
	}
	return s
}
