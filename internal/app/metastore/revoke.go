package metastore

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/bridge"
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

// revocationTTL returns how long to keep the revocation of a token, or zero to keep it forever. The revocation outlasts the
// token by both the local clock and the group's time, because either may be wrong. If both show that the token expired
// long ago, both may be wrong.
func revocationTTL(expires, local, group time.Time) time.Duration {
	end := expires.Add(revocationGrace)
	ttl := max(end.Sub(local), end.Sub(group))
	if expires.IsZero() || ttl <= 0 {
		return 0
	}
	return max(ttl, revocationGrace)
}

// Revoke revokes the token with an id, and waits until all reachable servers know it. expires is the expiry of the
// token. If it is zero, the revocation is kept forever.
func (s *Store) Revoke(ctx context.Context, tokenID string, expires time.Time) error {
	m, err := s.write(ctx)
	if err != nil {
		return err
	}
	ttl := revocationTTL(expires, time.Now(), bridge.Collections.Replica(m).GroupTime())
	_, err = m.Tx(ctx, func(tx *collections.Tx[string, record]) error {
		// Several tokens may have the id, and the expiry may come from a forged token, so the latest expiry counts.
		key, until := revokedPrefix+tokenID, uint64(max(expires.Unix(), 1))
		switch earlier, ok := tx.Get(key); {
		case ttl == 0 || ok && earlier.Revision == 0:
			tx.Put(key, record{})
		case until > earlier.Revision:
			tx.Put(key, record{Revision: until}, collections.TTL(ttl))
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	s.awaitPeers(ctx, m.Version(), nil)
	return nil
}

// RequireRevocations makes [Store.Revoked] wait for the map even if no known node has it. The storage nodes then create the
// map if it does not exist. It cannot be undone.
func (s *Store) RequireRevocations() {
	if s.revocationsRequired.CompareAndSwap(false, true) {
		s.waiting.Add(1)
		chans.Signal(s.demand)
	}
}

// RequireMap is like [Store.RequireRevocations], but makes all reads wait. It is for a network that is known to have storage
// nodes.
func (s *Store) RequireMap() {
	s.required.Store(true)
	s.RequireRevocations()
}

// Revoked reports whether the token with an id is revoked. It reads the local replica. If that has not caught up since
// the node started, Revoked waits until it has or ctx is done, and then fails with [ErrUnavailable].
//
// Without [Store.RequireRevocations], no token is revoked while the map is absent, so the caller needs another source of
// revocations.
func (s *Store) Revoked(ctx context.Context, tokenID string) (bool, error) {
	for {
		v, err := s.settled(ctx)
		if err == nil && s.revocationsRequired.Load() {
			v, err = s.await(ctx, (*view).current)
		}
		if err != nil || v.absent {
			return false, err
		}
		// A replica that was reset during the lookup may lack the revocation.
		if revoked := v.records.Has(revokedPrefix + tokenID); revoked || v.current() {
			return revoked, nil
		}
	}
}

// Settled reports whether [Store.Revoked] would return without waiting.
func (s *Store) Settled() bool {
	v := s.view.Load()
	return v.current() || !s.revocationsRequired.Load() && s.discovered() && s.isAbsent(v)
}
