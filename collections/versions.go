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
// that needs a managed queue, deduplication or a higher replica.Format is therefore sent only if all members support it,
// and the collection then rejects the releases that do not.

const (
	// versionTimeout limits how long checkMemberVersions waits for one member.
	versionTimeout = 2 * time.Second
	// formatRetryDelay is the time between two attempts to raise the format for commands that also work without it.
	formatRetryDelay = 10 * time.Second
)

var errMemberUnreachable = errors.New("cannot be reached, so its release is unknown")

// versionedFeatures describes what each required protocol version stands for. Both the rejected peer and this node show the
// rejection.
var versionedFeatures = map[uint8]struct{ name, rejection string }{
	transport.VersionManagedQueues: {"a managed queue", "the queue is managed, which v0.3 and earlier releases do not support"},
	transport.VersionDeduplication: {"deduplication", "the collection deduplicates writes, which earlier releases do not support"},
	transport.VersionFormat5:       {"format 5", "the collection has format 5, which v0.4 and earlier releases do not support"},
}

// requiredVersion returns the protocol version that a member needs, or zero if any version will do.
func requiredVersion(managed, deduplicates bool, format replica.Format) uint8 {
	switch {
	case format >= replica.Format5:
		return transport.VersionFormat5
	case deduplicates:
		return transport.VersionDeduplication
	case managed:
		return transport.VersionManagedQueues
	default:
		return 0
	}
}

// requiredVersion returns the protocol version that the local replica requires of members.
func (i *instance) requiredVersion() uint8 {
	return requiredVersion(i.managed.Load(), i.deduplicates.Load(), replica.Format(i.format.Load()))
}

// PeerVersionCheck implements transport.VersionChecker.
func (m *stateMachine) PeerVersionCheck() transport.VersionCheck {
	i := m.instance
	return func(peer transport.Versions) error {
		if peer.Max < transport.SupportedVersions.Max {
			i.earlierVersions.Or(1 << peer.Max)
		}
		if required := i.requiredVersion(); peer.Max < required {
			return errors.New(versionedFeatures[required].rejection + ": upgrade the node with the earlier release")
		}
		return nil
	}
}

// SnapshotDue implements transport.VersionChecker.
func (m *stateMachine) SnapshotDue() func() bool {
	i := m.instance
	return func() bool { return uint32(i.requiredVersion()) > i.snapshotVersion.Load() }
}

// noteSnapshot records that the current state is in a snapshot.
func (m *stateMachine) noteSnapshot() {
	m.instance.snapshotVersion.Store(uint32(requiredVersion(m.data.Managed(), m.data.Deduplicates(), m.data.Format())))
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
	if cmd.Format == 0 && prefersFormat5(c, cmd) {
		supported, err := supportsFormat5(ctx, c)
		if err != nil {
			return err
		}
		if supported {
			cmd.Format = replica.Format5
			return nil
		}
	}
	return requireVersion(ctx, c, requiredVersion(cmd.V4, cmd.Once != nil, cmd.Format))
}

// prefersFormat5 reports whether a command should have replica.Format5 if the members support it. Other commands leave the
// collection readable for v0.4.
func prefersFormat5(c *member, cmd *replica.Command) (prefers bool) {
	switch {
	case cmd.PreferredFormat() != 0:
		return true
	case c.instance.format.Load() != 0:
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
func supportsFormat5(ctx context.Context, c *member) (bool, error) {
	if c.instance.format.Load() != 0 {
		return true, nil
	}
	failedAt := &c.instance.formatFailedAt
	if last := failedAt.Load(); last != nil {
		first := time.Since(*last) >= formatRetryDelay && failedAt.CompareAndSwap(last, new(time.Now()))
		if !first {
			return false, nil
		}
	}
	err := requireVersion(ctx, c, transport.VersionFormat5)
	if errors.Is(err, groups.ErrUnsupportedByMember) {
		failedAt.Store(new(time.Now()))
		return false, nil
	}
	failedAt.Store(nil)
	return err == nil, err
}

// requireVersion checks that the collection may require a protocol version of its members.
func requireVersion(ctx context.Context, c *member, required uint8) error {
	if c.instance.requiredVersion() >= required {
		return nil
	}
	if err := c.strong(ctx); err != nil || c.instance.requiredVersion() >= required { // the member list must be current
		return err
	}
	err := c.checkMemberVersions(ctx, required)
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
			c.kind.name, c.name, groups.ErrUnsupportedByMember, err, versionedFeatures[required].name)
	}
}

var errEarlierMember = fmt.Errorf("collections: %w: the client's member runs an earlier release; upgrade it first", groups.ErrUnsupportedByMember)

// adaptToMember prepares a client's exchange for a member with a protocol version. The member decides whether a command keeps its
// format.
func adaptToMember(x exchange, version uint8) error {
	supported := version >= transport.VersionFormat5
	adapt := func(cmd *replica.Command) error {
		cmd.Format = cmd.NeededFormat()
		switch {
		case supported:
			cmd.Format = cmd.PreferredFormat()
		case cmd.Format != 0:
			return errEarlierMember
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
	case *sourcesExchange, *logItemMark:
		if !supported {
			return errEarlierMember
		}
	}
	return nil
}
