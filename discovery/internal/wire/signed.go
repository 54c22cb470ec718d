package wire

import (
	"crypto/ed25519"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// ErrBadSignature reports that a signature does not match the peer's key.
var ErrBadSignature = errors.New("bad signature")

// Domain separators for signatures. The signed message is the separator, the network ID and the encoded value.
const (
	domainEntry     = "mosaik/discovery/entry/1\x00"
	domainHeartbeat = "mosaik/discovery/beat/1\x00"
	domainDeparture = "mosaik/discovery/depart/1\x00"
)

// Signature is an Ed25519 signature (RFC 8032).
type Signature [ed25519.SignatureSize]byte

func message(domain string, network id.ID, body []byte) []byte {
	m := make([]byte, 0, len(domain)+len(network)+len(body))
	m = append(m, domain...)
	m = append(m, network[:]...)
	return append(m, body...)
}

func sign(key ed25519.PrivateKey, domain string, network id.ID, body []byte) Signature {
	return Signature(ed25519.Sign(key, message(domain, network, body)))
}

func verify(peer id.PeerID, domain string, network id.ID, body []byte, sig *Signature) error {
	if !ed25519.Verify(peer[:], message(domain, network, body), sig[:]) {
		return fmt.Errorf("%w from %s", ErrBadSignature, peer.Short())
	}
	return nil
}

// Signed is an entry with its signature. It is shared and immutable.
type Signed struct {
	*Entry
	// Body is the encoded entry, which the signature covers.
	Body []byte
	Sig  Signature
}

// SignEntry signs a sorted entry that passed Check.
func SignEntry(e *Entry, key ed25519.PrivateKey) *Signed {
	body := e.Append(nil)
	return &Signed{Entry: e, Body: body, Sig: sign(key, domainEntry, e.Network, body)}
}

// Verify checks the signature.
func (s *Signed) Verify() error { return verify(s.Peer, domainEntry, s.Network, s.Body, &s.Sig) }

// Fields implements [wirefmt.Message].
func (s *Signed) Fields(c *wirefmt.Coder) {
	c.Bytes(&s.Body, MaxEntryBytes)
	c.Array(s.Sig[:])
	if c.Writes() || c.Err() != nil {
		return
	}
	var err error
	if s.Entry, err = DecodeEntry(s.Body); err != nil {
		c.FailWith(err)
	}
}

// Append appends the encoding to dst.
func (s *Signed) Append(dst []byte) []byte { return wirefmt.Append(dst, s) }

// DecodeSigned decodes the output of Append and rejects any other input. It does not verify the signature.
func DecodeSigned(b []byte) (*Signed, error) {
	s := new(Signed)
	if err := wirefmt.Decode(b, s); err != nil {
		return nil, err
	}
	return s, nil
}

// Heartbeat states that the peer was alive at time At, in incarnation Start, and that its entry's update time was
// Version.
type Heartbeat struct {
	Peer               id.PeerID
	Start, Version, At int64
	Sig                Signature
}

// signedFields encodes or decodes the fields that the signature covers.
func (h *Heartbeat) signedFields(c *wirefmt.Coder) {
	c.Array(h.Peer[:])
	millis(c, &h.Start)
	millis(c, &h.Version)
	millis(c, &h.At)
}

func (h *Heartbeat) body() []byte { return encodeFields(h.signedFields) }

// encodeFields returns the encoding of the given fields.
func encodeFields(fieldsOf func(*wirefmt.Coder)) []byte {
	c := wirefmt.To(make([]byte, 0, id.Size+3*8))
	fieldsOf(&c)
	return c.Written()
}

// Sign signs the heartbeat for a network.
func (h *Heartbeat) Sign(network id.ID, key ed25519.PrivateKey) {
	h.Sig = sign(key, domainHeartbeat, network, h.body())
}

// Verify checks the signature for a network.
func (h *Heartbeat) Verify(network id.ID) error {
	return verify(h.Peer, domainHeartbeat, network, h.body(), &h.Sig)
}

// Fields implements [wirefmt.Message].
func (h *Heartbeat) Fields(c *wirefmt.Coder) {
	h.signedFields(c)
	c.Array(h.Sig[:])
	if h.At < h.Version || h.Version < h.Start {
		c.Fail("heartbeat times out of order")
	}
}

// Departure states that incarnation Start of the peer, and all earlier incarnations, have left the network permanently.
type Departure struct {
	Peer      id.PeerID
	Start, At int64
	Sig       Signature
}

func (d *Departure) signedFields(c *wirefmt.Coder) {
	c.Array(d.Peer[:])
	millis(c, &d.Start)
	millis(c, &d.At)
}

func (d *Departure) body() []byte { return encodeFields(d.signedFields) }

// Sign signs the departure for a network.
func (d *Departure) Sign(network id.ID, key ed25519.PrivateKey) {
	d.Sig = sign(key, domainDeparture, network, d.body())
}

// Verify checks the signature for a network.
func (d *Departure) Verify(network id.ID) error {
	return verify(d.Peer, domainDeparture, network, d.body(), &d.Sig)
}

// Fields implements [wirefmt.Message].
func (d *Departure) Fields(c *wirefmt.Coder) {
	d.signedFields(c)
	c.Array(d.Sig[:])
	if d.At < d.Start {
		c.Fail("departure times out of order")
	}
}
