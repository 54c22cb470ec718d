// Package relay connects two peers that cannot reach each other through a third, and keeps such a connection alive when
// its path changes.
//
// The third peer, the relay, runs a [Server]. A peer that others cannot reach holds a place there, see [Hold]. Who wants
// to reach it asks the relay for a circuit, which is a stream to the relay and one from there, between which the relay
// copies. On that stands a [Conn], which both ends take for a connection: they do the same TLS and the same hello on it
// as on any other, so that the relay reads nothing of what it copies.
//
// A [Conn] can change the stream that carries it: to a circuit through another relay when one breaks, and to a direct
// connection when there is one. What was under way is sent again.
package relay

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Protocols of streams.
const (
	// ServerProtocol is that of streams to a relay. They begin with a request.
	ServerProtocol = "relay/1"
	// CarrierProtocol is that of streams that carry a [Conn]: from a relay, or from the other end itself. They begin
	// with who is at the other end.
	CarrierProtocol = "circuit/1"
)

const (
	messageMax    = 4 << 10 // bytes of a message at the beginning of a stream
	messageTime   = 5 * time.Second
	maxPlaceAddrs = 4
	maxAddrBytes  = 160
)

// errMessage reports a message that is out of place or malformed.
var errMessage = &link.CloseError{Code: link.CodeProtocolViolation}

// request is what a stream to a relay begins with.
type request struct {
	hold   bool      // a place for the peer that asks
	target id.PeerID // otherwise: the peer to which a circuit is wanted
}

func (m *request) Fields(c *wirefmt.Cursor) {
	c.Bool(&m.hold)
	c.Array(m.target[:])
}

// place answers a request to hold one.
type place struct {
	addrs []string // of the relay, at which others reach it; multiaddrs
}

func (m *place) Fields(c *wirefmt.Cursor) {
	wirefmt.List(c, &m.addrs, maxPlaceAddrs, 1, func(a *string, c *wirefmt.Cursor) { c.Text(a, maxAddrBytes) })
}

// caller is what a carrier begins with where it arrives.
type caller struct{ peer id.PeerID }

func (m *caller) Fields(c *wirefmt.Cursor) { c.Array(m.peer[:]) }

// opening is what the end that dialled says first on each stream that may carry a [Conn]. It may ask on several at a time.
// The one on which it sends its first frame is the carrier.
type opening struct {
	session  [16]byte
	turn     uint64 // rises with each carrier of the session; zero: a new session
	received uint64 // offset up to which this end has what the other sent
	proof    [sha256.Size]byte
}

func (m *opening) Fields(c *wirefmt.Cursor) {
	c.Array(m.session[:])
	c.Fixed64(&m.turn)
	c.Fixed64(&m.received)
	c.Array(m.proof[:])
}

// acceptance is the answer.
type acceptance struct {
	received uint64
	proof    [sha256.Size]byte
}

func (m *acceptance) Fields(c *wirefmt.Cursor) {
	c.Fixed64(&m.received)
	c.Array(m.proof[:])
}

// prove returns the proof that a message of a session comes from one of its two ends. It has the turn, so that a relay
// cannot use it again.
func prove(key []byte, who byte, turn, received uint64) (proof [sha256.Size]byte) {
	if key == nil {
		return proof
	}
	mac := hmac.New(sha256.New, key)
	b := binary.BigEndian.AppendUint64([]byte{who}, turn)
	mac.Write(binary.BigEndian.AppendUint64(b, received))
	mac.Sum(proof[:0])
	return proof
}

// The ends of a session, as proofs have them.
const (
	dialler byte = iota + 1
	acceptor
)

// codeOf returns the code to end a stream with after a failure.
func codeOf(err error) link.Code {
	if why, ok := errors.AsType[*link.CloseError](err); ok && !why.Remote {
		return why.Code
	}
	return link.CodeUnexpectedClose
}
