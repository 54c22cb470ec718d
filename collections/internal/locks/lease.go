package locks

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// Lease is the lease of a key.
type Lease = leasing.Lease

// heldLease implements Lease.
type heldLease struct {
	lock *lock
	// key is the encoded key. It is empty for a Lock.
	key   replica.Text
	token uint64
	stop  context.CancelFunc
	done  chan struct{}
	// stopped is closed when keepAlive has returned.
	stopped chan struct{}
	// expiry ends the lease at the deadline. keepAlive sets it.
	expiry *time.Timer

	// mu guards the following fields, and is held to close done.
	mu sync.Mutex
	// deadline is the reading of the lock's clock until which the lock is guaranteed to be held.
	deadline time.Duration
	// release is the result of the command that releases the lock. It is nil until the release starts.
	release *engine.Future
	// reported is set once Release has returned the result of that command.
	reported bool
	// detached is set once Detach has stopped the renewals.
	detached bool
}

// startLease starts renewing a lease that was granted for ttl. sentAt is the clock reading before the request was sent.
func (l *lock) startLease(key replica.Text, token uint64, sentAt, ttl time.Duration) (Lease, error) {
	ctx, stop := context.WithCancel(l.Lifetime.Context)
	lease := &heldLease{
		lock: l, key: key, token: token, stop: stop, done: make(chan struct{}), stopped: make(chan struct{}),
		deadline: leasing.Deadline(sentAt, ttl),
	}
	l.leaseMu.Lock()
	closed := l.acquireCtx.Err() != nil || !l.Lifetime.TryGo(func() { lease.keepAlive(ctx) })
	if !closed {
		l.leases[lease] = struct{}{}
		l.Local.HeldLocks.Add(1)
	}
	l.leaseMu.Unlock()
	if closed { // shutdown releases the lock
		stop()
		return nil, fault.NotApplied(groups.ErrClosed)
	}
	return lease, nil
}

// Remaining implements Lease. If the deadline has passed, it closes done.
func (ls *heldLease) Remaining() time.Duration {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	now, _ := ls.lock.clock.Read()
	if now >= ls.deadline {
		ls.closeDoneLocked()
	}
	if chans.Ready(ls.done) {
		return 0
	}
	return ls.deadline - now
}

func (ls *heldLease) closeDoneLocked() {
	if !chans.Ready(ls.done) {
		close(ls.done)
	}
}

// Token implements Lease.
func (ls *heldLease) Token() uint64 { return ls.token }

// Done implements Lease.
func (ls *heldLease) Done() <-chan struct{} {
	ls.Remaining()
	return ls.done
}

// keepAlive renews the lease until it is lost or released.
func (ls *heldLease) keepAlive(ctx context.Context) {
	defer close(ls.stopped)
	defer ls.finish()
	l := ls.lock
	ls.expiry = time.AfterFunc(ls.Remaining(), ls.end)
	defer ls.expiry.Stop()
	leasing.Keep(ctx, leasing.LockSchedule(l.ttl), leasing.Holder{
		Remaining: func() (time.Duration, <-chan struct{}) { return ls.Remaining(), nil },
		Sleep:     func(ctx context.Context, d time.Duration, _ <-chan struct{}) bool { return l.Backend.Sleep(ctx, d) },
		Renew:     leasing.Overlapping(l.ttl, ls.renew),
	})
}

// end closes done and cancels the renewals. It does not wait for those in flight, which may be blocked.
func (ls *heldLease) end() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.closeDoneLocked()
	ls.stop()
}

// finish closes done. It also unregisters a lost lease, which needs no release.
func (ls *heldLease) finish() {
	ls.mu.Lock()
	ls.closeDoneLocked()
	lost := ls.release == nil
	ls.mu.Unlock()
	if lost {
		ls.lock.removeLease(ls)
	}
}

func (l *lock) removeLease(lease *heldLease) {
	l.leaseMu.Lock()
	defer l.leaseMu.Unlock()
	if _, held := l.leases[lease]; held {
		delete(l.leases, lease)
		l.Local.HeldLocks.Add(-1)
	}
}

// renew renews the lease unless it has expired.
func (ls *heldLease) renew(ctx context.Context) leasing.Result {
	if ls.Remaining() == 0 {
		return leasing.Ended
	}
	ctx, cancel := context.WithTimeout(ctx, ls.lock.ttl) // an earlier attempt may still extend the deadline
	defer cancel()
	ls.resetExpiry() // the timer is late if the host was suspended
	l := ls.lock
	sentAt, _ := l.clock.Read()
	switch err := l.renewToken(ctx, ls.key, ls.token, l.ttl); {
	case sentinel.IsExactly(err, groups.ErrClosed), errors.Is(err, fault.ErrLost):
		ls.end()
		return leasing.Ended
	case err != nil:
		return leasing.Failed
	}
	ls.extend(leasing.Deadline(sentAt, l.ttl))
	return leasing.Renewed
}

// extend raises the deadline to at least the given one, and restarts the timer.
func (ls *heldLease) extend(deadline time.Duration) {
	ls.mu.Lock()
	ls.deadline = max(ls.deadline, deadline)
	ls.mu.Unlock()
	ls.resetExpiry()
}

// resetExpiry sets the timer to the deadline.
func (ls *heldLease) resetExpiry() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	now, _ := ls.lock.clock.Read()
	ls.expiry.Reset(ls.deadline - now)
}

// Release implements Lease.
func (ls *heldLease) Release(ctx context.Context) error {
	resolved, err := ls.startRelease().Wait(ctx)
	if !resolved {
		cause := sentinel.Nested(context.Cause(ctx), groups.ErrOutcomeUnknown)
		return fmt.Errorf("collections: lock %q: %w: %w", ls.lock.Name, groups.ErrOutcomeUnknown, cause)
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if err == nil && ls.reported {
		return fmt.Errorf("collections: lock %q: %w", ls.lock.Name, fault.ErrLost)
	}
	ls.reported = true
	return err
}

// isReleasing reports whether the holder has started to release the lease.
func (ls *heldLease) isReleasing() bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.release != nil
}

// startRelease stops the renewals and releases the lock in the background. A later call sends another command only if
// the previous release failed.
func (ls *heldLease) startRelease() *engine.Future {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if f := ls.release; f != nil {
		if resolved, err := f.Result(); !resolved || err == nil || errors.Is(err, fault.ErrLost) {
			return f
		}
	}
	f := engine.NewFuture()
	ls.release = f
	ls.closeDoneLocked() // no further renewal starts
	l := ls.lock
	if !l.Lifetime.TryGo(func() {
		ctx, cancel := l.WithProgressTimeout(l.Lifetime.Context, max(l.ttl, engine.SettleTimeout))
		defer cancel()
		err := l.releaseToken(ctx, ls.key, ls.token)
		// A renewal in flight cannot undo the release. If it were canceled first, a client would have to fence it before the release.
		ls.stop()
		<-ls.stopped
		l.removeLease(ls)
		f.Resolve(err)
	}) {
		f.Resolve(fault.NotApplied(groups.ErrClosed))
	}
	return f
}
