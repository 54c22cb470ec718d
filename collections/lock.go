package collections

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik"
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
// Each Lock is a Raft group. For many locks, use a [KeyedLock].
//
// See docs/locks.md for the manual.
type Lock struct{ lockHandle }

// LeaseTime sets how long a [Lock], a key of a [KeyedLock] or a [Cursor] stays held after its holder's last renewal. The
// default is 10 s, and the minimum is 100 ms. Nodes may use different values.
//
// A lock's first renewal happens 100 ms after the grant. The initial lease is shorter, so that a caller that is partitioned
// before it learns of the grant does not block the lock for long. It lasts a quarter of d or 1 s, whichever is longer,
// but at most d.
func LeaseTime(d time.Duration) Option {
	return scopeLeaseTime.of(func(o *options) error {
		if d < 100*time.Millisecond {
			return fmt.Errorf("collections: LeaseTime: %v is less than 100ms", d)
		}
		o.lease = d
		return nil
	})
}

// NewLock opens the lock with this name. Set [ExpectMembers] to prevent split brain: without it, two nodes that cannot
// reach each other may both bootstrap the lock and both hold it until they meet.
func NewLock(net *mosaik.Network, name string, opts ...Option) (*Lock, error) {
	l, err := openLock(net, kindLock, name, typePairOf[empty, holding]{}, opts)
	if err != nil {
		return nil, err
	}
	return &Lock{l}, nil
}

// Holder returns the name of the node that holds the lock. It returns false if the lock is free.
func (l *Lock) Holder() (string, bool) {
	h, ok := get[empty, holding](&l.handle, empty{})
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
// stopped and their clocks were set back, or if the resource previously received tokens from another source.
func (l *Lock) RaiseToken(seen uint64) { l.lock.raiseToken(seen) }

// Acquire waits until the lock is free and acquires it. Callers on all nodes are served in FIFO order. Callers that
// crash while waiting delay the remaining callers by about a second in total. Acquire keeps waiting while the lock
// is offline, for example during a loss of quorum.
//
// If ctx is done first, the error wraps [ErrNotApplied] or [ErrOutcomeUnknown]. In the second case, the lock may just
// have been granted to the caller. It is then released in the background or, if the group is unreachable, becomes free
// after the [LeaseTime].
func (l *Lock) Acquire(ctx context.Context) (*Lease, error) {
	return l.lock.acquire(ctx, "", true)
}

// TryAcquire acquires the lock if it is free and no other caller is waiting for it. Otherwise it returns false. It
// waits only for the group's response. It reports the same errors as [Lock.Acquire], and also fails if the lock stays
// offline.
func (l *Lock) TryAcquire(ctx context.Context) (*Lease, bool, error) {
	e, err := l.lock.acquire(ctx, "", false)
	return e, e != nil, err
}

// Close releases the lock if this handle holds it, and closes the handle. Waiting callers fail with [ErrClosed]. If the
// group is unreachable for two seconds, the lock becomes free after the [LeaseTime]. Closing the network has the same
// effect.
func (l Lock) Close() error { return l.lock.closeLock() }
