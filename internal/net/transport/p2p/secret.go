package p2p

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

const (
	// versionCleanSecrets is the first version whose nodes normalize their secrets and can have several. Older nodes
	// prove their secret exactly as it was configured.
	versionCleanSecrets = 2

	// versionOptionalSecret is the first version whose open nodes accept a zero proof among other proofs.
	versionOptionalSecret = 5

	// maxNeedSecret bounds secrets.needSecret.
	maxNeedSecret = 1024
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

// secrets holds the keys of a host's network secrets. It is safe for concurrent use.
type secrets struct {
	keys    []handshake.Key // key of the current secret, then of former secrets; empty without a secret
	rawKeys []handshake.Key // like keys, but not normalized; for peers before versionCleanSecrets
	open    bool            // the host has no secret, or its secret is optional

	mu         sync.Mutex
	needSecret map[id.PeerID]bool // peers before versionOptionalSecret that rejected the zero proof; guarded by mu
}

func newSecrets(cfg *transport.Config) *secrets {
	s := &secrets{open: cfg.Secret == "" || transport.SecretOptional(cfg.FormerSecrets), needSecret: make(map[id.PeerID]bool)}
	if cfg.Secret == "" {
		return s
	}
	s.keys = append(s.keys, handshake.KeyOf(cfg.Secret, cfg.Network))
	s.rawKeys = append(s.rawKeys, handshake.KeyOf(cmp.Or(cfg.RawSecret, cfg.Secret), cfg.Network))
	for _, secret := range cfg.FormerSecrets {
		if secret != transport.NoSecret {
			s.keys = append(s.keys, handshake.KeyOf(secret, cfg.Network))
		}
	}
	s.rawKeys = append(s.rawKeys, s.keys[1:]...)
	return s
}

// accepted returns the credentials of which a peer must have one.
func (s *secrets) accepted(remote transport.Versions) credentials {
	if remote.Max < versionCleanSecrets {
		return credentials{s.rawKeys, s.open}
	}
	return credentials{s.keys, s.open}
}

// offered returns the credentials that the host proves to a peer that it has dialed. Older peers accept only some
// combinations of proofs, so successive attempts offer them different credentials.
func (s *secrets) offered(peer id.PeerID, remote transport.Versions) credentials {
	c := s.accepted(remote)
	if s.alternates(remote) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !s.needSecret[peer] {
			return credentials{open: true}
		}
		c.open = false
	}
	if remote.Max < versionCleanSecrets && len(c.keys) > 1 { // Such a peer accepts only a single proof.
		i := rand.IntN(len(c.keys))
		c.keys = c.keys[i : i+1]
	}
	return c
}

// alternates reports whether a peer gets either the zero proof or the other proofs, because it rejects a mix of them.
func (s *secrets) alternates(remote transport.Versions) bool {
	return s.open && len(s.keys) > 0 && remote.Max < versionOptionalSecret
}

// recordRejection records that a peer has rejected the offered credentials.
func (s *secrets) recordRejection(peer id.PeerID, remote transport.Versions, offered credentials) {
	if !s.alternates(remote) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !offered.open {
		delete(s.needSecret, peer)
		return
	}
	if len(s.needSecret) >= maxNeedSecret {
		clear(s.needSecret)
	}
	s.needSecret[peer] = true
}
