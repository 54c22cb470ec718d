package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// PollInterval is the maximum time between two checks for expired entries, and the interval of other background
// retries.
const PollInterval = time.Second

// OfflineRetryDelay is the delay before a command is repeated that failed because the group was unavailable.
const OfflineRetryDelay = 50 * time.Millisecond

// ShutdownTimeout limits how long closing a lock or the network waits for the group to release locks and jobs.
const ShutdownTimeout = 2 * time.Second

// SettleTimeout limits how long the node tries to settle a job. Afterwards the lease is left to expire.
const SettleTimeout = 5 * time.Second

// Future is the pending result of a background command that settles a job or releases a lock. It is safe for concurrent use.
type Future struct {
	done chan struct{} // closed when err is set
	err  error
}

// NewFuture returns a pending future.
func NewFuture() *Future { return &Future{done: make(chan struct{})} }

// Resolve sets the result. It must be called once.
func (f *Future) Resolve(err error) {
	f.err = err
	close(f.done)
}

// Result returns false while the future is pending.
func (f *Future) Result() (resolved bool, err error) {
	select {
	case <-f.done:
		return true, f.err
	default:
		return false, nil
	}
}

// Wait is Result after the future is resolved or ctx is done.
func (f *Future) Wait(ctx context.Context) (resolved bool, err error) {
	select {
	case <-f.done:
	case <-ctx.Done():
	}
	return f.Result()
}

// Acquire sends to a semaphore. If ctx is done first, its error wraps ErrNotApplied.
func Acquire(ctx context.Context, semaphore chan<- struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fault.NotApplied(context.Cause(ctx))
	}
}

// LeaseIdentity returns the Identity for the attempts to take a job or to acquire a key, or nil if ctx has no identity.
func LeaseIdentity(ctx context.Context, act replica.Action, key replica.Text) (*replica.Identity, error) {
	if IsStep(ctx) {
		return nil, fault.Rejected(errors.New("a step cannot acquire a lease, because a retry may come after its expiry"))
	}
	id, err := WriteIDOf(ctx)
	identity := id.Identity(&replica.Command{Do: []replica.Op{{Act: act, Key: key}}}, 0)
	if identity != nil {
		identity.Tentative = true
	}
	return identity, err
}

const (
	minLease = 100 * time.Millisecond
	MaxLease = 100 * 365 * 24 * time.Hour // longer leases are capped, so that the deadline cannot overflow
)

// CheckLease fails if a lease is too short.
func CheckLease(lease time.Duration) error {
	if lease < minLease {
		return fault.NotApplied(fmt.Errorf("a lease of %v is shorter than %v", lease, minLease))
	}
	return nil
}

// ParseLeaseToken returns the credential in a token. Its error wraps ErrLost.
func ParseLeaseToken(token string) (*leasing.Credential, error) {
	credential, ok := leasing.ParseToken(string(token))
	if !ok {
		return nil, fault.NotApplied(fault.ErrInvalidLeaseToken)
	}
	return credential, nil
}

// VerifyLease checks a credential with the function valid. If a stale read does not confirm it, the lease may have been
// detached on another node a moment ago, so VerifyLease repeats the check with a strong read.
func VerifyLease(valid func(stale bool) (bool, error)) error {
	for _, stale := range []bool{true, false} {
		if ok, err := valid(stale); err != nil || ok {
			return err
		}
	}
	return fault.NotApplied(fault.ErrLost)
}

// TokenIdentity returns the Identity for an operation on the lease with a token, or nil if ctx has no identity.
func (c *Collection) TokenIdentity(ctx context.Context, token string, ops ...replica.Op) (*replica.Identity, error) {
	id, err := c.WriteID(ctx)
	return id.Identity(&replica.Command{If: []replica.Check{{Key: replica.Text(token)}}, Do: ops}, 0), err
}
