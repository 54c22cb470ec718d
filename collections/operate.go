package collections

import (
	"context"
	"io"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
)

func (c *collection) backup(ctx context.Context, w io.Writer) (Version, error) {
	return c.group.Backup(ctx, w)
}

func (c *collection) recoveryPlan(ctx context.Context) (groups.Plan, error) {
	return c.group.RecoveryPlan(ctx)
}

func (c *collection) recover(ctx context.Context, p groups.Plan) error {
	return c.group.Recover(ctx, p)
}

func (c *collection) merge(ctx context.Context, history string) error {
	return c.group.Merge(ctx, history)
}

func (c *collection) removeMember(ctx context.Context, peer mosaik.PeerID) error {
	return c.group.RemoveMember(ctx, peer)
}

// Failed waits until the collection has failed on this node, for example because its store cannot be written; Status says
// why. Its reads return nothing then, and its writes fail. A process that exists for it should end and be started again.
func (w *When) Failed(ctx context.Context) error { return w.group.Failed(ctx) }
