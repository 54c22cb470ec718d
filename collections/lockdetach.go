package collections

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// detachedHolding is the row of a lock whose lease is detached. It is a later version of the type holding, so nodes of
// all releases can read it. Its field names are part of the schema.
type detachedHolding struct {
	Token  [8]byte
	Holder string
	Proof  [replica.ProofSize]byte // see leasing.Credential.Proof
}

var detachedCodec = sync.OnceValue(func() codec.Codec[detachedHolding] { return codec.Must(codec.For[detachedHolding]()) })

// detachedType returns the lock's row type with detachedHolding as its value.
func (l *lock) detachedType() replica.RowType {
	t := l.types.current.Load().row
	t.Value = replica.TypeString(detachedCodec().Name(), codec.Description(detachedCodec()))
	return t
}

// declareDetached adds detachedType to the schema.
func (l *lock) declareDetached(ctx context.Context) error {
	res, _, err := l.backend.apply(ctx, replica.Command{Do: []replica.Op{replica.DeclareOp(l.detachedType(), 0)}})
	switch {
	case errors.Is(err, ErrOutcomeUnknown): // the caller's write has not been sent
		return fmt.Errorf("%w: declaring the type: %s", groups.ErrOffline, err)
	case err == nil && res.Problem != replica.None:
		return notApplied(ErrTypeMismatch)
	default:
		return err
	}
}

// Detach hands the lease over to the bearer of the returned token. The lock then stays held for the given duration,
// which must be at least 100 ms, even if this node stops or closes the lock. Any node can extend or release the lease
// with the ExtendLease and ReleaseLease methods of the lock. The fencing token stays the same.
//
// This node stops renewing the lease and closes the channel of Done, so the bearer must track the expiry itself. The
// lock is held for at least 95% of the duration, less 15 ms, from the start of the call.
//
// The error wraps [ErrLost] if the lease has expired or was released or detached. After any error, call
// [Lease.Release], because the lock may still be held.
func (ls *Lease) Detach(ctx context.Context, lease time.Duration) (LeaseToken, error) {
	if err := checkLease(lease); err != nil {
		return "", err
	}
	l := lockOf(ls)
	lost := fmt.Errorf("collections: lock %q: %w", l.name, ErrLost)
	if ls.remaining() == 0 {
		return "", lost
	}
	typ := l.detachedType()
	if schema := l.backend.schema(); !schema.Knows(typ.Digest()) {
		if err := l.declareDetached(ctx); err != nil {
			return "", err
		}
	}

	// The group applies a node's commands in order, so no renewal is applied after the command below.
	ls.mu.Lock()
	unavailable := ls.detached || ls.release != nil
	ls.detached = true
	ls.mu.Unlock()
	if unavailable {
		return "", lost
	}
	ls.stop()
	<-ls.stopped

	credential := leasing.NewCredential(string(ls.key), ls.token)
	row := detachedHolding{Holder: l.self}
	binary.BigEndian.PutUint64(row.Token[:], ls.token)
	before, err := detachedCodec().Append(nil, &row)
	if err != nil {
		return "", notApplied(err)
	}
	row.Proof = credential.Proof()
	after, err := detachedCodec().Append(nil, &row)
	if err == nil {
		put := replica.Op{Act: replica.Put, Key: ls.key, Value: replica.Text(after), TTL: int64(min(lease, maxLease))}
		err = l.applyIfRow(ctx, typ.Digest(), replica.Text(before), put, nil)
	}
	if err != nil {
		return "", err
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.release == nil { // Release must not free the lock any more
		ls.release = &future{done: make(chan struct{}), err: lost}
		close(ls.release.done)
	}
	return LeaseToken(credential.Token()), nil
}

// ExtendLease makes a detached lease expire after the given duration from now, which must be at least 100 ms; see
// [Lease.Detach]. If the token is malformed or its lease has expired or was released, the error wraps [ErrLost].
func (l *Lock) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	return l.lock.extendDetached(ctx, token, lease)
}

// ReleaseLease releases a detached lease. It reports the same errors as [Lock.ExtendLease].
func (l *Lock) ReleaseLease(ctx context.Context, token LeaseToken) error {
	return l.lock.applyToDetached(ctx, token, replica.Delete, 0)
}

func (l *lock) extendDetached(ctx context.Context, token LeaseToken, lease time.Duration) error {
	if err := checkLease(lease); err != nil {
		return err
	}
	return l.applyToDetached(ctx, token, replica.Put, min(lease, maxLease))
}

// applyToDetached verifies a token, and then renews its row with a Put or removes it with a Delete.
func (l *lock) applyToDetached(ctx context.Context, token LeaseToken, act replica.Action, lease time.Duration) error {
	credential, err := parseLeaseToken(token)
	if err != nil {
		return err
	}
	op := replica.Op{Act: act, Key: replica.Text(credential.Key), TTL: int64(lease)}
	identity, err := l.tokenIdentity(ctx, token, op)
	if err != nil {
		return err
	}
	typ := l.detachedType()
	x := &rowExchange{key: credential.Key}
	err = verifyLease(func(stale bool) (bool, error) {
		var row detachedHolding
		x.stale = stale
		err := l.backend.perform(ctx, x, callRead)
		return x.typ == typ.Value && detachedCodec().Decode([]byte(x.row.Value.Data), &row) == nil &&
			credential.Matches(row.Proof[:]) && binary.BigEndian.Uint64(row.Token[:]) == credential.Number, err
	})
	if errors.Is(err, ErrLost) {
		first, _, replayErr := l.recordedOr(ctx, identity, err)
		if replayErr == nil && first.Problem == replica.CheckFailed {
			return err
		}
		return replayErr
	}
	if err != nil {
		return err
	}
	stored := replica.Text(x.row.Value.Data)
	if act == replica.Put {
		op.Value = stored
	}
	if err = l.applyIfRow(ctx, typ.Digest(), stored, op, identity); errors.Is(err, ErrLost) {
		return notApplied(ErrLost)
	}
	return err
}
