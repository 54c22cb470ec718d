package bond

import (
	"encoding/binary"
	"fmt"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Protocol is the protocol of the links between members. Its version is in the first frame.
const Protocol = "groups/1"

// version is the version of the frame format. A link between different versions is closed.
const version = 4

// Size limits on the wire, in bytes.
const (
	maxFrame     = 8 << 20
	maxCodecName = 64
	MaxType      = 64 << 10 // description of a command type
	maxReason    = 256
)

// frameKind is the first byte of a frame.
//
//	preface  version:uvarint
//	ping     [unused:uvarint [response:uvarint time:uvarint]]
//	hello    group:32 channel:uvarint nonce:32
//	proof    channel:uvarint nonce:32 mac:32 fingerprint:32 codec:string type:string [mac:32]
//	close    group:32 code:uvarint reason:string
//	data     channel:uvarint message
//	pulses   (channel:uvarint member:uvarint term:uvarint)*
//	pulsed   (channel:uvarint term:uvarint)*
//
// A string is a uvarint length followed by that many bytes.
//
//   - preface is the first frame of each side.
//   - ping is sent on an idle link.
//     A ping with a time is an echo request, or the response that returns this time; see [Bond.Echo].
//   - hello starts a handshake and names the channel on which the sender receives. All other frames carry the
//     receiver's channel.
//   - proof shows that the sender knows the key. Its nonce is the receiver's nonce. The optional MAC proves a second
//     secret.
//   - close rejects or closes a bond.
//   - pulses carries the heartbeats of idle groups, and pulsed carries their responses.
type frameKind byte

const (
	kindPreface frameKind = iota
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
	channel   uint32
	nonce     handshake.Nonce
	mac       handshake.Proof
	commands  Commands
	secondMAC handshake.Proof // proof of the second secret; zero if there is none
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

// Fields implements [wirefmt.Message].
func (f *helloFrame) Fields(c *wirefmt.Coder) {
	c.Array(f.group[:])
	wirefmt.Uint(c, &f.channel)
	c.Array(f.nonce[:])
}

func (f *helloFrame) append(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(kindHello)), f)
}

// Fields implements [wirefmt.Message].
func (f *proofFrame) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &f.channel)
	c.Array(f.nonce[:])
	c.Array(f.mac[:])
	c.Array(f.commands.Fingerprint[:])
	c.Text(&f.commands.Codec, maxCodecName)
	c.Text(&f.commands.Type, MaxType)
	if !c.Writes() && c.Remaining() > 0 || f.secondMAC != (handshake.Proof{}) {
		c.Array(f.secondMAC[:])
	}
}

func (f *proofFrame) append(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(kindProof)), f)
}

// Fields implements [wirefmt.Message].
func (f *closeFrame) Fields(c *wirefmt.Coder) {
	c.Array(f.group[:])
	wirefmt.Uint(c, &f.code)
	c.Text(&f.reason, maxReason)
}

func (f *closeFrame) append(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(kindClose)), f)
}

// appendDataHeader appends the header of a data frame, which the message must follow.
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

// decodeData returns the channel and the encoded message, which aliases body.
func decodeData(body []byte) (channel uint32, message []byte, err error) {
	c := wirefmt.From(body)
	wirefmt.Uint(&c, &channel)
	c.Rest(&message)
	return channel, message, c.Err()
}
