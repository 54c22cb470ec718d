package member

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// admitAppends checks the appends of a proposal against replica.Log.MaxBytes, and prepares a new log for its first item. Concurrent
// appends can exceed the limit by their size.
func (c *member) admitAppends(ctx context.Context, p *proposal) error {
	growth := p.command.AppendedBytes()
	for i := range p.batch {
		growth += p.batch[i].AppendedBytes()
	}
	size, limit := c.instance.usage.size.Get(), c.instance.usage.quota.Get()
	fits := func() bool { return limit == 0 || size+growth <= limit }
	if growth == 0 || (size > 0 && fits()) {
		return nil
	}
	// The local replica may lack the first items, a trim or a new retention, so only a strong read justifies an action.
	var isNew bool
	read := queryFunc(func(m *stateMachine) {
		isNew = m.data.Log().IsNew()
		size, limit = m.data.Size(), m.data.Log().MaxBytes()
	})
	for _, consistency := range []groups.Consistency{groups.Weak, groups.Strong} {
		if err := c.runQuery(ctx, read, consistency); err != nil {
			return fault.AsNotApplied(err)
		}
		if !isNew && fits() {
			return nil
		}
	}
	switch {
	case isNew:
		_, err := c.propose(ctx, &proposal{kind: control, command: replica.NewCommand(0, replica.UnsetKeepBytesOp())})
		return fault.AsNotApplied(err)
	case len(p.batch) > 1: // the batch may also have commits, and repetitions of applied appends
		return fault.NotApplied(fault.ErrBatchRejected)
	default:
		return fmt.Errorf(`collections: log %q: %w: it has no size limit that removes items, and holds at most %d MiB; `+
			`trim it, or set that limit with KeepBytes or by adding --keep-bytes to %s, where 0 keeps all items`,
			c.Name, fault.ErrLogFull, limit>>20, diagnose.Command("log retention %s %s", c.Local.Node.NetworkName, c.Name))
	}
}
