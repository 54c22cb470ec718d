package collections

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// Earlier releases skip the commands that they cannot decode, and would diverge without an error. The first command
// that needs a higher replica.Format is therefore sent only if all members support it,
// and the collection then rejects the releases that do not.

const (
	// versionTimeout limits how long checkMemberVersions waits for one member.
	versionTimeout = 2 * time.Second
	// formatRetryDelay is the time between two attempts to raise the format for commands that also work without it.
	formatRetryDelay = 10 * time.Second
)

var errMemberUnreachable = errors.New("cannot be reached, so its release is unknown")

// formats describes what each format requires of members. Both the rejected peer and this node show the rejection.
var formats = [...]struct {
	version         uint8 // of the protocol
	name, rejection string
}{
	replica.FormatManaged:      {transport.VersionManagedQueues, "a managed queue", "the queue is managed, which v0.3 and earlier releases do not support"},
	replica.FormatDeduplicated: {transport.VersionDeduplication, "deduplication", "the collection deduplicates writes, which earlier releases do not support"},
	replica.Format5:            {transport.VersionFormat5, "format 5", "the collection has format 5, which v0.4 and earlier releases do not support"},
	replica.Format6:            {transport.VersionFormat6, "format 6", "the collection has format 6, which v0.5 and earlier releases do not support"},
}

// hasFormat reports whether the collection has at least the format f.
func (i *instance) hasFormat(f replica.Format) bool { return i.format.Load() >= uint32(f) }

// setFormat records the format of the collection.
func (i *instance) setFormat(f replica.Format) {
	if i.format.Load() != uint32(f) { // a store for each command would slow down concurrent loads
		i.format.Store(uint32(f))
	}
}

// PeerVersionCheck implements transport.VersionChecker.
func (m *stateMachine) PeerVersionCheck() transport.VersionCheck {
	i := m.instance
	return func(peer transport.Versions) error {
		if peer.Max < transport.SupportedVersions.Max {
			i.earlierVersions.Or(1 << peer.Max)
		}
		if f := formats[i.format.Load()]; peer.Max < f.version {
			return errors.New(f.rejection + ": upgrade the node with the earlier release")
		}
		return nil
	}
}

// SnapshotDue implements transport.VersionChecker.
func (m *stateMachine) SnapshotDue() func() bool {
	i := m.instance
	return func() bool { return i.format.Load() > i.snapshotFormat.Load() }
}

// noteSnapshot records that the current state is in a snapshot.
func (m *stateMachine) noteSnapshot() {
	m.instance.snapshotFormat.Store(uint32(m.data.Format()))
}

// checkMemberVersions checks that every member speaks at least the given protocol version.
func (c *member) checkMemberVersions(ctx context.Context, version uint8) error {
	var unreachable error
	metEarlier := c.instance.earlierVersions.Load()&(1<<version-1) != 0
	for _, m := range c.group.Members() {
		// Clients need deduplication most when a member has just failed, so an earlier connection suffices as evidence.
		if version >= transport.VersionDeduplication && !m.LastSeen.IsZero() && !metEarlier {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, versionTimeout)
		peerVersion, err := c.instance.node.VersionOf(ctx, m.Peer)
		cancel()
		switch name := c.instance.describe(m.Peer); {
		case err != nil:
			unreachable = fmt.Errorf("member %s %w", name, errMemberUnreachable)
		case peerVersion < version:
			return fmt.Errorf("member %s runs an earlier release", name)
		}
	}
	return unreachable
}

// checkSupported sets the format of a command, and checks that all members can apply it. Otherwise the error wraps
// groups.ErrUnsupportedByMember.
func (c *member) checkSupported(ctx context.Context, cmd *replica.Command) error {
	cmd.Format = cmd.NeededFormat()
	if cmd.Format == 0 && c.prefersFormat5(cmd) {
		supported, err := c.supportsFormat5(ctx)
		if err != nil {
			return err
		}
		if supported {
			cmd.Format = replica.Format5
			return nil
		}
	}
	return c.requireFormat(ctx, cmd.ResultingFormat())
}

// prefersFormat5 reports whether a command should have replica.Format5 if the members support it. Other commands leave the
// collection readable for v0.4.
func (c *member) prefersFormat5(cmd *replica.Command) (prefers bool) {
	switch {
	case cmd.PreferredFormat() != 0:
		return true
	case c.instance.hasFormat(replica.Format5):
		return false
	case c.instance.mayDrop.Load():
		return true
	case c.kind == kindLog && cmd.SetsRetention():
		c.inspect(func(m *stateMachine) { prefers = m.data.Log().RaisesAge(cmd) })
	}
	return prefers
}

// supportsFormat5 reports whether all members support replica.Format5. After a negative result, only one call per
// formatRetryDelay asks them again.
func (c *member) supportsFormat5(ctx context.Context) (bool, error) {
	if c.instance.hasFormat(replica.Format5) {
		return true, nil
	}
	failedAt := &c.instance.formatFailedAt
	if last := failedAt.Load(); last != nil {
		first := time.Since(*last) >= formatRetryDelay && failedAt.CompareAndSwap(last, new(time.Now()))
		if !first {
			return false, nil
		}
	}
	err := c.requireFormat(ctx, replica.Format5)
	if errors.Is(err, groups.ErrUnsupportedByMember) {
		failedAt.Store(new(time.Now()))
		return false, nil
	}
	failedAt.Store(nil)
	return err == nil, err
}

// requireFormat checks that the collection has a format, or that all members support it.
func (c *member) requireFormat(ctx context.Context, f replica.Format) error {
	if c.instance.hasFormat(f) {
		return nil
	}
	if err := c.strong(ctx); err != nil || c.instance.hasFormat(f) { // the member list must be current
		return err
	}
	err := c.checkMemberVersions(ctx, formats[f].version)
	if err == nil && !c.group.Supports(replica.Command{V3: true}) {
		err = errors.New("the upgrade from v0.2 has not finished")
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return notApplied(context.Cause(ctx))
	default:
		return fmt.Errorf("collections: %s %q: %w: %w; this call needs %s, so upgrade or remove that member first",
			c.kind.name, c.name, groups.ErrUnsupportedByMember, err, formats[f].name)
	}
}

var errEarlierMember = fmt.Errorf("collections: %w: the client's member runs an earlier release; upgrade it first", groups.ErrUnsupportedByMember)

// adaptToMember prepares a client's exchange for a member with a protocol version. The member decides whether a command keeps its
// format.
func adaptToMember(x exchange, version uint8) error {
	supported := version >= transport.VersionFormat5
	adapt := func(cmd *replica.Command) error {
		cmd.Format = cmd.NeededFormat()
		if version < formats[cmd.Format].version {
			return errEarlierMember
		}
		if supported {
			cmd.Format = max(cmd.Format, cmd.PreferredFormat())
		}
		return nil
	}
	switch x := x.(type) {
	case *writeExchange:
		for i := range x.commands {
			if err := adapt(&x.commands[i]); err != nil {
				return err
			}
		}
	case *turnExchange:
		return adapt(&x.command)
	case *recordedExchange:
		return adapt(&replica.Command{Identity: &replica.Identity{Batch: x.identity.Batch}})
	case *jobStatusExchange, *completedExchange, *policyExchange, *schedulesExchange:
		if version < transport.VersionFormat6 {
			return errEarlierMember
		}
	case *sourcesExchange, *logItemMark:
		if !supported {
			return errEarlierMember
		}
	case *logTrimPoint:
		if version < transport.VersionFormat6 {
			return errEarlierMember
		}
	}
	return nil
}
