// Package relay connects two peers through a third peer, and keeps such a connection open when its path changes.
//
// The third peer, the relay, runs a [Server]. A peer that cannot be dialed holds a reservation there; see [Reserve]. A
// dialer asks the relay for a circuit to that peer; see [RequestCircuit]. A circuit is a pair of streams between which
// the relay copies bytes. The two peers run a [Conn] over the circuit. They secure it with the same TLS handshake and
// hello as any other connection, so the relay cannot read the data.
//
// The stream that a [Conn] currently uses is its carrier. A Conn can migrate to another carrier: to a circuit through
// another relay, or to a stream of a direct connection. It then retransmits the data that was in flight.
package relay

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Stream protocols.
const (
	// ServerProtocol is the protocol of streams to a relay. Such a stream starts with a request.
	ServerProtocol = "relay/1"
	// CarrierProtocol is the protocol of inbound carriers, which come from a relay or directly from the dialer. Such a
	// stream starts with the dialer's peer ID.
	CarrierProtocol = "circuit/1"
)

const (
	maxMessageSize = 4 << 10 // bounds each message at the start of a stream, in bytes
	messageTimeout = 5 * time.Second
	maxRelayAddrs  = 4
	maxAddrBytes   = 160
)

// errBadMessage reports an unexpected or malformed message.
var errBadMessage = &link.CloseError{Code: link.CodeProtocolViolation}

// request is the first message on a stream to a relay.
type request struct {
	reserve bool      // requests a reservation for the sender
	target  id.PeerID // otherwise, the peer to which the sender wants a circuit
}

func (m *request) Fields(c *wirefmt.Coder) {
	c.Bool(&m.reserve)
	c.Array(m.target[:])
}

// reserveResponse grants a reservation.
type reserveResponse struct {
	addrs []string // the multiaddrs at which peers can dial the relay
}

func (m *reserveResponse) Fields(c *wirefmt.Coder) {
	wirefmt.List(c, &m.addrs, maxRelayAddrs, 1, func(a *string, c *wirefmt.Coder) { c.Text(a, maxAddrBytes) })
}

// carrierHeader is the first message of [CarrierProtocol]. It names the dialer.
type carrierHeader struct{ peer id.PeerID }

func (m *carrierHeader) Fields(c *wirefmt.Coder) { c.Array(m.peer[:]) }

// attachRequest is the dialer's first message on each candidate carrier. The dialer may try several streams
// concurrently. The stream on which it sends its first frame becomes the carrier.
type attachRequest struct {
	session  [16]byte
	seq      uint64 // increases with each candidate carrier of the session; zero starts a session
	received uint64 // offset up to which the dialer has received data
	proof    [sha256.Size]byte
}

func (m *attachRequest) Fields(c *wirefmt.Coder) {
	c.Array(m.session[:])
	c.Fixed64(&m.seq)
	c.Fixed64(&m.received)
	c.Array(m.proof[:])
}

// attachResponse is the acceptor's response to an attachRequest.
type attachResponse struct {
	received uint64
	proof    [sha256.Size]byte
}

func (m *attachResponse) Fields(c *wirefmt.Coder) {
	c.Fixed64(&m.received)
	c.Array(m.proof[:])
}

// prove returns a MAC that shows that a message comes from the given side of the session. The MAC covers the sequence
// number, so that a relay cannot replay it. Without a key, the proof is zero.
func prove(key []byte, side byte, seq, received uint64) (proof [sha256.Size]byte) {
	if key == nil {
		return proof
	}
	mac := hmac.New(sha256.New, key)
	b := binary.BigEndian.AppendUint64([]byte{side}, seq)
	mac.Write(binary.BigEndian.AppendUint64(b, received))
	mac.Sum(proof[:0])
	return proof
}

// The two sides of a session, as encoded in proofs.
const (
	dialer byte = iota + 1
	acceptor
)

// codeOf returns the code with which to abort a stream after a failure.
func codeOf(err error) link.Code {
	if closeErr, ok := errors.AsType[*link.CloseError](err); ok && !closeErr.Remote {
		return closeErr.Code
	}
	return link.CodeUnexpectedClose
}
