package collections

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/sentinel"
)

// Lease is the right to hold a [Lock], or a key of a [KeyedLock], until the lease is released or expires. Its methods are safe for concurrent use.
type Lease struct {
	lock lockCore
	// key is the encoded key. It is empty for a Lock.
	key   replica.Text
	token uint64
	stop  context.CancelFunc
	done  chan struct{}
	// stopped is closed when keepAlive has returned.
	stopped chan struct{}

	// mu guards the following fields.
	mu sync.Mutex
	// deadline is the reading of the lock's clock until which the lock is guaranteed to be held.
	deadline time.Duration
	// doneClosed reports whether done is closed.
	doneClosed bool
	// release is the result of the command that releases the lock. It is nil until the release starts.
	release *future
	// reported is set once Release has returned the result of that command.
	reported bool
	// detached is set once Detach has stopped the renewals.
	detached bool
}

// ErrLost reports that the lease of a lock or a job is no longer held, for example because it has expired.
var ErrLost = errors.New("collections: the lease was lost")

func lockOf(ls *Lease) *lock { return ls.lock.(*lock) }

// startLease starts renewing a lease that was granted for ttl. sentAt is the clock reading before the request was sent.
func (l *lock) startLease(key replica.Text, token uint64, sentAt, ttl time.Duration) (*Lease, error) {
	ctx, stop := context.WithCancel(l.lifetime)
	lease := &Lease{
		lock: l, key: key, token: token, stop: stop, done: make(chan struct{}), stopped: make(chan struct{}),
		deadline: leasing.Deadline(sentAt, ttl),
	}
	l.leaseMu.Lock()
	closed := l.acquireCtx.Err() != nil || !l.background(func() { lease.keepAlive(ctx) })
	if !closed {
		l.leases[lease] = struct{}{}
		l.instance.metrics.held.Add(1)
	}
	l.leaseMu.Unlock()
	if closed { // shutdown releases the lock
		stop()
		return nil, notApplied(ErrClosed)
	}
	return lease, nil
}

// remaining returns how much longer the lock is guaranteed to be held. If the deadline has passed, it closes done.
func (ls *Lease) remaining() time.Duration {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	now, _ := lockOf(ls).clock.Read()
	if now >= ls.deadline {
		ls.closeDoneLocked()
	}
	if ls.doneClosed {
		return 0
	}
	return ls.deadline - now
}

func (ls *Lease) closeDoneLocked() {
	if !ls.doneClosed {
		ls.doneClosed = true
		close(ls.done)
	}
}

// Token returns the fencing token of the lease. It is higher than the token of every earlier lease of the lock, on any
// node, as long as some member remembers those tokens; see [Lock.RaiseToken].
func (ls *Lease) Token() uint64 { return ls.token }

// Done returns a channel that is closed when the lease is released or detached, or could not be renewed in time. While the process
// is running, the channel is closed before another caller can acquire the lock. Done also checks the clock, so the
// first call after the process was suspended past the deadline returns a closed channel.
func (ls *Lease) Done() <-chan struct{} {
	ls.remaining()
	return ls.done
}

// keepAlive renews the lease until it is lost or released.
func (ls *Lease) keepAlive(ctx context.Context) {
	defer close(ls.stopped)
	defer ls.finish()
	l := lockOf(ls)
	leasing.Keep(ctx, leasing.LockSchedule(l.ttl), leasing.Holder{
		Remaining: func() (time.Duration, <-chan struct{}) { return ls.remaining(), nil },
		Sleep:     func(ctx context.Context, d time.Duration, _ <-chan struct{}) bool { return l.backend.sleep(ctx, d) },
		Renew:     ls.renew,
	})
}

// finish closes done. It also unregisters a lost lease, which needs no release.
func (ls *Lease) finish() {
	ls.mu.Lock()
	ls.closeDoneLocked()
	lost := ls.release == nil
	ls.mu.Unlock()
	if lost {
		lockOf(ls).removeLease(ls)
	}
}

func (l *lock) removeLease(lease *Lease) {
	l.leaseMu.Lock()
	defer l.leaseMu.Unlock()
	if _, held := l.leases[lease]; held {
		delete(l.leases, lease)
		l.instance.metrics.held.Add(-1)
	}
}

// renew renews the lease unless it has expired.
func (ls *Lease) renew(ctx context.Context) leasing.Result {
	left := ls.remaining()
	if left == 0 {
		return leasing.Ended
	}
	ctx, cancel := context.WithTimeout(ctx, left)
	defer cancel()
	l := lockOf(ls)
	sentAt, _ := l.clock.Read()
	switch err := l.renewToken(ctx, ls.key, ls.token, l.ttl); {
	case sentinel.IsExactly(err, ErrClosed), errors.Is(err, ErrLost):
		return leasing.Ended
	case err != nil:
		return leasing.Failed
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.deadline = leasing.Deadline(sentAt, l.ttl)
	return leasing.Renewed
}

// Release releases the lock. If ctx is done first, or was already done, the release continues in the background and the
// error wraps [ErrOutcomeUnknown]; closing the lock or the network waits for that release. The error wraps [ErrLost] if
// the lease had already expired or been released or detached. If the group is unreachable, the lock becomes free after the
// [LeaseTime].
func (ls *Lease) Release(ctx context.Context) error {
	release := ls.startRelease()
	select {
	case <-release.done:
	default:
		select {
		case <-release.done:
		case <-ctx.Done():
			cause := sentinel.Nested(context.Cause(ctx), ErrOutcomeUnknown)
			return fmt.Errorf("collections: lock %q: %w: %w", lockOf(ls).name, ErrOutcomeUnknown, cause)
		}
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if release.err == nil && ls.reported {
		return fmt.Errorf("collections: lock %q: %w", lockOf(ls).name, ErrLost)
	}
	ls.reported = true
	return release.err
}

// startRelease stops the renewals and releases the lock in the background. A later call sends another command only if
// the previous release failed.
func (ls *Lease) startRelease() *future {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if f := ls.release; f != nil {
		select {
		case <-f.done:
			if f.err == nil || errors.Is(f.err, ErrLost) {
				return f
			}
		default:
			return f
		}
	}
	f := &future{done: make(chan struct{})}
	ls.release = f
	ls.stop()
	l := lockOf(ls)
	if !l.background(func() {
		defer close(f.done)
		defer l.removeLease(ls)
		<-ls.done // wait for keepAlive, so that no renewal follows the release
		ctx, cancel := context.WithTimeout(l.lifetime, max(l.ttl, settleTimeout))
		defer cancel()
		f.err = l.releaseToken(ctx, ls.key, ls.token)
	}) {
		f.err = notApplied(ErrClosed)
		close(f.done)
	}
	return f
}
