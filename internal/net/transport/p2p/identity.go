package p2p

import (
	"crypto/ed25519"
	"fmt"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/mosaik-go/mosaik/id"
)

// toLibp2pID converts a peer ID to libp2p's form, which wraps the same public key.
func toLibp2pID(p id.PeerID) (peer.ID, error) {
	key, err := crypto.UnmarshalEd25519PublicKey(p[:])
	if err != nil {
		return "", err
	}
	return peer.IDFromPublicKey(key)
}

// fromLibp2pID converts a libp2p peer ID to a mosaik peer ID. It fails for keys other than Ed25519.
func fromLibp2pID(p peer.ID) (id.PeerID, error) {
	key, err := p.ExtractPublicKey()
	if err != nil {
		return id.PeerID{}, err
	}
	raw, err := key.Raw()
	if err != nil {
		return id.PeerID{}, err
	}
	if key.Type() != crypto.Ed25519 || len(raw) != ed25519.PublicKeySize {
		return id.PeerID{}, fmt.Errorf("key type %v, want Ed25519", key.Type())
	}
	return id.PeerID(raw), nil
}
