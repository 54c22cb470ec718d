package id

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
)

// PeerID identifies a node. It is the node's Ed25519 public key (RFC 8032), which the transport authenticates on every
// connection.
type PeerID [Size]byte

// PeerIDOf returns the peer id of a private key. Like package ed25519, it panics if key does not have
// [ed25519.PrivateKeySize] bytes.
func PeerIDOf(key ed25519.PrivateKey) PeerID {
	return PeerID(key.Public().(ed25519.PublicKey))
}

// ParsePeerID parses exactly 64 hexadecimal digits.
func ParsePeerID(text string) (PeerID, error) {
	var p PeerID
	if err := decodeHex(p[:], text); err != nil {
		return PeerID{}, fmt.Errorf("id: parse peer id %q: %w", text, err)
	}
	return p, nil
}

// PublicKey returns the key that verifies this peer's signatures. The slice is a copy.
func (p PeerID) PublicKey() ed25519.PublicKey { return bytes.Clone(p[:]) }

// IsZero reports whether p is the zero value, which identifies no peer.
func (p PeerID) IsZero() bool { return p == PeerID{} }

// Compare compares two peer ids lexicographically and returns -1, 0 or +1.
func (p PeerID) Compare(other PeerID) int { return bytes.Compare(p[:], other[:]) }

// String returns the 64-digit lower-case form.
func (p PeerID) String() string { return hex.EncodeToString(p[:]) }

// Short returns the first ten digits, for logs and metric labels.
func (p PeerID) Short() string { return hex.EncodeToString(p[:shortDigits/2]) }

// MarshalText returns the 64-digit form.
func (p PeerID) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText parses exactly 64 hexadecimal digits.
func (p *PeerID) UnmarshalText(text []byte) error {
	v, err := ParsePeerID(string(text))
	if err != nil {
		return err
	}
	*p = v
	return nil
}
