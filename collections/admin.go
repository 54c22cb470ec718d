package collections

import (
	"context"
	"io"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
)

func (c *replicaView) backup(ctx context.Context, w io.Writer) (Version, error) {
	return c.group.Backup(ctx, w)
}

func (c *replicaView) recoveryPlan(ctx context.Context) (groups.Plan, error) {
	return c.group.RecoveryPlan(ctx)
}

func (c *replicaView) recover(ctx context.Context, p groups.Plan) error {
	return c.group.Recover(ctx, p)
}

func (c *replicaView) merge(ctx context.Context, history string) error {
	return c.group.Merge(ctx, history)
}

func (c *replicaView) removeMember(ctx context.Context, peer mosaik.PeerID) error {
	return c.group.RemoveMember(ctx, peer)
}

// Failed waits until the collection has failed on this node, for example because its store is not writable. Status
// reports the reason. Afterwards, reads return nothing and writes fail, so a process that depends on the collection
// should exit and be restarted.
func (w *When) Failed(ctx context.Context) error { return w.group.Failed(ctx) }
