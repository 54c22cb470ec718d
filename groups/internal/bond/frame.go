package bond

import (
	"encoding/binary"
	"fmt"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/handshake"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Protocol is the protocol of the links between members. Its version is in the first frame.
const Protocol = "groups/1"

// version is the version of the frames below. A link between different versions is closed.
const version = 4

// Sizes on the wire.
const (
	maxFrame     = 8 << 20 // bytes of one frame
	maxCodecName = 64
	MaxType      = 64 << 10 // bytes of the description of a type
	maxReason    = 256
)

// kind is the first byte of a frame.
//
//	preface  version:uvarint                                      first frame of each side
//	ping     [level:uvarint]                                      nothing else was sent for a while; the first after the
//	                                                              preface says which messages the sender understands
//	hello    group:32 channel:uvarint nonce:32                    I am in the group; call me channel
//	proof    channel:uvarint answers:32 mac:32 fingerprint:32 codec:string type:string [mac:32]
//	                                                              I know the key; answers is the receiver's nonce. The last
//	                                                              is of a second key, for receivers of level 1 and above
//	close    group:32 code:uvarint reason:string                  no bond for the group, or no longer
//	data     channel:uvarint message                              on the receiver's channel
//	pulses   (channel:uvarint member:uvarint term:uvarint)*       heartbeats of leaders that have nothing to tell
//	pulsed   (channel:uvarint term:uvarint)*                      answers to them
//
// A string is a uvarint length and that many bytes.
type kind byte

const (
	kindPreface kind = iota
	kindPing
	kindHello
	kindProof
	kindClose
	kindData
	kindPulses
	kindPulsed
)

type helloFrame struct {
	group   id.ID
	channel uint32
	nonce   handshake.Nonce
}

type proofFrame struct {
	channel  uint32
	answers  handshake.Nonce
	mac      handshake.Proof
	commands Commands
	beside   handshake.Proof // zero: none
}

type closeFrame struct {
	group  id.ID
	code   link.Code
	reason string
}

type prefaceFrame struct{}

func (prefaceFrame) append(dst []byte) []byte {
	return binary.AppendUvarint(append(dst, byte(kindPreface)), version)
}

type pingFrame struct{}

func (pingFrame) append(dst []byte) []byte { return append(dst, byte(kindPing)) }

// levelFrame is a ping that tells the sender's [wire.Level]. Programs of level 0 take it for a ping like any other.
type levelFrame struct{}

func (levelFrame) append(dst []byte) []byte {
	return binary.AppendUvarint(pingFrame{}.append(dst), wire.Level)
}

// Fields implements [wirefmt.Message].
func (f *helloFrame) Fields(c *wirefmt.Cursor) {
	c.Array(f.group[:])
	wirefmt.Uint(c, &f.channel)
	c.Array(f.nonce[:])
}

func (f *helloFrame) append(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(kindHello)), f)
}

// Fields implements [wirefmt.Message].
func (f *proofFrame) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &f.channel)
	c.Array(f.answers[:])
	c.Array(f.mac[:])
	c.Array(f.commands.Fingerprint[:])
	c.Text(&f.commands.Codec, maxCodecName)
	c.Text(&f.commands.Type, MaxType)
	if !c.Writes() && c.Left() > 0 || f.beside != (handshake.Proof{}) {
		c.Array(f.beside[:])
	}
}

func (f *proofFrame) append(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(kindProof)), f)
}

// Fields implements [wirefmt.Message].
func (f *closeFrame) Fields(c *wirefmt.Cursor) {
	c.Array(f.group[:])
	wirefmt.Uint(c, &f.code)
	c.Text(&f.reason, maxReason)
}

func (f *closeFrame) append(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(kindClose)), f)
}

// appendDataHeader begins a data frame; the message follows.
func appendDataHeader(dst []byte, channel uint32) []byte {
	return binary.AppendUvarint(append(dst, byte(kindData)), uint64(channel))
}

func decodePreface(body []byte) error {
	c, v := wirefmt.From(body), uint32(0)
	wirefmt.Uint(&c, &v)
	if err := c.End(); err != nil {
		return fmt.Errorf("preface: %w", err)
	}
	if v != version {
		return &link.CloseError{Code: link.CodeIncompatibleVersion}
	}
	return nil
}

// decodePing returns the level that a ping tells, if it does. What follows it is of later versions.
func decodePing(body []byte) (level uint32, told bool, err error) {
	if len(body) == 0 {
		return 0, false, nil
	}
	c := wirefmt.From(body)
	wirefmt.Uint(&c, &level)
	return level, true, c.Err()
}

// decodeData returns the channel and the bytes of the message, which alias body.
func decodeData(body []byte) (channel uint32, message []byte, err error) {
	c := wirefmt.From(body)
	wirefmt.Uint(&c, &channel)
	c.Rest(&message)
	return channel, message, c.Err()
}
