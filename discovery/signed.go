package discovery

import (
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// SignedPeerEntry is a peer entry with a verified signature. The signature covers the network ID and every byte of the
// entry. The zero value holds no entry.
//
// Deprecated: Nodes sign and exchange their entries automatically. Use [PeerEntry] to read an entry, and
// [Discovery.Dial] to introduce nodes to each other.
type SignedPeerEntry struct{ s *wire.Signed }

// IsZero reports whether s is the zero value.
func (s SignedPeerEntry) IsZero() bool { return s.s == nil }

// Entry returns the entry without its signature.
func (s SignedPeerEntry) Entry() PeerEntry {
	if s.s == nil {
		return PeerEntry{}
	}
	return PeerEntry{s.s.Entry}
}

// ID returns the peer's identity.
func (s SignedPeerEntry) ID() id.PeerID { return s.Entry().ID() }

// MarshalBinary returns the wire encoding. It fails only for the zero value.
func (s SignedPeerEntry) MarshalBinary() ([]byte, error) {
	if s.s == nil {
		return nil, errors.New("discovery: marshal signed entry: zero value")
	}
	return s.s.Append(nil), nil
}

// UnmarshalBinary decodes the result of MarshalBinary. It accepts only the canonical encoding of a valid entry, and
// returns [ErrBadSignature] if the signature is invalid.
func (s *SignedPeerEntry) UnmarshalBinary(data []byte) error {
	d, err := wire.DecodeSigned(data)
	if err != nil {
		return fmt.Errorf("discovery: unmarshal signed entry: %w", err)
	}
	if err := check(d.Entry); err != nil {
		return err
	}
	if d.Verify() != nil {
		return fmt.Errorf("discovery: unmarshal signed entry of %s: %w", d.Peer.Short(), ErrBadSignature)
	}
	s.s = d
	return nil
}

// MarshalEntry implements [agent.Agent].
func (na nodeAgent) MarshalEntry() []byte { return na.MeSigned().s.Append(nil) }

// ApplyEntry implements [agent.Agent].
func (na nodeAgent) ApplyEntry(data []byte) error {
	var e SignedPeerEntry
	if err := e.UnmarshalBinary(data); err != nil {
		return err
	}
	if na.Feed(e) == FeedInvalid {
		return ErrClosed // the entry is valid, so no other cause is left
	}
	return nil
}
