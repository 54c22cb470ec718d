package collections

import (
	"context"

	"github.com/mosaik-go/mosaik/groups"
)

// When waits for conditions of a collection on this node. Each method returns immediately if its condition holds, and
// fails if ctx is done or the handle is closed.
type When struct {
	group       *groups.When
	checkSchema func() error
	changed     func() Version
}

func (c *replicaView) when() *When {
	return &When{c.group.When(), c.checkSchema, func() (v Version) {
		c.backend.inspect(func(m *stateMachine) { v = Version(m.data.Changed()) })
		return v
	}}
}

// checkSchema returns an error if the handle's types are incompatible with the collection.
func (c *collection) checkSchema() error { return c.types.checkSchema(new(c.backend.schema())) }

// Online waits until the collection accepts writes and the local replica has caught up. It fails with [ErrTypeMismatch]
// if the handle's types are incompatible with the collection.
func (w *When) Online(ctx context.Context) error {
	if err := w.group.Online(ctx); err != nil {
		return err
	}
	return w.checkSchema()
}

// Offline waits until the collection does not accept writes from this node.
func (w *When) Offline(ctx context.Context) error { return w.group.Offline(ctx) }

// Reaches waits until reads on this node reflect a version.
func (w *When) Reaches(ctx context.Context, v Version) error {
	return w.group.Committed().Reaches(ctx, v)
}

// Updated waits for the next change and returns its version. Writes that change nothing do not count. Changes between
// two calls can be missed; use [MapReader.Watch] to receive all changes.
func (w *When) Updated(ctx context.Context) (Version, error) {
	before := w.changed()
	for {
		committed := w.group.Committed()
		if now := w.changed(); now != before {
			return now, nil
		}
		if _, err := committed.Changed(ctx); err != nil {
			return 0, err
		}
	}
}
