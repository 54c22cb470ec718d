package p2p

import (
	"slices"

	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// credentials is what one side of a hello proves and accepts.
type credentials struct {
	keys []handshake.Key
	open bool // includes the zero proof, which stands for no secret
}

// prove returns this side's proofs.
func (c credentials) prove(hs *handshake.Context, r handshake.Role) []handshake.Proof {
	var proofs []handshake.Proof
	for _, k := range c.keys {
		proofs = append(proofs, hs.Prove(k, r))
	}
	if c.open {
		proofs = append(proofs, handshake.Proof{})
	}
	return proofs
}

// verify returns one credential that both sides have. It prefers a key to the zero proof.
func (c credentials) verify(hs *handshake.Context, r handshake.Role, proofs []handshake.Proof) (common credentials, ok bool) {
	for i, k := range c.keys {
		for _, p := range proofs {
			if hs.Verify(k, r, p) {
				return credentials{keys: c.keys[i : i+1]}, true
			}
		}
	}
	if c.open && slices.Contains(proofs, handshake.Proof{}) {
		return credentials{open: true}, true
	}
	return credentials{}, false
}

// newCredentials returns the keys of a host's current and former secrets, in that order.
func newCredentials(cfg *transport.Config) credentials {
	if cfg.Secret == "" {
		return credentials{open: true}
	}
	c := credentials{keys: []handshake.Key{handshake.KeyOf(cfg.Secret, cfg.Network)}, open: transport.SecretOptional(cfg.FormerSecrets)}
	for _, secret := range cfg.FormerSecrets {
		if secret != transport.NoSecret {
			c.keys = append(c.keys, handshake.KeyOf(secret, cfg.Network))
		}
	}
	return c
}
