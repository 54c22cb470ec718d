package collections

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/monotime"
	"github.com/mosaik-go/mosaik/internal/sentinel"
)

// defaultLeaseTime is the default of [LeaseTime].
const defaultLeaseTime = 10 * time.Second

// Lock is a distributed lock. At any time, at most one of its leases is valid.
//
// A [Lease] is renewed in the background until it is released. If its holder crashes or is partitioned, the lock
// becomes free after the [LeaseTime]. A holder that was merely slow finds the channel of [Lease.Done] closed.
//
// No lock can stop a holder that acts without checking Done. Therefore, pass the fencing token ([Lease.Token]) to the
// protected resource, and make the resource reject tokens below the highest token it has seen (Kleppmann, "How to do
// distributed locking", 2016).
//
// See docs/locks.md for the manual.
type Lock struct{ *lock }

// lock is the state that all copies of a Lock value share.
type lock struct {
	handle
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
	// activeTurns holds the turns of the Acquire and TryAcquire calls in progress.
	activeTurns map[uint64]bool
}

// holding is the row of a held lock. Its field names are part of the schema.
type holding struct {
	Token  [8]byte // big-endian; written by the replica
	Holder string  // name of the node
}

// LeaseTime sets how long a [Lock] stays held after its holder's last renewal. The default is 10 s, and the minimum is
// 100 ms. Nodes may use different values.
//
// The first renewal happens 100 ms after the grant. The initial lease is shorter, so that a caller that is partitioned
// before it learns of the grant does not block the lock for long. It lasts a quarter of d or 1 s, whichever is longer,
// but at most d.
func LeaseTime(d time.Duration) Option {
	return func(o *options) error {
		if d < 100*time.Millisecond {
			return fmt.Errorf("collections: LeaseTime: %v is less than 100ms", d)
		}
		o.lease = d
		return nil
	}
}

// NewLock opens the lock with this name. Set [ExpectMembers] to prevent split brain: without it, two nodes that cannot
// reach each other may both bootstrap the lock and both hold it until they meet.
func NewLock(net *mosaik.Network, name string, opts ...Option) (*Lock, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return nil, err
	}
	c, err := openCollection(net, kindLock, name, false, typePairOf[empty, holding]{}, nil, opts)
	if err != nil {
		return nil, err
	}
	l := &Lock{&lock{handle: handleOf(c), collection: c, self: net.Discovery().Describe(net.ID()), ttl: o.lease, clock: monotime.New(0), leases: make(map[*Lease]struct{}), activeTurns: make(map[uint64]bool)}}
	open, stop := context.WithCancelCause(context.Background())
	l.acquireCtx, l.stopAcquire = open, func() { stop(ErrClosed) }
	// on failure, the lease expires
	c.turns.releaseGrant = func(ctx context.Context, token uint64) { _ = l.releaseToken(ctx, token) }
	l.unregister = c.service.onShutdown(l.shutdown)
	return l, nil
}

// Holder returns the name of the node that holds the lock. It returns false if the lock is free.
func (l *Lock) Holder() (string, bool) {
	h, ok := get[empty, holding](l.handle, empty{})
	return h.Holder, ok
}

// Watch returns the changes after a version; see [MapReader.Watch]. Each grant and each renewal is a Put. A Deleted or
// Expired change means that the lock is free.
func (l Lock) Watch(ctx context.Context, from Version) iter.Seq[Change[empty, holding]] {
	return watch[empty, holding](ctx, l.handle, from)
}

// RaiseToken makes later leases receive fencing tokens higher than seen. It applies to this node immediately, and to
// other nodes once this node has acquired the lock. Call it when the protected resource rejects the token of a new
// lease because it has already accepted a higher token. That can happen if all members of an in-memory lock have
// stopped and their clocks were set back, or if the resource previously received tokens from another source. RaiseToken
// has no effect while a member runs v0.2.
func (l *Lock) RaiseToken(seen uint64) { l.instance.observeToken(seen) }

// Acquire waits until the lock is free and acquires it. Callers on all nodes are served in FIFO order. Callers that
// crash while waiting delay the remaining callers by about a second in total.
//
// If ctx is done first, the error wraps [ErrNotApplied] or [ErrOutcomeUnknown]. In the second case, the lock may just
// have been granted to the caller. It is then released in the background or, if the group is unreachable, becomes free
// after the [LeaseTime].
func (l *Lock) Acquire(ctx context.Context) (*Lease, error) {
	e, err := l.acquire(ctx, true)
	return e, err
}

// TryAcquire acquires the lock if it is free and no other caller is waiting for it. Otherwise it returns false. It
// waits only for the group's response. It reports the same errors as [Lock.Acquire].
func (l *Lock) TryAcquire(ctx context.Context) (*Lease, bool, error) {
	e, err := l.acquire(ctx, false)
	return e, e != nil, err
}

func (l *Lock) acquire(ctx context.Context, wait bool) (*Lease, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.acquireCtx, func() { cancel(ErrClosed) })()

	if err := l.ensureDeclared(ctx); err != nil { // afterwards the group's time is known, which newTurn needs
		return nil, err
	}
	row, err := l.encodeRow(0)
	if err != nil {
		return nil, err
	}
	ttl := initialLease(l.ttl)
	holder := row[8:] // the replica prepends the token
	turn := l.newTurn()
	l.trackCall(turn, true)
	defer l.trackCall(turn, false)
	for queued := false; ; queued = wait {
		cmd := l.command(replica.GrantOp(holder, ttl, l.instance.token.Load(), wait))
		cmd.Turn = turn
		sentAt, _ := l.clock.Read()
		a, _, err := l.apply(ctx, cmd)
		if err == nil && a.Token != 0 {
			if now, _ := l.clock.Read(); now < leaseDeadline(sentAt, ttl) || ttl == l.ttl {
				return l.startLease(a.Token, sentAt, ttl)
			}
			_ = l.releaseToken(ctx, a.Token) // the response arrived too late
			ttl = min(2*ttl, l.ttl)
			continue
		}
		if err != nil {
			if queued || errors.Is(err, ErrOutcomeUnknown) {
				l.abandonTurn(turn)
			}
			return nil, err
		}
		if !wait {
			return nil, nil
		}
		if err := l.awaitTurn(ctx, &cmd, heldUntil); err != nil {
			l.abandonTurn(turn)
			return nil, fmt.Errorf("collections: lock %q: %w: %w", l.name, ErrNotApplied, sentinel.Nested(err, ErrNotApplied))
		}
	}
}

// trackCall records that the call with a turn has started or, if active is false, returned.
func (l *Lock) trackCall(turn uint64, active bool) {
	l.leaseMu.Lock()
	defer l.leaseMu.Unlock()
	if active {
		l.activeTurns[turn] = true
		l.instance.metrics.waiting.Add(1)
	} else {
		delete(l.activeTurns, turn)
		l.instance.metrics.waiting.Add(-1)
	}
}

// heldUntil returns the group's time at which the current lease expires, or zero if the lock is free.
func heldUntil(m *stateMachine) int64 {
	row, held := m.data.Table().Get("")
	if held && row.Expires == 0 { // the group's time is unknown
		return math.MaxInt64
	}
	return row.Expires
}

// abandonAll removes all callers of the handle from the wait queue, and releases the lock if it was granted to a turn
// in calls. The turn must be checked because another handle can have the same handle number.
func (l *Lock) abandonAll(ctx context.Context, calls map[uint64]bool) {
	// The group applies a node's commands in order, so the callers' commands are applied before this command or never.
	a, _, err := l.apply(ctx, replica.Command{Turn: replica.NewTurn(0, l.turns.handle)})
	if err == nil && a.Token != 0 && calls[a.Turn] {
		_ = l.releaseToken(ctx, a.Token)
	}
}

// releaseToken releases the lock if it is held with token. Otherwise it fails with [ErrLost].
func (l *Lock) releaseToken(ctx context.Context, token uint64) error {
	row, err := l.encodeRow(token)
	if err != nil {
		return err
	}
	cmd := l.command(replica.Op{Act: replica.Delete})
	cmd.If = []replica.Check{{Value: &row}}
	a, _, err := l.apply(ctx, cmd)
	if err == nil && a.Problem != replica.None {
		err = fmt.Errorf("collections: lock %q: %w", l.name, ErrLost)
	}
	return err
}

// encodeRow returns the encoded row of the lock while this node holds it with token.
func (l *Lock) encodeRow(token uint64) (replica.Text, error) {
	h := holding{Holder: l.self}
	binary.BigEndian.PutUint64(h.Token[:], token)
	return l.encodeValue(&h)
}

// shutdownTimeout limits how long closing a lock or the network waits for the group to release locks and jobs.
const shutdownTimeout = 2 * time.Second

// Close releases the lock if this handle holds it, and closes the handle. Waiting callers fail with [ErrClosed]. If the
// group is unreachable for two seconds, the lock becomes free after the [LeaseTime]. Closing the network has the same
// effect.
func (l Lock) Close() error {
	l.unregister()
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	l.shutdown(ctx)
	return l.collection.close()
}

// shutdown releases the handle's leases and rejects further acquisitions.
func (l *Lock) shutdown(ctx context.Context) {
	l.leaseMu.Lock()
	waiting := maps.Clone(l.activeTurns)
	l.stopAcquire()
	var releases []*future
	for e := range l.leases {
		releases = append(releases, e.startRelease())
	}
	l.leaseMu.Unlock()
	for _, turn := range l.turns.pending() {
		waiting[turn] = true
	}
	if len(waiting) > 0 {
		l.abandonAll(ctx, waiting)
	}
	for _, f := range releases {
		select {
		case <-f.done:
		case <-ctx.Done():
		}
	}
}
