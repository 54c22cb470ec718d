package discovery

import (
	"crypto/ed25519"
	"fmt"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// sign signs the entry with its peer's key. It fails for any other key, and returns a [*LimitError] if the entry is too large.
func (p PeerEntry) sign(key ed25519.PrivateKey) (*wire.Signed, error) {
	if len(key) != ed25519.PrivateKeySize || id.PeerIDOf(key) != p.ID() {
		return nil, fmt.Errorf("the private key does not belong to peer %s", p.ID().Short())
	}
	if err := check(p.entry()); err != nil {
		return nil, err
	}
	return wire.SignEntry(p.e, key), nil
}

// decodeSigned accepts only the canonical encoding of a valid entry with a valid signature.
func decodeSigned(data []byte) (*wire.Signed, error) {
	s, err := wire.DecodeSigned(data)
	if err == nil {
		err = check(s.Entry)
	}
	if err == nil {
		err = s.Verify()
	}
	if err != nil {
		return nil, fmt.Errorf("discovery: decode signed entry: %w", err)
	}
	return s, nil
}

// MarshalEntry implements [agent.Agent].
func (na nodeAgent) MarshalEntry() []byte { return na.store.local().Entry.Append(nil) }

// ApplyEntry implements [agent.Agent].
func (na nodeAgent) ApplyEntry(data []byte) error {
	s, err := decodeSigned(data)
	if err != nil {
		return err
	}
	if na.closed() {
		return ErrClosed
	}
	_, err = na.applyUpdate(wire.Update{Entry: s}, PeerID{}, nil)
	na.store.flush()
	return err
}
