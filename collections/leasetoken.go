package collections

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/input"
)

// LeaseToken is the credential for a detached lease of a job or a lock; see [Job.Detach] and [Lease.Detach]. Any node
// that has the collection open for writing can use it. It is opaque, URL-safe and unguessable, and the collection stores
// only a hash of it. It is unrelated to the fencing token of a lock.
type LeaseToken string

// leaseCredential is a decoded LeaseToken. The token is the unpadded URL-safe base64 encoding of:
//
//	1 byte    leaseTokenVersion
//	16 bytes  secret
//	8 bytes   number, big-endian
//	          key
type leaseCredential struct {
	secret [leaseSecretSize]byte
	// number is the claim token of a job or the fencing token of a lock.
	number uint64
	// key is the encoded key of the row.
	key string
}

const (
	leaseTokenVersion = 1
	leaseSecretSize   = 16
	leaseHeaderSize   = 1 + leaseSecretSize + 8
)

var errInvalidLeaseToken = fmt.Errorf("%w: the lease token is malformed", ErrLost)

func newLeaseCredential(key string, number uint64) *leaseCredential {
	l := &leaseCredential{number: number, key: key}
	rand.Read(l.secret[:])
	return l
}

func parseLeaseToken(token LeaseToken) (*leaseCredential, error) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(input.Text(string(token)))
	if err != nil || len(b) < leaseHeaderSize || b[0] != leaseTokenVersion {
		return nil, notApplied(errInvalidLeaseToken)
	}
	return &leaseCredential{
		secret: [leaseSecretSize]byte(b[1:]), number: binary.BigEndian.Uint64(b[1+leaseSecretSize:]), key: string(b[leaseHeaderSize:]),
	}, nil
}

func (l *leaseCredential) token() LeaseToken {
	b := binary.BigEndian.AppendUint64(append([]byte{leaseTokenVersion}, l.secret[:]...), l.number)
	return LeaseToken(base64.RawURLEncoding.EncodeToString(append(b, l.key...)))
}

// proof returns what the collection stores to recognize the token.
func (l *leaseCredential) proof() [replica.ProofSize]byte {
	sum := sha256.Sum256([]byte(l.token()))
	return [replica.ProofSize]byte(sum[:])
}

func (l *leaseCredential) matches(proof []byte) bool {
	want := l.proof()
	return subtle.ConstantTimeCompare(want[:], proof) == 1
}

// verifyLease checks a credential with the function valid. If the local replica does not confirm it, the lease may have
// been detached on another node a moment ago, so verifyLease repeats the check with a strong read.
func (c *collection) verifyLease(ctx context.Context, valid func(*stateMachine) bool) error {
	for _, consistency := range []groups.Consistency{groups.Weak, groups.Strong} {
		ok := false
		if err := c.runQuery(ctx, queryFunc(func(m *stateMachine) { ok = valid(m) }), consistency); err != nil || ok {
			return err
		}
	}
	return notApplied(ErrLost)
}
