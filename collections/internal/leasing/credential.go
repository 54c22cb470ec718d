package leasing

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// Credential is a decoded lease token. The token is the unpadded URL-safe base64 encoding of:
//
//	1 byte    kind
//	16 bytes  secret
//	8 bytes   number, big-endian
//	          key
type Credential struct {
	kind   byte
	secret [leaseSecretSize]byte
	// Number is the claim token of a job or the fencing token of a lock.
	Number uint64
	// Key is the encoded key of the row.
	Key string
}

// The kinds of credentials.
const (
	detachedLease = 1 // the secret is random
	claimedLease  = 2 // see ForClaim
	grantedLease  = 3 // see ForGrant
)

const (
	leaseSecretSize = 16
	leaseHeaderSize = 1 + leaseSecretSize + 8
)

// NewCredential returns a credential with a random secret.
func NewCredential(key string, number uint64) *Credential {
	l := &Credential{kind: detachedLease, Number: number, Key: key}
	rand.Read(l.secret[:])
	return l
}

// ForClaim returns the credential for a claim of a queue or a worker group, which stores no proof for it. Its secret
// is only a checksum of public values.
func ForClaim(group id.ID, claim replica.JobRef) *Credential {
	sum := group.Derive([]byte("claim token"), binary.BigEndian.AppendUint64(nil, claim.Token), []byte(claim.Key))
	return &Credential{kind: claimedLease, secret: [leaseSecretSize]byte(sum[:]), Number: claim.Token, Key: claim.Key}
}

// ForGrant returns the credential for a lock that has not been granted yet, so its proof does not cover its number.
// If identity is not nil, all attempts with that identity get the same secret.
func ForGrant(group id.ID, key string, identity *replica.Identity) *Credential {
	l := NewCredential(key, 0)
	l.kind = grantedLease
	if identity != nil {
		sum := group.Derive([]byte("lease token"), identity.ID[:], binary.BigEndian.AppendUint64(nil, identity.Sequence))
		l.secret = [leaseSecretSize]byte(sum[:])
	}
	return l
}

// ParseToken decodes a token. It returns false if the token is malformed.
func ParseToken(token string) (*Credential, bool) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(input.Text(token))
	if err != nil || len(b) < leaseHeaderSize || b[0] < detachedLease || b[0] > grantedLease {
		return nil, false
	}
	return &Credential{
		kind: b[0], secret: [leaseSecretSize]byte(b[1:]), Number: binary.BigEndian.Uint64(b[1+leaseSecretSize:]), Key: string(b[leaseHeaderSize:]),
	}, true
}

// Token encodes the credential.
func (l *Credential) Token() string {
	b := binary.BigEndian.AppendUint64(append([]byte{l.kind}, l.secret[:]...), l.Number)
	return base64.RawURLEncoding.EncodeToString(append(b, l.Key...))
}

// Proof returns what the collection stores to recognize the token.
func (l *Credential) Proof() [replica.ProofSize]byte {
	covered := *l
	if l.kind == grantedLease {
		covered.Number = 0
	}
	sum := sha256.Sum256([]byte(covered.Token()))
	return [replica.ProofSize]byte(sum[:])
}

// IsClaim reports whether the credential is from [ForClaim].
func (l *Credential) IsClaim() bool { return l.kind == claimedLease }

// Matches reports in constant time whether a stored proof belongs to the credential.
func (l *Credential) Matches(proof []byte) bool {
	want := l.Proof()
	return subtle.ConstantTimeCompare(want[:], proof) == 1
}

// CursorRef returns the reader that a credential from [ForGrant] identifies. The credential's number is the
// replica.CursorRef.History, which the reader learns with the grant.
func (l *Credential) CursorRef() replica.CursorRef {
	proof := l.Proof()
	return replica.CursorRef{Name: l.Key, Proof: string(proof[:]), History: l.Number}
}
