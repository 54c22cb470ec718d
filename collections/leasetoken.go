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
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/input"
)

// LeaseToken identifies a detached lease of a job, a lock or a cursor; see [Job.Detach] and [Lease.Detach]. Any writer or
// client of the collection can use it. It is opaque and URL-safe.
//
// A token prevents mistakes, such as settling a job that another worker has since claimed. It is not access control,
// because some tokens can be computed: a token for any claimed job from the job's key or offset and a counter, and the token
// of a lock or a cursor from the idempotency key with which it was acquired. Protect the collection with a secret or
// tickets, and its HTTP API with scopes.
type LeaseToken string

// FencingToken returns the fencing token of a lock's lease; see [Lease.Token]. It returns zero if t is malformed.
func (t LeaseToken) FencingToken() uint64 {
	credential, err := parseLeaseToken(t)
	if err != nil {
		return 0
	}
	return credential.number
}

// leaseCredential is a decoded LeaseToken. The token is the unpadded URL-safe base64 encoding of:
//
//	1 byte    kind
//	16 bytes  secret
//	8 bytes   number, big-endian
//	          key
type leaseCredential struct {
	kind   byte
	secret [leaseSecretSize]byte
	// number is the claim token of a job or the fencing token of a lock.
	number uint64
	// key is the encoded key of the row.
	key string
}

// The kinds of credentials.
const (
	detachedLease = 1 // the secret is random
	claimedLease  = 2 // see claimCredential
	grantedLease  = 3 // see grantCredential
)

const (
	leaseSecretSize = 16
	leaseHeaderSize = 1 + leaseSecretSize + 8
)

var errInvalidLeaseToken = fmt.Errorf("%w: the lease token is malformed", ErrLost)

func newLeaseCredential(key string, number uint64) *leaseCredential {
	l := &leaseCredential{kind: detachedLease, number: number, key: key}
	rand.Read(l.secret[:])
	return l
}

// claimCredential returns the credential for a claim of a queue or a worker group, which stores no proof for it. Its secret
// is only a checksum of public values.
func claimCredential(group id.ID, claim replica.JobRef) *leaseCredential {
	sum := group.Derive([]byte("claim token"), binary.BigEndian.AppendUint64(nil, claim.Token), []byte(claim.Key))
	return &leaseCredential{kind: claimedLease, secret: [leaseSecretSize]byte(sum[:]), number: claim.Token, key: claim.Key}
}

// grantCredential returns the credential for a lock that has not been granted yet, so its proof does not cover its number.
// If once is not nil, all attempts with that identity get the same secret.
func grantCredential(group id.ID, key string, once *replica.Once) *leaseCredential {
	l := newLeaseCredential(key, 0)
	l.kind = grantedLease
	if once != nil {
		sum := group.Derive([]byte("lease token"), once.ID[:], binary.BigEndian.AppendUint64(nil, once.Sequence))
		l.secret = [leaseSecretSize]byte(sum[:])
	}
	return l
}

func parseLeaseToken(token LeaseToken) (*leaseCredential, error) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(input.Text(string(token)))
	if err != nil || len(b) < leaseHeaderSize || b[0] < detachedLease || b[0] > grantedLease {
		return nil, notApplied(errInvalidLeaseToken)
	}
	return &leaseCredential{
		kind: b[0], secret: [leaseSecretSize]byte(b[1:]), number: binary.BigEndian.Uint64(b[1+leaseSecretSize:]), key: string(b[leaseHeaderSize:]),
	}, nil
}

func (l *leaseCredential) token() LeaseToken {
	b := binary.BigEndian.AppendUint64(append([]byte{l.kind}, l.secret[:]...), l.number)
	return LeaseToken(base64.RawURLEncoding.EncodeToString(append(b, l.key...)))
}

// proof returns what the collection stores to recognize the token.
func (l *leaseCredential) proof() [replica.ProofSize]byte {
	covered := *l
	if l.kind == grantedLease {
		covered.number = 0
	}
	sum := sha256.Sum256([]byte(covered.token()))
	return [replica.ProofSize]byte(sum[:])
}

func (l *leaseCredential) matches(proof []byte) bool {
	want := l.proof()
	return subtle.ConstantTimeCompare(want[:], proof) == 1
}

// verifyLease checks a credential with the function valid. If a stale read does not confirm it, the lease may have been
// detached on another node a moment ago, so verifyLease repeats the check with a strong read.
func verifyLease(valid func(stale bool) (bool, error)) error {
	for _, stale := range []bool{true, false} {
		if ok, err := valid(stale); err != nil || ok {
			return err
		}
	}
	return notApplied(ErrLost)
}

// tokenOnce returns the Once for an operation on the lease with a token, or nil if ctx has no identity.
func (c *collection) tokenOnce(ctx context.Context, token LeaseToken, op replica.Op) (*replica.Once, error) {
	id, err := c.backend.writeID(ctx)
	return id.once(&replica.Command{If: []replica.Check{{Key: replica.Text(token)}}, Do: []replica.Op{op}}, 0), err
}
