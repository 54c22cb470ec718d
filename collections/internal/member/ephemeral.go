package member

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// awaitLeaseEvent is AwaitTurn for an operation on the ephemeral entries of a map; see replica.Table.LeaseWait.
func awaitLeaseEvent(ctx context.Context, c *replicaView, op *replica.Op) error {
	events, stop := c.instance.Keys.Watch(op.LeaseEvent())
	defer stop()
	for ctx.Err() == nil {
		now, wait := c.Now(), time.Duration(0)
		c.state.inspect(func(m *stateMachine) { wait = m.data.Table().LeaseWait(op, now, engine.PollInterval) })
		if wait <= 0 {
			return nil
		}
		backoff.SleepOrWake(ctx, wait, events)
	}
	return context.Cause(ctx)
}

// checkLeaseFormat rejects a command on the lease of an entry if the map cannot have leases, so that an invalid token does not
// raise the format.
func checkLeaseFormat(ctx context.Context, c *member, cmd *replica.Command) error {
	if !cmd.StartsWith(replica.RenewEntries, replica.ExtendEntry) || c.instance.HasFormat(replica.Format7) {
		return nil
	}
	if err := c.Strong(ctx); err != nil || c.instance.HasFormat(replica.Format7) {
		return err
	}
	return fault.NotApplied(fault.ErrLost)
}
