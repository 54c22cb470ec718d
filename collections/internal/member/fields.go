package member

import (
	"context"
	"slices"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// protectFields ensures that a command preserves the fields that its type lacks, or returns an error.
func (c *member) protectFields(ctx context.Context, cmd *replica.Command) error {
	versions := c.instance.versions.Load()
	replaces := func(op replica.Op) bool { return op.Act.ReplacesValue() }
	if versions == nil || !c.Kind.MergesValues() || !slices.ContainsFunc(cmd.Do, replaces) {
		return nil
	}
	if err := c.completeSchema(ctx); err != nil || !versions.NeedsCheck(cmd.Type) {
		return err
	}
	if c.localFieldLoss(cmd) == nil {
		return nil
	}
	if err := c.Strong(ctx); err != nil { // a stale replica can report a loss that the write does not cause
		return fault.AsNotApplied(err)
	}
	loss := c.localFieldLoss(cmd)
	if loss == nil {
		return nil
	}
	if first, err := c.Recorded(ctx, cmd.Identity, groups.Strong); err != nil || first != nil {
		return err // the replicas return the recorded result of a repetition
	}
	return fault.FieldLoss(loss)
}

// localFieldLoss returns an error if a command would lose fields in the current state of the local replica.
func (c *member) localFieldLoss(cmd *replica.Command) (loss error) {
	c.inspect(func(m *stateMachine) { loss = m.data.FieldLoss(cmd) })
	return loss
}

// completeSchema declares the types that the replicas need to merge the values of all programs.
func (c *member) completeSchema(ctx context.Context) error {
	if !c.Kind.MergesValues() || len(c.instance.versions.Load().Completion()) == 0 {
		return nil
	}
	err := c.Strong(ctx) // with a stale schema, JSON handles would return to an earlier type
	if ops := c.instance.versions.Load().Completion(); err == nil && len(ops) > 0 {
		_, err = c.ExecuteMany(ctx, replica.Command{Do: ops})
	}
	return fault.AsNotApplied(err)
}
