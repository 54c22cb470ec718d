package locks

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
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
	t := l.Types.Current.Load().Row
	t.Value = replica.TypeString(detachedCodec().Name(), codec.Description(detachedCodec()))
	return t
}

// declareDetached adds detachedType to the schema.
func (l *lock) declareDetached(ctx context.Context) error {
	res, _, err := l.Apply(ctx, replica.Command{Do: []replica.Op{replica.DeclareOp(l.detachedType(), 0)}})
	switch {
	case errors.Is(err, groups.ErrOutcomeUnknown): // the caller's write has not been sent
		return fmt.Errorf("%w: declaring the type: %s", groups.ErrOffline, err)
	case err == nil && res.Problem != replica.None:
		return fault.NotApplied(fault.ErrTypeMismatch)
	default:
		return err
	}
}

// Detach implements Lease.
func (ls *heldLease) Detach(ctx context.Context, lease time.Duration) (string, error) {
	if err := engine.CheckLease(lease); err != nil {
		return "", err
	}
	l := ls.lock
	lost := fmt.Errorf("collections: lock %q: %w", l.Name, fault.ErrLost)
	if ls.Remaining() == 0 {
		return "", lost
	}
	typ := l.detachedType()
	if schema := l.Backend.Schema(); !schema.Knows(typ.Digest()) {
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
		return "", fault.NotApplied(err)
	}
	row.Proof = credential.Proof()
	after, err := detachedCodec().Append(nil, &row)
	if err == nil {
		put := replica.Op{Act: replica.Put, Key: ls.key, Value: replica.Text(after), TTL: int64(min(lease, engine.MaxLease))}
		err = l.applyIfRow(ctx, typ.Digest(), replica.Text(before), put, nil)
	}
	if err != nil {
		return "", err
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.release == nil { // Release must not free the lock any more
		ls.release = engine.NewFuture()
		ls.release.Resolve(lost)
	}
	return credential.Token(), nil
}

func (l *lock) ExtendDetached(ctx context.Context, token string, lease time.Duration) error {
	if err := engine.CheckLease(lease); err != nil {
		return err
	}
	return l.ApplyToDetached(ctx, token, replica.Put, min(lease, engine.MaxLease))
}

// ApplyToDetached verifies a token, and then renews its row with a Put or removes it with a Delete.
func (l *lock) ApplyToDetached(ctx context.Context, token string, act replica.Action, lease time.Duration) error {
	credential, err := engine.ParseLeaseToken(token)
	if err != nil {
		return err
	}
	op := replica.Op{Act: act, Key: replica.Text(credential.Key), TTL: int64(lease)}
	identity, err := l.TokenIdentity(ctx, token, op)
	if err != nil {
		return err
	}
	typ := l.detachedType()
	x := &exchange.ReadRow{Key: credential.Key}
	err = engine.VerifyLease(func(stale bool) (bool, error) {
		var row detachedHolding
		x.Stale = stale
		err := l.Backend.Perform(ctx, x, exchange.CallRead)
		return x.Type == typ.Value && detachedCodec().Decode([]byte(x.Row.Value.Data), &row) == nil &&
			credential.Matches(row.Proof[:]) && binary.BigEndian.Uint64(row.Token[:]) == credential.Number, err
	})
	if errors.Is(err, fault.ErrLost) {
		first, _, replayErr := l.RecordedOr(ctx, identity, err)
		if replayErr == nil && first.Problem == replica.CheckFailed {
			return err
		}
		return replayErr
	}
	if err != nil {
		return err
	}
	stored := replica.Text(x.Row.Value.Data)
	if act == replica.Put {
		op.Value = stored
	}
	if err = l.applyIfRow(ctx, typ.Digest(), stored, op, identity); errors.Is(err, fault.ErrLost) {
		return fault.NotApplied(fault.ErrLost)
	}
	return err
}

// AcquireLease acquires an encoded key for the bearer of the returned token. The token is empty if the key does not become
// available within wait.
func (l *lock) AcquireLease(ctx context.Context, key replica.Text, lease, wait time.Duration) (string, error) {
	identity, err := engine.LeaseIdentity(ctx, replica.Grant, key)
	if err = cmp.Or(err, engine.CheckLease(lease)); err != nil {
		return "", err
	}
	if err := l.EnsureDeclared(ctx); err != nil { // a turn needs the group's time
		return "", err
	}
	lease = min(lease, engine.MaxLease)
	credential := leasing.ForGrant(l.Local.Access.Group, string(key), identity)
	row, err := detachedCodec().Append(nil, &detachedHolding{Holder: l.self, Proof: credential.Proof()})
	if err != nil {
		return "", fault.NotApplied(err)
	}
	grant := replica.GrantOp(replica.Text(row[8:]), lease, l.Local.Token.Load(), wait > 0) // the replica prepends the token
	grant.Key = key
	cmd := replica.NewCommand(l.detachedType().Digest(), grant)
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	w, place := waiter{lock: l, key: key}, clientopt.PlaceOf(ctx)
	keep := place.Keep && wait > 0
	if wait > 0 && !keep { // the end of a poll is no deadline of its caller
		w.admit(waiting)
		defer w.leaveBacklog(context.Canceled)
		if w.rejected && l.acquireCtx.Err() != nil { // Close has ended the wait, and could cut off the response to a grant
			return "", fault.NotApplied(groups.ErrClosed)
		}
	}
	turn, resumed := l.resumeTurn(place.Turn)
	cmd.Turn, cmd.Identity = turn, identity
	if resumed && place.Turn != turn {
		w.replaces = place.Turn
	}

	res, err := l.awaitGrant(ctx, waiting, &w, &cmd)
	if err != nil || res.Token == 0 {
		call := engine.QueuedTurn{Turn: turn, Key: key, KeepGrant: true}
		switch mayBeQueued := wait > 0 && !w.left || errors.Is(err, groups.ErrOutcomeUnknown); {
		case keep && err == nil:
			place.Turn = turn
			l.keepTurn(call)
		case mayBeQueued && resumed: // a grant to the turn may belong to another poll
			l.abandonUnusedTurn(call)
		case mayBeQueued:
			call.KeepGrant = identity != nil
			l.AbandonTurn(call)
		}
		return "", err
	}
	credential.Number = res.Token
	l.Local.ObserveToken(res.Token)
	if res.Replayed { // the caller measures the lease from this call
		if err := l.ExtendDetached(engine.WithoutWriteID(ctx), credential.Token(), lease); err != nil {
			return "", err
		}
	}
	return credential.Token(), nil
}

// awaitGrace is AwaitGrace for a context that does not end when the lock starts closing.
func (l *lock) awaitGrace(ctx context.Context, rejection error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.acquireCtx, func() { cancel(groups.ErrClosed) })()
	return l.AwaitGrace(ctx, rejection)
}

// awaitGrant repeats a command with a Grant whenever it is its turn, until it succeeds or waiting is done.
func (l *lock) awaitGrant(ctx, waiting context.Context, w *waiter, cmd *replica.Command) (*exchange.Reply, error) {
	call := engine.QueuedTurn{Turn: cmd.Turn, Key: cmd.Do[0].Key, KeepGrant: true}
	l.trackCall(call, 1)
	defer l.trackCall(call, -1)
	for {
		res, err := w.attempt(ctx, cmd)
		switch {
		case errors.Is(err, fault.ErrGracePeriod):
			if err := l.awaitGrace(ctx, err); err != nil {
				return res, err
			}
			continue
		case err != nil:
			return res, err
		case res.Problem == replica.UnknownTypes:
			if err := l.declareDetached(ctx); err != nil {
				return res, err
			}
			continue
		case res.Token != 0 || res.Replayed || !cmd.WaitsForGrant():
			return res, nil
		}
		switch err := w.await(ctx, waiting, cmd); {
		case err == nil && l.acquireCtx.Err() != nil: // another attempt would restore the turn that shutdown removes
			return res, fault.NotApplied(groups.ErrClosed)
		case err == nil && (w.last || waiting.Err() == nil):
		case ctx.Err() != nil || waiting.Err() == nil:
			return res, fault.NotApplied(cmp.Or(err, context.Cause(ctx)))
		case cmd.Identity == nil: // the strong read distinguishes a held lock from a lost quorum
			return res, l.Backend.Strong(ctx)
		default:
			first, err := l.Recorded(ctx, cmd.Identity, groups.Strong)
			return cmp.Or(first, res), err
		}
	}
}
