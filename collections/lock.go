package collections

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/locks"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/traced"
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
// A lock has a grace period after it may have forgotten a holder: when it is bootstrapped in memory, as after a restart
// of all its members, and after a recovery that may have lost commands. All calls that acquire it then wait. Beyond one
// host, the period lasts for the [LeaseTime]. On one host, it lasts until the leases that earlier members have recorded
// in the same-host registry have expired, so a first lock is granted at once.
//
// Each Lock is a Raft group. For many locks, use a [KeyedLock].
//
// See docs/guide/locks.md for the manual.
type Lock struct{ lockHandle }

// LeaseTime sets how long a [Lock], a key of a [KeyedLock], a [Cursor] or an entry from [Map.PutEphemeral] stays held after its
// holder's last renewal. The default is 10 s, and the minimum is 100 ms. Nodes may use different values, but the
// members of a lock or a map in memory should have the longest of them, because it determines the grace period; see [Lock].
//
// A lock's first renewal happens 100 ms after the grant. The initial lease is shorter, so that a caller that is partitioned
// before it learns of the grant does not block the lock for long. It lasts a quarter of d, 1 s or eight round
// trips and disk syncs of the quorum, whichever is longest, but at most d.
func LeaseTime(d time.Duration) Option {
	return scopeLeaseTime.of(func(o *options) error {
		if d < 100*time.Millisecond {
			return fmt.Errorf("collections: LeaseTime: %v is less than 100ms", d)
		}
		o.Lease = d
		return nil
	})
}

// NewLock opens the lock with this name. It does not wait for other nodes.
func NewLock(net *mosaik.Network, name string, opts ...Option) (*Lock, error) {
	l, err := openLock(net, engine.KindLock, name, typePairOf[empty, LockHolding]{}, opts)
	if err != nil {
		return nil, err
	}
	return &Lock{l}, nil
}

// Holder returns the name of the node that holds the lock. It returns false if the lock is free.
func (l *Lock) Holder() (string, bool) {
	h, ok := get[empty, LockHolding](l.handle, empty{})
	return h.Holder, ok
}

// Watch returns the changes after a version; see [MapReader.Watch]. Each grant and each renewal is a Put. A Deleted or
// Expired change means that the lock is free.
func (l Lock) Watch(ctx context.Context, from Version) iter.Seq[Change[struct{}, LockHolding]] {
	return watch[empty, LockHolding](ctx, l.handle, from)
}

// RaiseToken makes later leases receive fencing tokens higher than seen. It applies to this node immediately, and to
// other nodes once this node has acquired the lock. Call it when the protected resource rejects the token of a new
// lease because it has already accepted a higher token. That can happen if all members of an in-memory lock have
// stopped and their clocks were set back, or if the resource previously received tokens from another source.
func (l *Lock) RaiseToken(seen uint64) { l.lock.RaiseToken(seen) }

// Acquire waits until the lock is free and acquires it. Callers on all nodes are served in FIFO order. Callers that
// crash while waiting usually delay the remaining callers by about a second in total. Acquire keeps waiting while the
// lock is offline, for example during a loss of quorum. Afterwards, earlier callers have 15 s to reconnect.
//
// If ctx is done first, the error wraps [ErrNotApplied] or [ErrOutcomeUnknown]. In the second case, the lock may just
// have been granted to the caller. It is then released in the background or, if the group is unreachable, becomes free
// after the [LeaseTime].
//
// Under sustained overload, a call that is unlikely to meet its deadline does not join the wait queue, and fails when ctx is done.
func (l *Lock) Acquire(ctx context.Context) (*Lease, error) {
	return l.acquire(ctx, "", true)
}

// TryAcquire acquires the lock if it is free and no other caller is waiting for it. Otherwise it returns false. It
// waits only for the group's response and for the end of a grace period (see [Lock]). It reports the same errors as
// [Lock.Acquire], and also fails if the lock stays offline.
func (l *Lock) TryAcquire(ctx context.Context) (*Lease, bool, error) {
	e, err := l.acquire(ctx, "", false)
	return e, e != nil, err
}

// Close releases the lock if this handle holds it, and closes the handle. Waiting callers fail with [ErrClosed]. If the
// group is unreachable for two seconds, or four round trips if that is longer, the lock becomes free after the
// [LeaseTime]. Closing the network has the same effect, but leaves the lock to expire if a handler is still running; see
// [mosaik.Network.Close]. Close itself does not wait for handlers, so close the network first if they use the lock.
func (l Lock) Close() error { return l.lock.CloseLock() }

// LockHolding describes a held lock in the changes that [Lock.Watch] reports. Its field Holder is a string with the name of the node, and
// its field Token is an array of eight bytes with the fencing token in big-endian order.
type LockHolding = holding

// holding is the row of a held lock. Its field names are part of the schema. It keeps its own name, because the signatures of released
// methods have this type.
type holding struct {
	Token  [8]byte // big-endian; written by the replica
	Holder string  // name of the node
}

// newHolding is the locks.RowFunc of all locks.
func newHolding(token [8]byte, holder string) any { return &LockHolding{token, holder} }

// lockHandle provides what [Lock] and [KeyedLock] have in common.
type lockHandle struct {
	*handle
	lock locks.Handle
}

// acquire acquires an encoded key. If wait is false and the key is not available, it returns nil.
func (h lockHandle) acquire(ctx context.Context, key replica.Text, wait bool) (*Lease, error) {
	held, err := h.lock.Acquire(ctx, key, wait)
	if held == nil {
		return nil, err
	}
	return &Lease{held}, err
}

func openLock(net *mosaik.Network, k engine.Kind, name string, pair coding.Pair, opts []Option) (lockHandle, error) {
	m, o, err := openReplica(net, k, name, false, pair, nil, opts)
	if err != nil {
		return lockHandle{}, err
	}
	return lockHandle{tracedHandle(m), traced.Lock(m.Base(), locks.New(m.Base(), o.Lease, newHolding))}, nil
}

// Lease is the right to hold a [Lock], or a key of a [KeyedLock], until the lease is released or expires. Its methods are safe for concurrent use.
//
// The lease from [Map.PutEphemeral] works in the same way, with the entry in place of the lock.
type Lease struct{ held locks.Lease }

// ErrLost reports that the lease of a lock, an ephemeral entry or a job is no longer held, for example because it has expired.
var ErrLost = fault.ErrLost

// Token returns the fencing token of the lease. It is higher than the token of every earlier lease of the lock, on any
// node, as long as some member remembers those tokens; see [Lock.RaiseToken].
func (ls *Lease) Token() uint64 { return ls.held.Token() }

// Done returns a channel that is closed when the lease is released or detached, or could not be renewed in time. While the process
// is running, the channel is closed before another caller can acquire the lock. Done also checks the clock, so the
// first call after the process was suspended past the deadline returns a closed channel.
func (ls *Lease) Done() <-chan struct{} { return ls.held.Done() }

// Release releases the lock. If ctx is done first, or was already done, the release continues in the background and the
// error wraps [ErrOutcomeUnknown]; closing the lock or the network waits for that release. The error wraps [ErrLost] if
// the lease had already expired or been released or detached. If the group is unreachable, the lock becomes free after the
// [LeaseTime].
func (ls *Lease) Release(ctx context.Context) error { return ls.held.Release(ctx) }

// LeaseToken identifies a detached lease of a job, a lock, an entry or a cursor; see [Job.Detach] and [Lease.Detach]. Any writer or
// client of the collection can use it. It is opaque and URL-safe.
//
// A token prevents mistakes, such as settling a job that another worker has since claimed. It is not access control,
// because some tokens can be computed: a token for any claimed job from the job's key or offset and a counter, and the token
// of a lock or a cursor from the idempotency key with which it was acquired. Protect the collection with a secret or
// tickets, and its HTTP API with scopes.
type LeaseToken string

// FencingToken returns the fencing token of the lease of a lock or an entry; see [Lease.Token]. It returns zero if t is malformed.
func (t LeaseToken) FencingToken() uint64 {
	credential, err := engine.ParseLeaseToken(string(t))
	if err != nil {
		return 0
	}
	return credential.Number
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
	token, err := ls.held.Detach(ctx, lease)
	return LeaseToken(token), err
}

// ExtendLease makes a detached lease expire after the given duration from now, which must be at least 100 ms; see
// [Lease.Detach]. If the token is malformed or its lease has expired or was released, the error wraps [ErrLost].
func (l *Lock) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	return l.lock.ExtendDetached(ctx, string(token), lease)
}

// ReleaseLease releases a detached lease. It reports the same errors as [Lock.ExtendLease].
func (l *Lock) ReleaseLease(ctx context.Context, token LeaseToken) error {
	return l.lock.ApplyToDetached(ctx, string(token), replica.Delete, 0)
}
