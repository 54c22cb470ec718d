package member

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/groupformat"
)

// formats implements groupformat.Formats.
type formats struct{ base replica.Format }

// Formats implements groupformat.Machine.
func (m *stateMachine) Formats() groupformat.Formats { return formats{baseFormat(m.kind)} }

// baseFormat returns the highest format that excludes no release from a kind of collection.
func baseFormat(k engine.Kind) replica.Format {
	switch k.Rows {
	case replica.KindQueue:
		return 0
	case replica.KindLog, replica.KindKeyedLock:
		return replica.FormatDeduplicated
	default:
		return replica.FormatManaged
	}
}

func (formats) Latest() uint8 { return uint8(replica.LatestFormat) }

func (f formats) OfCommand(command []byte, floor uint8) uint8 {
	if format := replica.CommandFormat(command, max(replica.Format(floor), f.base)); format > f.base {
		return uint8(format)
	}
	return floor
}

// supportsV3 reports whether the group accepts commands with replica.Command.V3. A log that v0.2 has created keeps the command
// type of that release until all of its members have returned.
func (c *replicaView) supportsV3() bool { return c.group.Supports(replica.Command{V3: true}) }

// checkSupported sets the format of a command, and checks that the group accepts it. Otherwise the error wraps
// groups.ErrUnsupportedByMember.
func (c *member) checkSupported(ctx context.Context, cmd *replica.Command) error {
	if err := checkLeaseFormat(ctx, c, cmd); err != nil {
		return err
	}
	cmd.Format = cmd.NeededFormat()
	if cmd.Format == 0 && c.prefersFormat5(cmd) && c.supportsV3() {
		cmd.Format = replica.Format5
	}
	if c.instance.HasFormat(cmd.ResultingFormat()) || c.supportsV3() {
		return nil
	}
	if err := c.Strong(ctx); err != nil || c.supportsV3() { // the command type must be current
		return err
	}
	return fmt.Errorf("collections: %s %q: %w: v0.2 has stored it, and not all members have returned since; start or remove the others",
		c.Kind.Name, c.Name, groups.ErrUnsupportedByMember)
}

// prefersFormat5 reports whether a command has its whole effect only in replica.Format5.
func (c *member) prefersFormat5(cmd *replica.Command) bool {
	switch {
	case cmd.PreferredFormat() != 0:
		return true
	case c.instance.HasFormat(replica.Format5):
		return false
	case c.instance.MayDrop.Load():
		return true
	case c.Kind == engine.KindLog && cmd.SetsRetention():
		copied := *cmd // keeps all other commands off the heap
		var raises bool
		c.inspect(func(m *stateMachine) { raises = m.data.Log().RaisesAge(&copied) })
		return raises
	}
	return false
}
