package member

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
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
