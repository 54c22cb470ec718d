package metastore

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

// maxTokenIDBytes limits the id of a revoked token.
const maxTokenIDBytes = 256

// CheckTokenID returns an error if a text cannot be the id of a token. It also rejects a whole token, so that a caller who
// confuses the two does not believe that the token is revoked.
func CheckTokenID(tokenID string) error {
	if tokenID == "" || len(tokenID) > maxTokenIDBytes || strings.HasPrefix(tokenID, "eyJ") && strings.Count(tokenID, ".") == 2 {
		return fmt.Errorf("%.40q is not the id (jti) of a token", tokenID)
	}
	return nil
}

// revocationGrace is how long a revocation outlasts its token, to allow for leeway and for clocks that are behind.
const revocationGrace = 24 * time.Hour

// Revoke revokes the token with an id, and waits until all reachable servers know it. expires is the expiry of the
// token. If it is zero, the revocation is kept forever.
func (s *Store) Revoke(ctx context.Context, tokenID string, expires time.Time) error {
	m, err := s.write(ctx)
	if err != nil {
		return err
	}
	var opts []collections.PutOption
	if ttl := time.Until(expires.Add(revocationGrace)); !expires.IsZero() {
		opts = append(opts, collections.TTL(max(ttl, revocationGrace)))
	}
	if len(opts) == 0 {
		_, err = m.Put(ctx, revokedPrefix+tokenID, record{})
	} else { // The expiry comes from a token that may be forged, so it must not shorten an earlier revocation.
		_, err = m.PutIfAbsent(ctx, revokedPrefix+tokenID, record{}, opts...)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	s.awaitPeers(ctx, m.Version(), nil)
	return nil
}

// Revoked reports whether the token with an id is revoked. It reads the local replica. If that has not caught up since
// the node started, Revoked waits until it has or ctx is done, and then fails with [ErrUnavailable].
func (s *Store) Revoked(ctx context.Context, tokenID string) (bool, error) {
	for {
		v, err := s.settled(ctx)
		if err != nil || v.absent {
			return false, err
		}
		if revoked := v.records.Has(revokedPrefix + tokenID); revoked || v.current() {
			return revoked, nil
		}
	}
}

// Settled reports whether [Store.Revoked] would return without waiting.
func (s *Store) Settled() bool {
	v := s.view.Load()
	return v.current() || v.absent && time.Since(s.started) > discoveryTimeout
}
