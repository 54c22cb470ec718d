package collections

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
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
	return credential.Number
}

var errInvalidLeaseToken = fmt.Errorf("%w: the lease token is malformed", ErrLost)

func parseLeaseToken(token LeaseToken) (*leasing.Credential, error) {
	credential, ok := leasing.ParseToken(string(token))
	if !ok {
		return nil, notApplied(errInvalidLeaseToken)
	}
	return credential, nil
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

// tokenIdentity returns the Identity for an operation on the lease with a token, or nil if ctx has no identity.
func (c *collection) tokenIdentity(ctx context.Context, token LeaseToken, ops ...replica.Op) (*replica.Identity, error) {
	id, err := c.backend.writeID(ctx)
	return id.identity(&replica.Command{If: []replica.Check{{Key: replica.Text(token)}}, Do: ops}, 0), err
}
