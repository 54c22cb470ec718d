// Package locks implements locks and keyed locks on any backend: acquisition in FIFO order, lease renewal and detached leases.
// [Handle] and [Lease] are its interfaces to the typed handles.
//
// Its tests are in package collections and in e2e/scenarios/overloadtest.
package locks

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/monotime"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// lock implements Lock and KeyedLock. Each held key is a row of a table. A Lock has only the empty key.
type lock struct {
	*engine.Collection
	self    string
	ttl     time.Duration
	holding RowFunc
	// clock measures leases locally, because this node's view of the group's time may lag.
	clock *monotime.Clock

	// acquireCtx is canceled when the lock starts closing, before the lifetime of the collection is.
	acquireCtx  context.Context
	stopAcquire context.CancelFunc
	// unregister removes the shutdown hook.
	unregister func()

	// leaseMu guards the following fields.
	leaseMu sync.Mutex
	leases  map[*heldLease]struct{}
	// activeTurns counts the users of each turn: the calls in progress, and keepTurn.
	activeTurns map[engine.QueuedTurn]int
	backlogs    map[replica.Text]*backlog
}

// RowFunc returns a pointer to the value of a held key, whose type is the value type of the collection. token is big-endian.
type RowFunc func(token [8]byte, holder string) any

// Handle is the untyped interface of a lock. Its keys are encoded.
type Handle interface {
	Acquire(ctx context.Context, key replica.Text, wait bool) (Lease, error)
	AcquireLease(ctx context.Context, key replica.Text, lease, wait time.Duration) (string, error)
	ExtendDetached(ctx context.Context, token string, lease time.Duration) error
	ApplyToDetached(ctx context.Context, token string, act replica.Action, lease time.Duration) error
	EncodeKey(key any) (replica.Text, error)
	RaiseToken(seen uint64)
	CloseLock() error
}

func (l *lock) RaiseToken(seen uint64) { l.Local.ObserveToken(seen) }

func (l *lock) EncodeKey(key any) (replica.Text, error) { return l.Coder.EncodeKey(key) }

// New returns the lock of a replica handle or a client.
func New(c *engine.Collection, ttl time.Duration, holding RowFunc) Handle {
	l := &lock{
		Collection: c, self: c.Local.NodeName(), ttl: ttl, holding: holding, clock: monotime.New(0),
		leases: make(map[*heldLease]struct{}), activeTurns: make(map[engine.QueuedTurn]int), backlogs: make(map[replica.Text]*backlog),
	}
	acquireCtx, stop := context.WithCancelCause(context.Background())
	l.acquireCtx, l.stopAcquire = acquireCtx, func() { stop(groups.ErrClosed) }
	c.Turns.ReleaseGrant = func(ctx context.Context, key replica.Text, token uint64) {
		_ = l.releaseToken(ctx, key, token) // on failure, the lease expires
	}
	l.unregister = c.OnShutdown(l.onNodeShutdown)
	return l
}

// Acquire acquires an encoded key. If wait is false and the key is not available, it returns nil.
func (l *lock) Acquire(ctx context.Context, key replica.Text, wait bool) (Lease, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.acquireCtx, func() { cancel(groups.ErrClosed) })()
	shouldRetry := func(err error) bool {
		return wait && fault.IsTransient(err) && l.Backend.Sleep(ctx, engine.OfflineRetryDelay)
	}

	// Once the types are declared, the group's time is known, which a turn needs.
	for err := l.EnsureDeclared(ctx); err != nil; err = l.EnsureDeclared(ctx) {
		if !shouldRetry(err) {
			return nil, withContextCause(ctx, err)
		}
	}
	row, err := l.encodeRow(0)
	if err != nil {
		return nil, err
	}
	holder := row[8:] // the replica prepends the token
	w := waiter{lock: l, key: key}
	if wait {
		w.admit(ctx)
		defer w.leaveBacklog(context.Canceled)
		if w.wouldAbandonTurn() {
			// The call keeps its pass until its deadline. Otherwise the gate would admit the next call at once, and callers that loop
			// would spin.
			<-ctx.Done()
			return nil, l.waitError(context.Cause(ctx))
		}
	}
	call := engine.QueuedTurn{Turn: l.Turns.New(l.Backend.Now()), Key: key}
	l.trackCall(call, 1)
	defer l.trackCall(call, -1)

	queued := false       // whether the wait queue may contain the call
	responseLost := false // whether the key may have been granted to the call without its knowledge
	for ttl := time.Duration(0); ; {
		ttl = max(ttl, leasing.Initial(l.ttl, l.Backend.Delay()))
		grant := replica.GrantOp(holder, ttl, l.Local.Token.Load(), wait)
		grant.Key = key
		cmd := l.Coder.Command(grant)
		cmd.Turn = call.Turn
		sentAt, _ := l.clock.Read()
		switch res, err := w.attempt(ctx, &cmd); {
		case err != nil:
			responseLost = responseLost || errors.Is(err, groups.ErrOutcomeUnknown)
			if errors.Is(err, fault.ErrGracePeriod) {
				if err = l.AwaitGrace(ctx, err); err == nil {
					continue
				}
			} else if shouldRetry(err) {
				continue
			}
			if queued || responseLost {
				l.AbandonTurn(call)
			}
			return nil, withContextCause(ctx, err)
		case res.Token != 0:
			l.Local.ObserveToken(res.Token)
			sentAt, ttl = l.renewIfLate(ctx, key, res.Token, sentAt, ttl)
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
			lease, err := l.recoverGrant(ctx, call, holder, ttl)
			if lease != nil {
				return lease, nil
			}
			responseLost = fault.IsTransient(err) // the next command reports other errors
			continue                              // reenters the wait queue with the same turn
		}
		if err := w.await(ctx, ctx, &cmd); err != nil {
			if !w.left {
				l.AbandonTurn(call)
			}
			return nil, l.waitError(err)
		}
	}
}

// waitError returns the error of an Acquire call that has stopped waiting without a grant.
func (l *lock) waitError(cause error) error {
	return fmt.Errorf("collections: lock %q: %w: %w", l.Name, groups.ErrNotApplied, sentinel.Nested(cause, groups.ErrNotApplied))
}

// renewIfLate renews an initial lease whose grant took so long that the response to the first renewal might miss the
// holder's deadline. It returns the request time and the duration of the lease that is then guaranteed.
//
// The renewal can succeed even after that deadline, because the request for the grant may have waited for a quorum.
func (l *lock) renewIfLate(ctx context.Context, key replica.Text, token uint64, sentAt, ttl time.Duration) (_, _ time.Duration) {
	now, _ := l.clock.Read()
	left := leasing.Deadline(sentAt, ttl) - now
	prompt := now-sentAt < ttl/4 && left >= engine.Timeout(l.Backend, 0)
	if prompt || ttl == l.ttl && left > 0 {
		return sentAt, ttl
	}
	ctx, cancel := context.WithTimeout(ctx, min(engine.Timeout(l.Backend, ttl), l.ttl/2))
	defer cancel()
	if err := l.renewToken(ctx, key, token, l.ttl); err != nil {
		return sentAt, ttl
	}
	return now, l.ttl
}

// recoverGrant returns a lease if the key is held by a grant to the call whose response was lost. Otherwise it returns
// nil, and the call may have left the wait queue.
func (l *lock) recoverGrant(ctx context.Context, call engine.QueuedTurn, holder replica.Text, ttl time.Duration) (Lease, error) {
	row, _, err := l.Backend.ReadRow(ctx, []replica.Check{{Key: call.Key}})
	if err != nil || !strings.HasSuffix(row.Value.Data, string(holder)) { // held by another node
		return nil, err
	}
	a, _, err := l.Apply(ctx, replica.LeaveCommand(call.Turn, call.Key))
	if err != nil || a.Token == 0 || a.Turn != call.Turn {
		return nil, err
	}
	sentAt, _ := l.clock.Read()
	switch err := l.renewToken(ctx, call.Key, a.Token, ttl); {
	case errors.Is(err, fault.ErrLost):
		return nil, nil
	case err != nil:
		return nil, err
	}
	if now, _ := l.clock.Read(); now >= leasing.Deadline(sentAt, ttl) { // the response arrived too late
		return nil, nil
	}
	return l.startLease(call.Key, a.Token, sentAt, ttl)
}

// withContextCause adds the cause of ctx to err if ctx is done and err does not already wrap that cause.
func withContextCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w", err, cause)
	}
	return err
}

// trackCall records that a call has started if delta is 1, or returned if it is -1.
func (l *lock) trackCall(call engine.QueuedTurn, delta int) {
	l.countTurn(call, delta)
	l.Local.WaitingCalls.Add(delta)
}

// countTurn changes the number of users of a turn.
func (l *lock) countTurn(call engine.QueuedTurn, delta int) {
	l.leaseMu.Lock()
	defer l.leaseMu.Unlock()
	l.activeTurns[call] += delta
	if l.activeTurns[call] == 0 {
		delete(l.activeTurns, call)
	}
}

// abandonAll removes all callers of the handle from the wait queues of the calls' keys, and releases each key that was
// granted to one of the calls. The turn must be checked because another handle can have the same handle number.
func (l *lock) abandonAll(ctx context.Context, calls map[engine.QueuedTurn]int) {
	keys := make(map[replica.Text]bool)
	for call := range calls {
		keys[call.Key] = true
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for key := range keys {
		wg.Go(func() {
			// The group applies a node's commands in order, so the callers' commands are applied before this command or never.
			res, _, err := l.Apply(ctx, replica.LeaveCommand(replica.NewTurn(0, l.Turns.Handle), key))
			if err == nil && res.Token != 0 && calls[engine.QueuedTurn{Turn: res.Turn, Key: key}] > 0 {
				_ = l.releaseToken(ctx, key, res.Token)
			}
		})
	}
}

// releaseToken releases a key if it is held with token. Otherwise it fails with ErrLost.
func (l *lock) releaseToken(ctx context.Context, key replica.Text, token uint64) error {
	row, err := l.encodeRow(token)
	if err != nil {
		return err
	}
	return l.applyIfRow(ctx, l.Types.Digest(), row, replica.Op{Act: replica.Delete, Key: key}, nil)
}

// renewToken makes the lease of a key expire after ttl if it is held with token. Otherwise it fails with ErrLost.
func (l *lock) renewToken(ctx context.Context, key replica.Text, token uint64, ttl time.Duration) error {
	row, err := l.encodeRow(token)
	if err != nil {
		return err
	}
	return l.applyIfRow(ctx, l.Types.Digest(), row, replica.Op{Act: replica.Put, Key: key, Value: row, TTL: int64(ttl)}, nil)
}

// applyIfRow executes an operation if its key has the given row, whose type has the given digest. Otherwise it fails
// with ErrLost. identity may be nil.
func (l *lock) applyIfRow(ctx context.Context, digest uint64, row replica.Text, op replica.Op, identity *replica.Identity) error {
	cmd := replica.NewCommand(digest, op)
	cmd.If, cmd.Identity = []replica.Check{{Key: op.Key, Value: &row}}, identity
	res, _, err := l.Apply(ctx, cmd)
	if err == nil && res.Problem != replica.None && res.Problem != replica.Duplicate {
		err = fmt.Errorf("collections: lock %q: %w", l.Name, fault.ErrLost)
	}
	return err
}

// encodeRow returns the encoded row of a key while this node holds it with token.
func (l *lock) encodeRow(token uint64) (replica.Text, error) {
	var encoded [8]byte
	binary.BigEndian.PutUint64(encoded[:], token)
	return l.Coder.EncodeValue(l.holding(encoded, l.self))
}

func (l *lock) CloseLock() error {
	l.unregister()
	ctx, cancel := context.WithTimeout(context.Background(), engine.Timeout(l.Backend, engine.ShutdownTimeout))
	defer cancel()
	l.shutdown(ctx, true)
	return l.Backend.Close()
}

// onNodeShutdown releases the leases once the node's handlers have returned. A handler that outlasts ctx may be in the critical section
// of any lease, so the leases then expire instead.
func (l *lock) onNodeShutdown(ctx context.Context) {
	waiting, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	if l.Local.HeldLocks.Get() == 0 {
		stopWaiting()
	}
	start := time.Now()
	release := l.Local.Node.AwaitHandlers(waiting)
	if deadline, ok := ctx.Deadline(); ok { // the wait does not shorten the time for the commands
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(context.WithoutCancel(ctx), deadline.Add(time.Since(start)))
		defer cancel()
	}
	l.shutdown(ctx, release)
}

// shutdown ends the handle's leases and rejects further acquisitions. Unless release is set, the keys stay locked until the leases expire.
func (l *lock) shutdown(ctx context.Context, release bool) {
	l.leaseMu.Lock()
	waiting := maps.Clone(l.activeTurns)
	l.stopAcquire()
	var releases []*engine.Future
	for e := range l.leases {
		if release || e.isReleasing() {
			releases = append(releases, e.startRelease())
		} else {
			e.end()
		}
	}
	l.leaseMu.Unlock()
	for _, call := range l.Turns.Pending() {
		waiting[call]++
	}
	l.abandonAll(ctx, waiting)
	for _, f := range releases {
		_, _ = f.Wait(ctx) // after a failure, the lease expires
	}
}
