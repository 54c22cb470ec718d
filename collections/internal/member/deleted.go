package member

import (
	"context"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// The group of a deleted run-time collection keeps running while a member is down or a program has a replica. Its data is discarded
// when it is removed or created again, so a member must not acknowledge writes to it.

// checkDeleted returns an error if a proposal writes data to a deleted collection. The error does not tell the proposal's outcome.
func (c *member) checkDeleted(ctx context.Context, p *proposal) error {
	if !c.instance.deleted.Load() {
		return nil
	}
	writes := func(cmd replica.Command) bool { return cmd.WritesData(c.Kind.IsLock()) }
	if !writes(p.command) && !slices.ContainsFunc(p.batch, writes) {
		return nil
	}
	// The local replica may lack a later creation. The read also updates the flag if the state machine has been replaced.
	var deleted bool
	err := c.runQuery(ctx, queryFunc(func(m *stateMachine) {
		deleted = m.data.Deleted()
		c.instance.deleted.Store(deleted)
	}), groups.Strong)
	if err != nil || !deleted {
		return err
	}
	return fmt.Errorf("the %s %q has been deleted; create it again with %s", c.Kind.Name, c.Name,
		diagnose.Command("collection create %s %s %s", c.Local.Node.NetworkName, c.Kind.Name, c.Name))
}

// confirmNotDeleted is called after a proposal has been applied. A replica that was behind may have learned of a deletion only then.
func (c *member) confirmNotDeleted(ctx context.Context, p *proposal) error {
	if err := c.checkDeleted(ctx, p); err != nil {
		return fmt.Errorf("collections: %w: %v", groups.ErrOutcomeUnknown, err)
	}
	return nil
}
