package bond

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
)

// proofPurpose is the domain separator of bond proofs. Its version changes with the handshake.
const proofPurpose = "mosaik groups bond v1"

// proofKey derives the key for a group's proofs from a secret.
func proofKey(l *localGroup, secret id.ID) handshake.Key {
	return handshake.Key(secret.Derive([]byte(proofPurpose), l.Group[:]))
}

// proofContext returns the context of the handshake between prover and verifier, and the prover's role. Either side may
// start a handshake, so the side with the smaller ID counts as the initiator.
func proofContext(network id.ID, prover, verifier id.PeerID, proverNonce, verifierNonce handshake.Nonce) (*handshake.Context, handshake.Role) {
	c := &handshake.Context{Purpose: proofPurpose, Network: network}
	if prover.Compare(verifier) < 0 {
		c.Initiator, c.NonceI, c.Acceptor, c.NonceA = prover, proverNonce, verifier, verifierNonce
		return c, handshake.Initiator
	}
	c.Initiator, c.NonceI, c.Acceptor, c.NonceA = verifier, verifierNonce, prover, proverNonce
	return c, handshake.Acceptor
}

// prove returns the prover's proofs of the group's secrets. secondMAC is zero if the group has only one secret.
func prove(network id.ID, l *localGroup, prover, verifier id.PeerID, proverNonce, verifierNonce handshake.Nonce) (mac, secondMAC handshake.Proof) {
	c, role := proofContext(network, prover, verifier, proverNonce, verifierNonce)
	mac = c.Prove(proofKey(l, l.Secret), role)
	if !l.SecondSecret.IsZero() {
		secondMAC = c.Prove(proofKey(l, l.SecondSecret), role)
	}
	return mac, secondMAC
}

// verify reports whether any of the peer's proofs matches any of this member's secrets.
func verify(f *proofFrame, network id.ID, l *localGroup, prover, verifier id.PeerID, proverNonce, verifierNonce handshake.Nonce) bool {
	c, role := proofContext(network, prover, verifier, proverNonce, verifierNonce)
	for _, secret := range []id.ID{l.Secret, l.SecondSecret} {
		if key := proofKey(l, secret); !secret.IsZero() && (c.Verify(key, role, f.mac) || c.Verify(key, role, f.secondMAC)) {
			return true
		}
	}
	return false
}
