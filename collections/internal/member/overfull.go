package member

import (
	"context"
	"slices"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// v0.2 stored the capacity of Bounded for lists but did not enforce it, so its lists can exceed their capacity. An
// Insert with replica.Command.V3 would truncate such a list. Without V3, the list keeps its elements.

// preserveOverfull clears V3 in a command that inserts into a list that exceeds its capacity. Transactions make this
// decision in txn.compatible.
func (c *member) preserveOverfull(ctx context.Context, cmd *replica.Command) error {
	inserts := func(op replica.Op) bool { return op.Act == replica.Insert }
	if c.Kind.Rows != replica.KindList || cmd.Since != 0 || !slices.ContainsFunc(cmd.Do, inserts) {
		return nil
	}
	var bounded, overfull bool
	readLength := queryFunc(func(m *stateMachine) { bounded, overfull = m.data.Schema().Capacity > 0, m.data.Overfull() })
	c.inspect(readLength)
	switch {
	case !bounded:
	case !c.supportsV3(): // the list can still grow beyond its capacity
		cmd.V3 = false
	case !c.lengthConfirmed.Load(): // this node may not have applied the whole log yet
		if err := c.Strong(ctx); err != nil {
			return err
		}
		c.lengthConfirmed.Store(true)
		c.inspect(readLength)
	}
	cmd.V3 = cmd.V3 && !overfull
	return nil
}
