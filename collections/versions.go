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
// that needs a managed queue or deduplication is therefore sent only if all members support it, and the collection then
// rejects the releases that do not.

// versionTimeout limits how long checkMemberVersions waits for one member.
const versionTimeout = 2 * time.Second

var errMemberUnreachable = errors.New("cannot be reached, so its release is unknown")

// These errors are shown by both the rejected peer and this node.
var (
	errManagedQueue = errors.New("the queue is managed, which v0.3 and earlier releases do not support: upgrade the node with the earlier release")
	errDeduplicates = errors.New("the collection deduplicates writes, which earlier releases do not support: upgrade the node with the earlier release")
)

// requiredVersion returns the protocol version that a member needs, or zero if any version will do.
func requiredVersion(managed, deduplicates bool) uint8 {
	switch {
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
	return requiredVersion(i.managed.Load(), i.deduplicates.Load())
}

// PeerVersionCheck implements transport.VersionChecker.
func (m *stateMachine) PeerVersionCheck() transport.VersionCheck {
	i := m.instance
	return func(peer transport.Versions) error {
		if peer.Max < transport.VersionDeduplication {
			i.metEarlierRelease.Store(true)
		}
		switch required := i.requiredVersion(); {
		case peer.Max >= required:
			return nil
		case required == transport.VersionManagedQueues:
			return errManagedQueue
		default:
			return errDeduplicates
		}
	}
}

// SnapshotDue implements transport.VersionChecker.
func (m *stateMachine) SnapshotDue() func() bool {
	i := m.instance
	return func() bool { return uint32(i.requiredVersion()) > i.snapshotVersion.Load() }
}

// noteSnapshot records that the current state is in a snapshot.
func (m *stateMachine) noteSnapshot() {
	m.instance.snapshotVersion.Store(uint32(requiredVersion(m.data.Managed(), m.data.Deduplicates())))
}

// checkMemberVersions checks that every member speaks at least the given protocol version.
func (c *collection) checkMemberVersions(ctx context.Context, version uint8) error {
	var unreachable error
	for _, m := range c.group.Members() {
		// Clients need deduplication most when a member has just failed, so an earlier connection suffices as evidence.
		if version == transport.VersionDeduplication && !m.LastSeen.IsZero() && !c.instance.metEarlierRelease.Load() {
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

// checkSupported checks that all members can apply a command. Otherwise the error wraps groups.ErrNotKnownYet.
func (c *collection) checkSupported(ctx context.Context, cmd *replica.Command) error {
	required := requiredVersion(cmd.V4, cmd.Once != nil)
	if required == 0 || c.instance.requiredVersion() >= required {
		return nil
	}
	if err := c.strong(ctx); err != nil || c.instance.requiredVersion() >= required { // the member list must be current
		return err
	}
	err := c.checkMemberVersions(ctx, required)
	if err == nil && !c.group.Takes(replica.Command{V3: true}) {
		err = errors.New("the upgrade from v0.2 has not finished")
	}
	feature := "a managed queue"
	if cmd.Once != nil {
		feature = "deduplication"
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return notApplied(context.Cause(ctx))
	default:
		return fmt.Errorf("collections: %s %q: %w: %w; this call needs %s, so upgrade or remove that member first",
			c.kind.name, c.name, groups.ErrNotKnownYet, err, feature)
	}
}
