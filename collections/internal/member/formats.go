package member

import (
	"context"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/groupformat"
)

// A collection has replica.LatestFormat before this node's first command changes it; see docs/decisions/0057-one-format.md.
//
// The exception is a log that v0.2 has created. It keeps the command type of that release, which cannot express a format, until
// all of its members have returned. It accepts only the commands of that type meanwhile.

// formats implements groupformat.Formats.
type formats struct{}

// Formats implements groupformat.Machine.
func (*stateMachine) Formats() groupformat.Formats { return formats{} }

// Format implements groupformat.Machine.
func (m *stateMachine) Format() uint8 { return uint8(m.data.Format()) }

func (formats) Latest() uint8 { return uint8(replica.Format10) }

func (formats) OfCommand(command []byte, floor uint8) uint8 {
	return uint8(replica.CommandFormat(command, replica.Format(floor)))
}

// hasFormat reports whether the local replica has at least the format f.
func (i *instance) hasFormat(f replica.Format) bool { return i.format.Load() >= uint32(f) }

// supportsV3 reports whether the group has left the command type of v0.2.
func (c *replicaView) supportsV3() bool { return c.group.Supports(replica.Command{V3: true}) }

// convertFor converts the collection before a proposal, unless the proposal is a declaration, which then carries the format
// itself. It fails if the proposal needs a conversion that is not possible yet.
//
// No other proposal may carry that format, because a merge can drop it.
func (c *member) convertFor(ctx context.Context, p *proposal) error {
	if c.instance.hasFormat(replica.LatestFormat) {
		return c.exemptInternalSources(ctx, p)
	}
	only := &p.command
	if len(p.batch) == 1 {
		p.batch = slices.Clone(p.batch)
		only = &p.batch[0]
	}
	if only.StartsWith(replica.Declare) && c.supportsV3() {
		only.Format = replica.LatestFormat
		return nil
	}
	needed := p.command.NeedsConversion() || slices.ContainsFunc(p.batch, func(cmd replica.Command) bool { return cmd.NeedsConversion() })
	return c.convert(ctx, needed)
}

// format10Version is the first protocol version whose nodes know replica.Format10.
const format10Version = 20

// format10Sources is the number of sources from which a collection needs replica.Format10. It leaves room for the internal sources and for
// the writes in flight.
const format10Sources = replica.MaxSources - 1536

// exemptInternalSources raises a collection to replica.Format10 before a write, if it is near the limit of sources. The format rules out a
// rollback, so other collections do not get it.
//
// A member of v0.15 would skip the command, and then reject sources that the others accept. The collection therefore keeps its format while
// a member may run that release, and excludes that release before the command.
func (c *member) exemptInternalSources(ctx context.Context, p *proposal) error {
	i := c.instance
	mayAddSource := p.kind != control && p.kind != receivedPush
	needsFormat := mayAddSource && i.sources.Get() >= format10Sources && !i.hasFormat(replica.Format10)
	if !needsFormat || !bridge.Groups.MembersSupport(c.group, format10Version) {
		return nil
	}
	if err := bridge.Groups.AllowFormat10(ctx, c.group); err != nil {
		return fault.AsNotApplied(err)
	}
	return c.raiseFormat(ctx, replica.Format10)
}

// unconvertedError rejects a command that needs a conversion while the group has the command type of v0.2.
func (c *replicaView) unconvertedError() error {
	return fmt.Errorf("collections: %s %q: %w: v0.2 has stored it, and not all members have returned since; start or remove the others",
		c.Kind.Name, c.Name, groups.ErrUnsupportedByMember)
}
