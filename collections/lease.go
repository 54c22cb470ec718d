package collections

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Lease is the right of a node to hold a [Lock] until the lease ends.
type Lease struct {
	lock  *Lock
	token uint64
	stop  context.CancelFunc
	done  chan struct{}

	mu    sync.Mutex
	until time.Duration // reading of the lock's clock until which the lock is certainly held
	over  bool          // done is closed
	freed *settled      // the command that frees the lock, if it was sent
	told  bool          // Release has returned its result
}

// ErrLost reports that a lease had ended before it was released.
var ErrLost = errors.New("collections: the lease was lost")

// A caller whose node is cut off may be granted the lock and never get the answer. So that the others do not wait for a
// whole [LeaseTime] then, a grant is for a part of it, and the holder soon renews it for the whole. A lease that is released
// before costs no further command.
const (
	firstLeast = time.Second            // a grant is for a quarter of the lease time, or for this if that is longer
	firstRenew = 100 * time.Millisecond // from the grant to the first renewal, at most
)

// firstPart returns how long a grant is for. It is never more than the lease time.
func firstPart(ttl time.Duration) time.Duration { return max(ttl/4, min(ttl, firstLeast)) }

// hold starts the lease that was granted with a token for ttl. asked is the clock reading before the request.
func (l *Lock) hold(token uint64, asked, ttl time.Duration) (*Lease, error) {
	ctx, stop := context.WithCancel(l.life)
	e := &Lease{lock: l, token: token, stop: stop, done: make(chan struct{}), until: leaseEnd(asked, ttl)}
	l.held.Lock()
	closed := l.open.Err() != nil || !l.background(func() { e.keep(ctx, min(l.ttl/3, firstRenew)) })
	if !closed {
		l.mine[e] = struct{}{}
		l.instance.numbers.held.Add(1)
	}
	l.held.Unlock()
	if closed { // depart frees the lock
		stop()
		return nil, refused(ErrClosed)
	}
	return e, nil
}

// The group counts the lease time from the grant or renewal, the holder from its earlier request. The holder
// also subtracts a safety margin, because clocks run at different speeds and the group's time is corrected in steps.
const (
	marginPart = 20 // one part in 20 of the lease time
	marginStep = 15 * time.Millisecond
)

// leaseEnd returns until when a lock is certainly held whose grant or renewal for ttl was requested at the clock reading
// asked.
func leaseEnd(asked, ttl time.Duration) time.Duration {
	return asked + ttl - ttl/marginPart - marginStep
}

// left returns how long the lock is certainly held from now. It ends the lease if that is zero.
func (e *Lease) left() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	now, _ := e.lock.clock.Read()
	if now >= e.until {
		e.endLocked()
	}
	if e.over {
		return 0
	}
	return e.until - now
}

func (e *Lease) endLocked() {
	if !e.over {
		e.over = true
		close(e.done)
	}
}

// Token returns the fencing token of the lease. It is higher than the tokens of all earlier leases of the
// lock, on any node, as long as a member remembers them; see [Lock.RaiseToken].
func (e *Lease) Token() uint64 { return e.token }

// Done returns a channel that is closed when the lease has ended: by Release, or because it was not renewed
// in time. While the process runs, the channel is closed before another holder can get the lock. Done itself
// checks the clock, so a process that was suspended gets a closed channel from its next call.
func (e *Lease) Done() <-chan struct{} {
	e.left()
	return e.done
}

// keep renews the lease until it is lost or released, for the first time after a pause.
func (e *Lease) keep(ctx context.Context, pause time.Duration) {
	defer e.end()
	for next := time.Now().Add(pause); ; {
		if !e.lock.pause(ctx, min(time.Until(next), e.left(), e.lock.ttl/10)) || e.left() == 0 {
			return
		}
		if time.Now().Before(next) {
			continue
		}
		if lost := e.renew(ctx); lost {
			return
		}
		next = time.Now().Add(max(e.left()/3, 10*time.Millisecond)) // soon, if the renewal has failed
	}
}

// end closes done. A lease that was lost has nothing to free.
func (e *Lease) end() {
	e.mu.Lock()
	e.endLocked()
	lost := e.freed == nil
	e.mu.Unlock()
	if lost {
		e.lock.forget(e)
	}
}

func (l *Lock) forget(e *Lease) {
	l.held.Lock()
	defer l.held.Unlock()
	if _, held := l.mine[e]; held {
		delete(l.mine, e)
		l.instance.numbers.held.Add(-1)
	}
}

// renew reports whether the lease is lost. If the group cannot be reached, it returns false: the lease may
// still be renewed in time.
func (e *Lease) renew(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, e.left())
	defer cancel()
	asked, _ := e.lock.clock.Read()
	row, err := e.lock.row(e.token)
	if err != nil {
		return false
	}
	cmd := e.lock.command(replica.Op{Act: replica.Put, Value: row, TTL: int64(e.lock.ttl)})
	cmd.If = []replica.Check{{Value: &row}}
	a, _, err := e.lock.apply(ctx, cmd)
	if err != nil {
		return errors.Is(err, ErrClosed)
	}
	if a.Problem != replica.None {
		return true
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.until = leaseEnd(asked, e.lock.ttl)
	return false
}

// Release ends the lease and frees the lock. If ctx ends first, or had ended before, the lock is freed in the background
// and the error wraps [ErrOutcomeUnknown]; closing the lock or the network waits for that. The error wraps [ErrLost] if the
// lease had ended before. If the group cannot be reached, the lock is free after the [LeaseTime].
func (e *Lease) Release(ctx context.Context) error {
	freed := e.free()
	select {
	case <-freed.done:
	default:
		select {
		case <-freed.done:
		case <-ctx.Done():
			return fmt.Errorf("collections: lock %q: %w: %w", e.lock.name, ErrOutcomeUnknown, context.Cause(ctx))
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if freed.err == nil && e.told {
		return fmt.Errorf("collections: lock %q: %w", e.lock.name, ErrLost)
	}
	e.told = true
	return freed.err
}

// free ends the lease and frees the lock in the background. Another call repeats that only if it has failed.
func (e *Lease) free() *settled {
	e.mu.Lock()
	defer e.mu.Unlock()
	if f := e.freed; f != nil {
		select {
		case <-f.done:
			if f.err == nil || errors.Is(f.err, ErrLost) {
				return f
			}
		default:
			return f
		}
	}
	f := &settled{done: make(chan struct{})}
	e.freed = f
	e.stop()
	if !e.lock.background(func() {
		defer close(f.done)
		defer e.lock.forget(e)
		<-e.done // no renewal follows
		ctx, cancel := context.WithTimeout(e.lock.life, max(e.lock.ttl, settleTime))
		defer cancel()
		f.err = e.lock.free(ctx, e.token)
	}) {
		f.err = refused(ErrClosed)
		close(f.done)
	}
	return f
}
