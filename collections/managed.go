package collections

import (
	"context"
	"errors"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/sentinel"
)

// activate makes the queue managed. It waits while the queue is offline or a member is unreachable.
func (c *claimer) activate(ctx context.Context) error {
	if c.coll.txnOf(ctx) != nil {
		return c.coll.reject(errWorkersInTxn)
	}
	for warned := false; !c.coll.instance.hasFormat(replica.FormatManaged); {
		_, _, err := c.coll.backend.apply(ctx, c.coll.command(replica.Op{Act: replica.Activate}))
		switch {
		case err == nil:
			return nil
		case errors.Is(err, errMemberUnreachable):
			if !warned {
				c.logger.Warn("waiting for a member before the queue becomes managed", "err", err)
			}
			warned = true
		case !isTransient(err):
			return err
		}
		if !c.coll.backend.sleep(ctx, pollInterval) && ctx.Err() != nil {
			return notApplied(context.Cause(ctx))
		}
	}
	return nil
}

// isTransient reports whether a write failed only because the group was unavailable.
func isTransient(err error) bool {
	return !sentinel.IsExactly(err, ErrClosed) &&
		(errors.Is(err, groups.ErrOffline) || errors.Is(err, groups.ErrOverloaded) || errors.Is(err, ErrOutcomeUnknown))
}
