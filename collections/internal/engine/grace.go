package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// graceRetryDelay is the time between the attempts of a call during the grace period. It is shorter than the time after which a
// silent waiter loses its place, so that queued callers keep their order when the period ends.
const graceRetryDelay = 100 * time.Millisecond

// AwaitGrace waits until a call may repeat an attempt that has failed with fault.ErrGracePeriod. If the call must end instead, it
// returns the call's error, which has the code status.CodeLockGracePeriod.
//
// The caller waits here and not in the member, so that a client knows the outcome and the cause when its context is done.
func (c *Collection) AwaitGrace(ctx context.Context, rejection error) error {
	delay := graceRetryDelay
	// An attempt that is in flight at the deadline would have an unknown outcome.
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < delay+Timeout(c.Backend, graceRetryDelay) {
		delay = time.Until(deadline) + time.Second // ctx ends the sleep
	}
	if c.Backend.Sleep(ctx, delay) {
		return nil
	}
	cause := cmp.Or(context.Cause(ctx), groups.ErrClosed)
	if errors.Is(rejection, groups.ErrOutcomeUnknown) { // an earlier attempt had no response
		return fmt.Errorf("%w: %w", rejection, cause)
	}
	cause = fmt.Errorf("%w: %w", reason.NewError(status.CodeLockGracePeriod, rejection.Error()), cause)
	return fmt.Errorf("collections: %s %q: %w: %w", c.Kind.Name, c.Name, groups.ErrNotApplied, sentinel.Nested(cause, groups.ErrNotApplied))
}
