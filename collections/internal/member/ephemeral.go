package member

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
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

// checkLeaseFormat rejects a command on the lease of an entry if it would raise the format although its token is invalid.
func checkLeaseFormat(ctx context.Context, c *member, cmd *replica.Command) error {
	if !cmd.StartsWith(replica.RenewEntries, replica.ExtendEntry, replica.UpdateEntry) || c.instance.HasFormat(cmd.NeededFormat()) {
		return nil
	}
	if err := c.Strong(ctx); err != nil {
		return err
	}
	mayBeValid := c.instance.HasFormat(replica.Format7)
	if op := cmd.Do[0]; op.Act == replica.UpdateEntry {
		c.inspect(func(m *stateMachine) { mayBeValid = m.data.Format() >= replica.Format8 || m.data.OwnsEntry(&op) })
	}
	if mayBeValid {
		return nil
	}
	return fault.NotApplied(fault.ErrLost)
}
