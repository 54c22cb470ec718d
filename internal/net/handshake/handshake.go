// Package handshake lets two peers prove that they know the same secret without revealing it.
//
// Each side contributes a random nonce. A proof is an HMAC-SHA256 (RFC 2104) over the purpose, the role, the network,
// both peer ids and both nonces, with a key derived from the secret. The peer ids come from the authenticated channel,
// which defeats relay attacks, and the nonces prevent replay. The initiator sends its proof first.
package handshake

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"sync"

	"github.com/mosaik-go/mosaik/id"
)

// Sizes in bytes.
const (
	NonceSize = 32
	ProofSize = sha256.Size
	keySize   = 32
)

// Nonce is a random value that one side contributes to a handshake.
type Nonce [NonceSize]byte

// Proof is one side's proof.
type Proof [ProofSize]byte

// Key is the HMAC key for proofs.
type Key [keySize]byte

// NewNonce returns a random nonce.
func NewNonce() Nonce {
	var n Nonce
	rand.Read(n[:]) // documented never to fail
	return n
}

// Role identifies the side that creates a proof. It prevents an attacker from reflecting a proof back to its sender.
type Role byte

const (
	Initiator Role = 1 // sends its proof first
	Acceptor  Role = 2
)

// Context holds the parameters of a handshake. Both sides must use the same values.
type Context struct {
	Purpose   string // separates the handshakes of different protocols
	Network   id.ID
	Initiator id.PeerID
	Acceptor  id.PeerID
	NonceI    Nonce // the initiator's nonce
	NonceA    Nonce // the acceptor's nonce
}

// Prove returns the proof of the side in the given role.
func (c *Context) Prove(k Key, r Role) Proof {
	h := hmac.New(sha256.New, k[:])
	var n [8]byte
	binary.LittleEndian.PutUint64(n[:], uint64(len(c.Purpose)))
	h.Write(n[:])
	h.Write([]byte(c.Purpose))
	h.Write([]byte{byte(r)})
	h.Write(c.Network[:])
	h.Write(c.Initiator[:])
	h.Write(c.Acceptor[:])
	h.Write(c.NonceI[:])
	h.Write(c.NonceA[:])
	var p Proof
	h.Sum(p[:0])
	return p
}

// Verify reports whether p is the proof of the side in the given role, in constant time.
func (c *Context) Verify(k Key, r Role, p Proof) bool {
	want := c.Prove(k, r)
	return hmac.Equal(want[:], p[:])
}

// Argon2id (RFC 9106) parameters. Deriving a key takes about 10 ms, once per secret and network in a process.
const (
	argonPasses = 1
	argonMemory = 16 << 10 // KiB
)

type cacheKey struct {
	secret  string
	network id.ID
}

var keys = struct {
	sync.Mutex
	cache map[cacheKey]Key
}{cache: make(map[cacheKey]Key)}

// maxCachedKeys limits the key cache. A process rarely has more than one network.
const maxCachedKeys = 64

// KeyOf derives the key of a network from a passphrase and caches it. The derivation is deliberately slow, because an
// attacker who has captured a proof can guess passphrases offline.
func KeyOf(secret string, network id.ID) Key {
	keys.Lock()
	defer keys.Unlock()
	k, ok := keys.cache[cacheKey{secret, network}]
	if ok {
		return k
	}
	k = StretchKey([]byte(secret), network[:], argonPasses, argonMemory)
	if len(keys.cache) >= maxCachedKeys {
		clear(keys.cache)
	}
	keys.cache[cacheKey{secret, network}] = k
	return k
}
