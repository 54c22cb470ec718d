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
)

// leaseTime is the default of [LeaseTime].
const leaseTime = 10 * time.Second

// Lock is a distributed lock. At any time, at most one [Lease] of it is valid, on one node.
//
// A lease is renewed in the background until it is released. If its holder crashes or is partitioned, the
// lock is free after the [LeaseTime]. A holder that was only slow finds the channel of [Lease.Done] closed.
//
// No lock can stop a holder that acts without checking Done. Therefore pass the [Lease.Token] to the
// protected resource, and let it reject tokens lower than the highest one that it has seen (Kleppmann, "How
// to do distributed locking", 2016).
//
// The manual is docs/locks.md.
type Lock struct{ *lock }

// lock is what the copies of a Lock share.
type lock struct {
	handle
	*collection
	self  string
	ttl   time.Duration
	clock *monotime.Clock // measures leases on this node: this copy of the group's time may lag

	open   context.Context // ends when the lock is closed, before life
	stop   context.CancelFunc
	parted func() // tells the node that there is nothing more to free

	held  sync.Mutex // guards the following fields
	mine  map[*Lease]struct{}
	calls map[uint64]bool // turns of the calls of Acquire and TryAcquire
}

// holding is the row of a lock that is held.
type holding struct {
	Token  [8]byte // big-endian; written by the replica
	Holder string  // name of the node
}

// LeaseTime sets how long a [Lock] stays held after the last renewal by its holder. The default is 10 s, the
// minimum 100 ms. Nodes may have different values.
//
// The first renewal follows 0.1 s after the lock was granted. Until then the lease is for a quarter of the time, or for
// 1 s if that is longer: a caller that is cut off at that moment does not know that it has the lock.
func LeaseTime(d time.Duration) Option {
	return func(o *options) error {
		if d < 100*time.Millisecond {
			return fmt.Errorf("collections: LeaseTime: %v is less than 100ms", d)
		}
		o.lease = d
		return nil
	}
}

// NewLock opens the lock with this name. Set [ExpectMembers]: without it, two nodes that cannot reach each
// other may both create the lock and both hold it until they meet.
func NewLock(net *mosaik.Network, name string, opts ...Option) (*Lock, error) {
	o, err := collect(name, opts)
	if err != nil {
		return nil, err
	}
	c, err := join(net, kindLock, name, false, pairOf[one, holding]{}, nil, opts)
	if err != nil {
		return nil, err
	}
	l := &Lock{&lock{handle: handleOf(c), collection: c, self: net.Discovery().Describe(net.ID()), ttl: o.lease, clock: monotime.New(0), mine: make(map[*Lease]struct{}), calls: make(map[uint64]bool)}}
	open, stop := context.WithCancelCause(context.Background())
	l.open, l.stop = open, func() { stop(ErrClosed) }
	c.turns.granted = func(ctx context.Context, token uint64) { _ = l.free(ctx, token) } // or the lease expires
	l.parted = c.service.onDeparture(l.depart)
	return l, nil
}

// Holder returns the name of the node that holds the lock. The result is false if the lock is free.
func (l *Lock) Holder() (string, bool) {
	h, ok := get[one, holding](l.handle, one{})
	return h.Holder, ok
}

// Watch returns the changes after a version, see [MapReader.Watch]: a Put for each lease and its renewals, and a
// Deleted or an Expired when the lock is free again.
func (l Lock) Watch(ctx context.Context, from Version) iter.Seq[Change[one, holding]] {
	return watch[one, holding](ctx, l.handle, from)
}

// RaiseToken has later leases get tokens higher than seen: those of this node, and those of others once this node has
// had the lock. Call it when the protected resource refuses the token of a new lease because it has accepted a higher
// one. That happens when all members of a lock in memory have stopped and their clocks were set back, or when the
// resource had its tokens from elsewhere. It has no effect while members run v0.2.
func (l *Lock) RaiseToken(seen uint64) { l.instance.saw(seen) }

// Acquire waits until the lock is free and takes it. Callers get it in the order of their calls, on all nodes. Those
// that crash while they wait delay those behind them by about a second, however many they are.
//
// If ctx ends first, the error wraps [ErrNotApplied] or [ErrOutcomeUnknown]. In the second case the caller may have got
// the lock at that moment. It is given back in the background; if the group cannot be reached, it is free after the
// [LeaseTime].
func (l *Lock) Acquire(ctx context.Context) (*Lease, error) {
	e, err := l.acquire(ctx, true)
	return e, err
}

// TryAcquire takes the lock if it is free and no other caller waits for it. Otherwise the result is false. It asks the
// group, and does not wait for anything else. The errors are those of [Lock.Acquire].
func (l *Lock) TryAcquire(ctx context.Context) (*Lease, bool, error) {
	e, err := l.acquire(ctx, false)
	return e, e != nil, err
}

func (l *Lock) acquire(ctx context.Context, wait bool) (*Lease, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.open, func() { cancel(ErrClosed) })()

	if err := l.declare(ctx); err != nil { // the group's time is known then, which the turn is made of
		return nil, err
	}
	row, err := l.row(0)
	if err != nil {
		return nil, err
	}
	ttl := firstPart(l.ttl)
	cmd := l.command(replica.Op{Act: replica.Grant, Value: row[8:], TTL: int64(ttl)}) // the replica adds the token
	if cmd.Turn = l.newTurn(); !wait {
		cmd.Do[0].At = 1
	}
	l.calling(cmd.Turn, true)
	defer l.calling(cmd.Turn, false)
	for inLine := false; ; inLine = wait {
		cmd.Do[0].With = l.instance.token.Load()
		asked, _ := l.clock.Read()
		a, _, err := l.apply(ctx, cmd)
		if err == nil && a.Token != 0 {
			if now, _ := l.clock.Read(); now < leaseEnd(asked, ttl) || ttl == l.ttl {
				return l.hold(a.Token, asked, ttl)
			}
			_ = l.free(ctx, a.Token) // the answer has come too late
			ttl = min(2*ttl, l.ttl)
			cmd.Do[0].TTL = int64(ttl)
			continue
		}
		if err != nil {
			if inLine || errors.Is(err, ErrOutcomeUnknown) {
				l.leave(cmd.Turn)
			}
			return nil, err
		}
		if !wait {
			return nil, nil
		}
		if err := l.await(ctx, &cmd, heldUntil); err != nil {
			l.leave(cmd.Turn)
			return nil, fmt.Errorf("collections: lock %q: %w: %w", l.name, ErrNotApplied, err)
		}
	}
}

// calling notes that a call with a turn has begun or ended.
func (l *Lock) calling(turn uint64, now bool) {
	l.held.Lock()
	defer l.held.Unlock()
	if now {
		l.calls[turn] = true
		l.instance.numbers.waiting.Add(1)
	} else {
		delete(l.calls, turn)
		l.instance.numbers.waiting.Add(-1)
	}
}

// heldUntil returns when the lock is free at the latest, zero if it is.
func heldUntil(m *machine) int64 {
	row, held := m.data.Table().Get("")
	if held && row.Expires == 0 { // the group's time is not known
		return math.MaxInt64
	}
	return row.Expires
}

// leaveAll removes all callers of the handle from the line. If the lock was granted to one of calls, leaveAll frees it.
// Another handle of the node can have the same number.
func (l *Lock) leaveAll(ctx context.Context, calls map[uint64]bool) {
	// The group applies the commands of a node in their order, so it has executed the callers' commands, or never will.
	a, _, err := l.apply(ctx, replica.Command{Turn: replica.NewTurn(0, l.turns.handle)})
	if err == nil && a.Token != 0 && calls[a.Turn] {
		_ = l.free(ctx, a.Token)
	}
}

// free frees the lock that was granted with a token. It fails with [ErrLost] if the lock is not held with it.
func (l *Lock) free(ctx context.Context, token uint64) error {
	row, err := l.row(token)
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

// row returns the encoded row of the lock while this node holds it.
func (l *Lock) row(token uint64) (replica.Text, error) {
	h := holding{Holder: l.self}
	binary.BigEndian.PutUint64(h.Token[:], token)
	return l.valued(&h)
}

// closeTime bounds how long Close waits for the group to free a lock.
const closeTime = 2 * time.Second

// Close frees the lock if this handle holds it, and closes the handle. Callers that wait get [ErrClosed]. If the group
// cannot be reached within two seconds, the lock is free after the [LeaseTime]. Closing the network does the same.
func (l Lock) Close() error {
	l.parted()
	ctx, cancel := context.WithTimeout(context.Background(), closeTime)
	defer cancel()
	l.depart(ctx)
	return l.collection.close()
}

// depart frees what the handle holds, and refuses to take more.
func (l *Lock) depart(ctx context.Context) {
	l.held.Lock()
	waiting := maps.Clone(l.calls)
	l.stop()
	var freed []*settled
	for e := range l.mine {
		freed = append(freed, e.free())
	}
	l.held.Unlock()
	for _, turn := range l.turns.pending() {
		waiting[turn] = true
	}
	if len(waiting) > 0 {
		l.leaveAll(ctx, waiting)
	}
	for _, f := range freed {
		select {
		case <-f.done:
		case <-ctx.Done():
		}
	}
}
