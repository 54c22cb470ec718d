package collections

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// replicaView implements the reads that a [member] and a [txn] share. It sees the state machine that its backend inspects.
type replicaView struct {
	*collection
	group *groups.Group[replica.Command, query, *result]
	// pendingQuota holds the value of the Quota option until it is stored in the collection, and nil afterwards.
	pendingQuota *atomic.Pointer[int64]
}

// runQuery runs a query on the local state machine.
func (c *replicaView) runQuery(ctx context.Context, q query, consistency groups.Consistency) error {
	_, err := c.group.Query(ctx, q, consistency)
	return err
}

func (c *replicaView) length() (n int) {
	if c.kind == kindLog {
		return c.logLength()
	}
	c.backend.inspect(func(m *stateMachine) {
		n = m.data.Len()
		if c.kind.rows != replica.KindQueue && m.data.NextDue() != 0 {
			n -= m.data.Table().Overdue(c.now())
		}
	})
	return n
}

// The following methods implement backend.

func (*replicaView) prepareWrite(context.Context) error { return nil }

func (c *replicaView) applyMany(ctx context.Context, cmds ...replica.Command) ([]*result, error) {
	batch, err := c.group.ExecuteMany(ctx, cmds...)
	return batch.Values, err
}

func (c *replicaView) supports(cmd replica.Command) bool { return c.group.Supports(cmd) }

func (c *replicaView) schema() (s replica.Schema) {
	c.backend.inspect(func(m *stateMachine) { s = *m.data.Schema() })
	return s
}

func (c *replicaView) version() Version { return c.group.Committed() }

func (c *replicaView) strong(ctx context.Context) error {
	return c.runQuery(ctx, queryFunc(func(*stateMachine) {}), groups.Strong)
}

func (c *replicaView) now() int64 { return c.group.Time().UnixNano() }

func (c *replicaView) sleep(ctx context.Context, d time.Duration) bool {
	timer, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	_ = c.group.When().Failed(timer) // returns early only if the group stops
	return timer.Err() != nil && ctx.Err() == nil
}

func (c *replicaView) readRow(ctx context.Context, checks []replica.Check) (row result, free bool, err error) {
	c.backend.inspect(func(m *stateMachine) {
		row.Value, row.OK = m.data.Value(string(checks[0].Key))
		row.typ = m.data.Schema().Type(row.Value.Type)
		free = m.data.WaitStatus(&replica.Command{If: checks}).First == 0
	})
	return row, free, nil
}
