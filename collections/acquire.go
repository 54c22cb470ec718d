package collections

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/monotime"
	"github.com/mosaik-go/mosaik/internal/sentinel"
)

// lock implements [Lock] and [KeyedLock]. Each held key is a row of a table. A Lock has only the empty key.
type lock struct {
	*collection
	self string
	ttl  time.Duration
	// clock measures leases locally, because this node's view of the group's time may lag.
	clock *monotime.Clock

	// acquireCtx is canceled when the lock starts closing, before the lifetime of the collection is.
	acquireCtx  context.Context
	stopAcquire context.CancelFunc
	// unregister removes the shutdown hook.
	unregister func()

	// leaseMu guards the following fields.
	leaseMu sync.Mutex
	leases  map[*Lease]struct{}
	// activeTurns holds the Acquire and TryAcquire calls in progress.
	activeTurns map[queuedTurn]bool
}

// holding is the row of a held lock. Its field names are part of the schema.
type holding struct {
	Token  [8]byte // big-endian; written by the replica
	Holder string  // name of the node
}

// lockHandle provides what [Lock] and [KeyedLock] have in common.
type lockHandle struct {
	handle
	lock lockCore
}

// lockCore hides a *lock from other packages, for the same reason as core.
type lockCore interface {
	acquire(ctx context.Context, key replica.Text, wait bool) (*Lease, error)
	acquireLease(ctx context.Context, key replica.Text, lease, wait time.Duration) (LeaseToken, error)
	extendDetached(ctx context.Context, token LeaseToken, lease time.Duration) error
	applyToDetached(ctx context.Context, token LeaseToken, act replica.Action, lease time.Duration) error
	encodeKey(key any) (replica.Text, error)
	raiseToken(seen uint64)
	closeLock() error
}

func (l *lock) raiseToken(seen uint64) { l.instance.observeToken(seen) }

func openLock(net *mosaik.Network, k kind, name string, pair typePair, opts []Option) (lockHandle, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return lockHandle{}, err
	}
	c, err := openMember(net, k, &o, false, pair, nil)
	if err != nil {
		return lockHandle{}, err
	}
	return lockHandle{replicaHandle(c, nil), newLock(c.collection, o.lease)}, nil
}

// newLock returns the lock of a replica handle or a client.
func newLock(c *collection, ttl time.Duration) *lock {
	l := &lock{
		collection: c, self: c.instance.nodeName(), ttl: ttl, clock: monotime.New(0),
		leases: make(map[*Lease]struct{}), activeTurns: make(map[queuedTurn]bool),
	}
	acquireCtx, stop := context.WithCancelCause(context.Background())
	l.acquireCtx, l.stopAcquire = acquireCtx, func() { stop(ErrClosed) }
	c.turns.releaseGrant = func(ctx context.Context, key replica.Text, token uint64) {
		_ = l.releaseToken(ctx, key, token) // on failure, the lease expires
	}
	l.unregister = c.hooks.onShutdown(l.shutdown)
	return l
}

// offlineRetryDelay is the delay before a command is repeated that failed because the group was unavailable.
const offlineRetryDelay = 50 * time.Millisecond

// acquire acquires an encoded key. If wait is false and the key is not available, it returns nil.
func (l *lock) acquire(ctx context.Context, key replica.Text, wait bool) (*Lease, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.acquireCtx, func() { cancel(ErrClosed) })()
	shouldRetry := func(err error) bool { return wait && isTransient(err) && l.backend.sleep(ctx, offlineRetryDelay) }

	// Once the types are declared, the group's time is known, which newTurn needs.
	for err := l.ensureDeclared(ctx); err != nil; err = l.ensureDeclared(ctx) {
		if !shouldRetry(err) {
			return nil, withContextCause(ctx, err)
		}
	}
	row, err := l.encodeRow(0)
	if err != nil {
		return nil, err
	}
	holder := row[8:] // the replica prepends the token
	call := queuedTurn{turn: l.newTurn(), key: key}
	l.trackCall(call, true)
	defer l.trackCall(call, false)

	queued := false       // whether the wait queue may contain the call
	responseLost := false // whether the key may have been granted to the call without its knowledge
	for ttl := leasing.Initial(l.ttl); ; {
		grant := replica.GrantOp(holder, ttl, l.instance.token.Load(), wait)
		grant.Key = key
		cmd := l.command(grant)
		cmd.Turn = call.turn
		sentAt, _ := l.clock.Read()
		switch res, _, err := l.backend.apply(ctx, cmd); {
		case err != nil:
			responseLost = responseLost || errors.Is(err, ErrOutcomeUnknown)
			if shouldRetry(err) {
				continue
			}
			if queued || responseLost {
				l.abandonTurn(call)
			}
			return nil, withContextCause(ctx, err)
		case res.Token != 0:
			l.instance.observeToken(res.Token)
			if now, _ := l.clock.Read(); now < leasing.Deadline(sentAt, ttl) || ttl == l.ttl {
				return l.startLease(key, res.Token, sentAt, ttl)
			}
			_ = l.releaseToken(ctx, key, res.Token) // the response arrived too late
			ttl, queued = min(2*ttl, l.ttl), wait
			continue
		case !wait:
			return nil, nil
		}
		queued = true
		if responseLost {
			lease, err := l.recoverGrant(ctx, call, ttl)
			if lease != nil {
				return lease, nil
			}
			responseLost = isTransient(err) // the next command reports other errors
			continue                        // reenters the wait queue with the same turn
		}
		if err := l.backend.awaitTurn(ctx, &cmd); err != nil {
			l.abandonTurn(call)
			return nil, fmt.Errorf("collections: lock %q: %w: %w", l.name, ErrNotApplied, sentinel.Nested(err, ErrNotApplied))
		}
	}
}

// recoverGrant returns a lease if the key is held by a grant to the call whose response was lost. Otherwise it returns
// nil, and the call may have left the wait queue.
func (l *lock) recoverGrant(ctx context.Context, call queuedTurn, ttl time.Duration) (*Lease, error) {
	row, _, err := l.backend.readRow(ctx, []replica.Check{{Key: call.key}})
	if err != nil {
		return nil, err
	}
	if own, err := l.encodeRow(0); err != nil || !strings.HasSuffix(row.Value.Data, string(own[8:])) { // held by another node
		return nil, err
	}
	a, _, err := l.backend.apply(ctx, replica.LeaveCommand(call.turn, call.key))
	if err != nil || a.Token == 0 || a.Turn != call.turn {
		return nil, err
	}
	sentAt, _ := l.clock.Read()
	switch err := l.renewToken(ctx, call.key, a.Token, ttl); {
	case errors.Is(err, ErrLost):
		return nil, nil
	case err != nil:
		return nil, err
	}
	if now, _ := l.clock.Read(); now >= leasing.Deadline(sentAt, ttl) { // the response arrived too late
		return nil, nil
	}
	return l.startLease(call.key, a.Token, sentAt, ttl)
}

// withContextCause adds the cause of ctx to err if ctx is done and err does not already wrap that cause.
func withContextCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w", err, cause)
	}
	return err
}

// trackCall records that a call has started or, if active is false, returned.
func (l *lock) trackCall(call queuedTurn, active bool) {
	l.leaseMu.Lock()
	defer l.leaseMu.Unlock()
	if active {
		l.activeTurns[call] = true
		l.instance.metrics.waiting.Add(1)
	} else {
		delete(l.activeTurns, call)
		l.instance.metrics.waiting.Add(-1)
	}
}

func keysOfTurns(calls map[queuedTurn]bool) (keys []replica.Text) {
	for call := range calls {
		keys = append(keys, call.key)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// heldUntil returns the group's time at which the lease of a key expires, or zero if the key is free.
func heldUntil(m *stateMachine, key replica.Text) int64 {
	row, held := m.data.Table().Get(string(key))
	if held && row.Expires == 0 { // the group's time is unknown
		return math.MaxInt64
	}
	return row.Expires
}

// abandonAll removes all callers of the handle from the wait queues of the calls' keys, and releases each key that was
// granted to one of the calls. The turn must be checked because another handle can have the same handle number.
func (l *lock) abandonAll(ctx context.Context, calls map[queuedTurn]bool) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, key := range keysOfTurns(calls) {
		wg.Go(func() {
			// The group applies a node's commands in order, so the callers' commands are applied before this command or never.
			res, _, err := l.backend.apply(ctx, replica.LeaveCommand(replica.NewTurn(0, l.turns.handle), key))
			if err == nil && res.Token != 0 && calls[queuedTurn{turn: res.Turn, key: key}] {
				_ = l.releaseToken(ctx, key, res.Token)
			}
		})
	}
}

// releaseToken releases a key if it is held with token. Otherwise it fails with [ErrLost].
func (l *lock) releaseToken(ctx context.Context, key replica.Text, token uint64) error {
	row, err := l.encodeRow(token)
	if err != nil {
		return err
	}
	return l.applyIfRow(ctx, l.types.digest(), row, replica.Op{Act: replica.Delete, Key: key}, nil)
}

// renewToken makes the lease of a key expire after ttl if it is held with token. Otherwise it fails with [ErrLost].
func (l *lock) renewToken(ctx context.Context, key replica.Text, token uint64, ttl time.Duration) error {
	row, err := l.encodeRow(token)
	if err != nil {
		return err
	}
	return l.applyIfRow(ctx, l.types.digest(), row, replica.Op{Act: replica.Put, Key: key, Value: row, TTL: int64(ttl)}, nil)
}

// applyIfRow executes an operation if its key has the given row, whose type has the given digest. Otherwise it fails
// with [ErrLost]. once may be nil.
func (l *lock) applyIfRow(ctx context.Context, digest uint64, row replica.Text, op replica.Op, identity *replica.Identity) error {
	cmd := replica.NewCommand(digest, op)
	cmd.If, cmd.Identity = []replica.Check{{Key: op.Key, Value: &row}}, identity
	res, _, err := l.backend.apply(ctx, cmd)
	if err == nil && res.Problem != replica.None && res.Problem != replica.Duplicate {
		err = fmt.Errorf("collections: lock %q: %w", l.name, ErrLost)
	}
	return err
}

// encodeRow returns the encoded row of a key while this node holds it with token.
func (l *lock) encodeRow(token uint64) (replica.Text, error) {
	h := holding{Holder: l.self}
	binary.BigEndian.PutUint64(h.Token[:], token)
	return l.encodeValue(&h)
}

// shutdownTimeout limits how long closing a lock or the network waits for the group to release locks and jobs.
const shutdownTimeout = 2 * time.Second

func (l *lock) closeLock() error {
	l.unregister()
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	l.shutdown(ctx)
	return l.backend.close()
}

// shutdown releases the handle's leases and rejects further acquisitions.
func (l *lock) shutdown(ctx context.Context) {
	l.leaseMu.Lock()
	waiting := maps.Clone(l.activeTurns)
	l.stopAcquire()
	var releases []*future
	for e := range l.leases {
		releases = append(releases, e.startRelease())
	}
	l.leaseMu.Unlock()
	for _, call := range l.turns.pending() {
		waiting[call] = true
	}
	l.abandonAll(ctx, waiting)
	for _, f := range releases {
		select {
		case <-f.done:
		case <-ctx.Done():
		}
	}
}
