package eventlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// extensions collects the calls of Cursor.ExtendLease that can wait for a shared command. Unlike cursorRenewals, it renews a
// lease only on request, because the node does not know whether the bearer of a token is alive. It is safe for concurrent use,
// and the zero value is empty.
type extensions struct {
	mu      sync.Mutex
	pending []*extension // at most replica.MaxConsumers
}

// extension is one waiting call.
type extension struct {
	replica.Renewal
	done      chan struct{} // closed when the shared command has finished
	confirmed bool
}

// ExtendLease implements Cursor.
func (c *cursor) ExtendLease(ctx context.Context, token string, lease, wait time.Duration) error {
	ref, err := c.bearer(token)
	if err != nil {
		return err
	}
	x := &extension{Reader: ref, Lease: min(lease, engine.MaxLease), done: make(chan struct{})}
	separately := replica.CommitCursorOp(ref, 0, x.Lease)
	queued := wait > 0 && c.invalid == nil && c.log.extensions.add(x)
	if !queued {
		return c.send(ctx, separately)
	}
	backoff.SleepOrWake(ctx, wait, x.done)
	c.log.extendAll(ctx, c.log.extensions.takeIfPending(x))
	select {
	case <-x.done:
		if x.confirmed {
			return nil
		}
	case <-ctx.Done():
	}
	err = c.send(ctx, separately) // reports the reason, and works with members of all releases
	if errors.Is(err, groups.ErrNotApplied) && !errors.Is(err, fault.ErrLost) {
		return fmt.Errorf("collections: %w: the shared renewal is unconfirmed, and its repetition has failed: %w",
			groups.ErrOutcomeUnknown, sentinel.Nested(err, groups.ErrOutcomeUnknown))
	}
	return err
}

// add includes an extension in the next command. It returns false if that command is full.
func (e *extensions) add(x *extension) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.pending) == replica.MaxConsumers {
		return false
	}
	e.pending = append(e.pending, x)
	return true
}

// takeIfPending removes and returns all pending extensions, unless another call has already taken x.
func (e *extensions) takeIfPending(x *extension) (batch []*extension) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if slices.Contains(e.pending, x) {
		batch, e.pending = e.pending, nil
	}
	return batch
}

// extendAll sends a batch, which may be empty, as one command.
func (l *Log) extendAll(ctx context.Context, batch []*extension) {
	if len(batch) == 0 {
		return
	}
	renewals := make([]replica.Renewal, len(batch))
	for i, x := range batch {
		renewals[i] = x.Renewal
	}
	res, _, err := l.coll.Apply(ctx, replica.RenewCursorsCommand(renewals))
	for i, x := range batch {
		x.confirmed = err == nil && res.Renewed(i)
		close(x.done)
	}
}
