package ephemeral

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// lease implements leasing.Lease.
type lease struct {
	handle     *entries
	keeper     *keeper
	key        any // points to the caller's key
	credential *leasing.Credential
	done       chan struct{}

	// deadline is the reading of the keeper's clock until which the lease is guaranteed, and timer ends the lease then. keeper.mu
	// guards both.
	deadline time.Duration
	timer    *time.Timer

	mu sync.Mutex // guards the following fields
	// release is the latest attempt to release the lease, or nil.
	release *engine.Future
	// mustRelease is set from when Release or Detach stops the renewals until one of them reports a final result.
	mustRelease bool
}

func (l *lease) Token() uint64 { return l.credential.Number }

func (l *lease) Done() <-chan struct{} {
	l.Remaining()
	return l.done
}

func (l *lease) Remaining() time.Duration {
	l.keeper.mu.Lock()
	defer l.keeper.mu.Unlock()
	return l.remainingLocked()
}

// remainingLocked returns how much longer the lease is guaranteed. If the deadline has passed, it ends the lease.
func (l *lease) remainingLocked() time.Duration {
	now, _ := l.keeper.clock.Read()
	switch {
	case chans.Ready(l.done):
		return 0
	case now >= l.deadline:
		l.keeper.expireLocked(l)
		return 0
	default:
		return l.deadline - now
	}
}

// end closes done and stops the renewals. It reports whether the lease was valid until then.
func (l *lease) end() bool {
	l.keeper.mu.Lock()
	defer l.keeper.mu.Unlock()
	defer l.endLocked()
	return l.remainingLocked() > 0
}

func (l *lease) endLocked() {
	if !chans.Ready(l.done) {
		close(l.done)
		l.timer.Stop()
		delete(l.keeper.leases, l)
		l.keeper.service.owned.remove(l)
		l.keeper.unreserve()
	}
}

func (l *lease) Release(ctx context.Context) error {
	call := l.handle.begin(func() {}) // a Close that follows Done must wait, even if the release has not started yet
	defer l.handle.finish(call, nil)
	l.mu.Lock()
	l.mustRelease = l.end() || l.mustRelease
	if !l.mustRelease {
		l.mu.Unlock()
		return errLost
	}
	if l.release == nil {
		l.release = l.handle.startRelease(l.credential)
	}
	release := l.release
	l.mu.Unlock()

	resolved, err := release.Wait(ctx)
	if !resolved {
		cause := sentinel.Nested(context.Cause(ctx), groups.ErrOutcomeUnknown)
		return fmt.Errorf("collections: map %q: %w: %w", l.handle.coll.Name, groups.ErrOutcomeUnknown, cause)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.release, l.mustRelease = nil, err != nil && !errors.Is(err, fault.ErrLost)
	return err
}

func (l *lease) Detach(ctx context.Context, d time.Duration) (string, error) {
	if err := engine.CheckLease(d); err != nil {
		return "", err
	}
	valid := l.end()
	if !valid {
		return "", errLost
	}
	if err := l.handle.extend(ctx, l.credential, d, nil); err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.mustRelease = true
		return "", err
	}
	return l.credential.Token(), nil
}
