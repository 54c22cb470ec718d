// Package wire defines the frames and limits of the protocol between a consumer's node and a producer's node.
//
// A node uses one link for all of its subscriptions to a peer. Each subscription has a channel number, which the
// consumer's node chooses and never reuses on that link.
package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Protocol is the protocol id of the links between consumers and producers. The first frame carries the version.
const Protocol = "streams/1"

// Version is the version of the frame format. A link between nodes with different versions is closed.
const Version = 1

// SchemaProtocol is the protocol for requesting the item type of a stream from a node. The client sends the stream id
// and closes its write side. The response is a [Schema], or empty if the node neither produces nor consumes the stream.
// Nodes that do not support the protocol only exchange items of identical types.
const SchemaProtocol = "streams-schema/1"

// DeniedProtocol is the protocol with which a producer asks a consumer why it is not allowed. The producer's node sends
// the stream id and closes its write side. The response is a message of at most [MaxDetail] bytes, or empty if the
// consumer allows the producer.
const DeniedProtocol = "streams-denied/1"

// WaitingProtocol is the protocol with which a new producer asks a node whether it has a consumer that has yet to
// subscribe. The producer's node sends the stream id and the epoch (8 bytes, big-endian), and closes its write side.
// The response is one byte if there is such a consumer, and empty otherwise.
const WaitingProtocol = "streams-waiting/1"

// Limits on the wire.
const (
	MaxItem   = sizelimit.Max // bytes of one item
	MaxBatch  = 32 << 10      // bytes of items in a data frame, unless one item is larger; half of a link's read buffer
	MaxFrame  = MaxItem + MaxBatch + 64
	MaxCodec  = 128 // bytes of a codec's name
	MaxDetail = 256 // bytes of a reason
	MaxKeys   = 256
	MaxKey    = 256 // bytes of one key
	MaxWindow = 1 << 30

	MaxDescription = 64 << 10 // bytes of a type description; a larger description is omitted
	MaxSchema      = MaxDescription + MaxCodec + 64
)

// MaxControl is the maximum size of a frame from the consumer's node.
const MaxControl = 1 + 2*binary.MaxVarintLen64 + MaxCodec + 64 + MaxKeys*(MaxKey+2) + 128

// Kind is the first byte of a frame.
//
//	from the consumer's node:
//	preface   version:uvarint network:32            the first frame
//	ping                                            keepalive on an idle link
//	subscribe channel stream:32 fingerprint:32 codec:string window:uvarint bytes:uvarint
//	          resume:bool [epoch:8 position:uvarint] keys:uvarint key:string…
//	          [age:uvarint]                         nanoseconds, not zero
//	credit    channel items:uvarint bytes:uvarint   totals consumed since the acceptance; the first credit is zero
//	                                                and confirms the acceptance, after which items are sent
//	resize    channel window:uvarint bytes:uvarint  replaces the window, within the producer's limits
//	cancel    channel code:uvarint                  closes the subscription
//
//	from the producer's node:
//	ping
//	accept    channel epoch:8 position:uvarint lost:uvarint exact:bool window:uvarint bytes:uvarint
//	refuse    channel code:uvarint detail:string
//	data      channel last:uvarint lost:uvarint items
//	end       channel code:uvarint last:uvarint lost:uvarint detail:string
//	retry     stream:32                             a rejected subscription may succeed if it is retried
//	traces    channel (item:uvarint span)…          trace contexts of the items in the next data frame, by index
//	baggage   channel (item:uvarint span string)…   traces with baggage
//	latest    the fields of accept                  accepts under KeepLatest: the window does not apply, and items and
//	                                                keys are credited on arrival
//	keys      channel replaced:uvarint key:string…  precedes each data frame of such a subscription
//	forget    channel key:string…                   follows the last items of these keys
//	final     stream:32 epoch:8 last:uvarint        the producer closes
//
// A channel is a uvarint. A string is a uvarint length followed by that many bytes. Items have the same format as
// strings and extend to the end of the frame. Items are numbered from 1 within an epoch, which lasts from the start of
// a producer until it stops.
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
	KindAcceptLatest
	KindKeys
	KindFinal
	KindResize
	KindForget
)

// Schema describes the item type of a stream.
type Schema struct {
	Codec       string
	Fingerprint id.ID
	Description string // the description that Fingerprint is derived from; may be empty
}

// AnyType is the schema that a consumer reports if it accepts items of any type. It differs from the schema of strings
// only in its zero fingerprint.
var AnyType = Schema{Codec: "postcard/1", Description: "string"}

// Fields implements [wirefmt.Message].
func (f *Schema) Fields(c *wirefmt.Coder) {
	c.Text(&f.Codec, MaxCodec)
	c.Array(f.Fingerprint[:])
	c.Text(&f.Description, MaxDescription)
}

// Append appends the encoded schema to dst.
func (f Schema) Append(dst []byte) []byte {
	if len(f.Description) > MaxDescription {
		f.Description = ""
	}
	return wirefmt.Append(dst, &f)
}

// Decode decodes a schema.
func (f *Schema) Decode(body []byte) error {
	*f = Schema{}
	return wirefmt.Decode(body, f)
}

// Subscribe requests a subscription to a stream.
type Subscribe struct {
	Channel     uint32
	Stream      id.ID
	Fingerprint id.ID
	Codec       string
	Window      Window
	Resume      bool // Epoch and Position identify the last item received
	Epoch       uint64
	Position    uint64
	Keys        []string
	Age         time.Duration // how long the consumer has run; zero if it does not ask for the first items
}

// Window limits the items and bytes that are sent but not yet consumed.
type Window struct{ Items, Bytes uint32 }

// Credit reports the totals that the consumer has consumed from a subscription.
type Credit struct {
	Channel      uint32
	Items, Bytes uint64
}

// Cancel closes a subscription from the consumer's side.
type Cancel struct {
	Channel uint32
	Code    link.Code
}

// Accept accepts a subscription, which starts with the item after Position. Lost is the number of items that the
// consumer has missed since the position in its request. If Exact is false, Lost is only a bound.
type Accept struct {
	Channel  uint32
	Epoch    uint64
	Position uint64
	Lost     uint64
	Exact    bool
	Window   Window // at most the requested window
}

// Refuse rejects a subscription.
type Refuse struct {
	Channel uint32
	Code    link.Code
	Detail  string
}

// Data carries items. Last is the number of the last item or, if there are no items, of the last dropped item. Lost is
// the number of items that were dropped before this frame.
type Data struct {
	Channel uint32
	Last    uint64
	Lost    uint64
	Items   []byte
}

// End closes a subscription from the producer's side. Last and Lost have the same meaning as in Data.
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

// DecodePreface validates the first frame, including its kind byte. An error carries the code with which to close the
// link.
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
func (f *Subscribe) Fields(c *wirefmt.Coder) {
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
	wirefmt.List(c, &f.Keys, MaxKeys, 1, func(key *string, c *wirefmt.Coder) { c.Text(key, MaxKey) })
	if c.Writes() && f.Age > 0 || !c.Writes() && c.Remaining() > 0 {
		wirefmt.Int(c, &f.Age, math.MaxInt64)
		if f.Age == 0 {
			c.Fail("the age is zero")
		}
	}
}

// Append appends the frame's body.
func (f *Subscribe) Append(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(KindSubscribe)), f)
}

// Fields implements [wirefmt.Message].
func (f *Credit) Fields(c *wirefmt.Coder) {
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

// Decode decodes the frame's body, without the kind byte.
func (f *Credit) Decode(body []byte) error {
	c := wirefmt.From(body)
	f.Fields(&c)
	return c.End()
}

// Fields implements [wirefmt.Message].
func (f *Cancel) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.Uint(c, &f.Code)
}

// Append appends the frame's body.
func (f Cancel) Append(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(KindCancel)), &f)
}

// Fields implements [wirefmt.Message].
func (f *Accept) Fields(c *wirefmt.Coder) {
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

// Fields implements [wirefmt.Message].
func (f *Refuse) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.Uint(c, &f.Code)
	c.Text(&f.Detail, MaxDetail)
}

// Append appends the frame's body.
func (f Refuse) Append(dst []byte) []byte {
	f.Detail = truncateDetail(f.Detail)
	return wirefmt.Append(append(dst, byte(KindRefuse)), &f)
}

// Fields implements [wirefmt.Message].
func (f *Data) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.Uint(c, &f.Last)
	wirefmt.Uint(c, &f.Lost)
	c.Rest(&f.Items)
}

// Append appends the frame's body. The caller may append further items.
func (f Data) Append(dst []byte) []byte {
	c := wirefmt.To(append(dst, byte(KindData)))
	f.Fields(&c)
	return c.Written()
}

// Decode decodes the frame's body, without the kind byte. Items aliases body and is not validated.
func (f *Data) Decode(body []byte) error {
	c := wirefmt.From(body)
	f.Fields(&c)
	return c.End()
}

// Fields implements [wirefmt.Message].
func (f *End) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.Uint(c, &f.Code)
	wirefmt.Uint(c, &f.Last)
	wirefmt.Uint(c, &f.Lost)
	c.Text(&f.Detail, MaxDetail)
}

// Append appends the frame's body.
func (f End) Append(dst []byte) []byte {
	f.Detail = truncateDetail(f.Detail)
	return wirefmt.Append(append(dst, byte(KindEnd)), &f)
}

// AppendRetry appends a retry frame.
func AppendRetry(dst []byte, stream id.ID) []byte {
	return append(append(dst, byte(KindRetry)), stream[:]...)
}

// DecodeRetry decodes the body of a retry frame, without the kind byte.
func DecodeRetry(body []byte) (stream id.ID, err error) {
	c := wirefmt.From(body)
	c.Array(stream[:])
	return stream, c.End()
}

// Fields implements [wirefmt.Message]. It rejects an empty or oversized window.
func (w *Window) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &w.Items)
	wirefmt.Uint(c, &w.Bytes)
	if w.Items == 0 || w.Bytes == 0 || w.Items > MaxWindow || w.Bytes > MaxWindow {
		c.Fail("invalid window of %d items and %d bytes", w.Items, w.Bytes)
	}
}

func truncateDetail(s string) string { return s[:min(len(s), MaxDetail)] }
