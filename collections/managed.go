package collections

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/sentinel"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// versionTimeout limits how long checkMemberVersions waits for one member.
const versionTimeout = 2 * time.Second

var errMemberUnreachable = errors.New("cannot be reached, so its release is unknown")

// errManagedQueue is shown by both the rejected peer and this node.
var errManagedQueue = errors.New("the queue is managed, which v0.3 and earlier releases do not support: upgrade the node with the earlier release")

// PeerVersionCheck implements transport.VersionChecker. A managed queue rejects the releases that cannot read it.
// They would skip the commands that they cannot decode, and diverge without an error.
func (m *stateMachine) PeerVersionCheck() transport.VersionCheck {
	if m.kind != kindQueue {
		return nil
	}
	managed := &m.instance.managed
	return func(peer transport.Versions) error {
		if managed.Load() && peer.Max < transport.VersionManagedQueues {
			return errManagedQueue
		}
		return nil
	}
}

// SnapshotDue implements transport.VersionChecker.
func (m *stateMachine) SnapshotDue() func() bool {
	if m.kind != kindQueue {
		return nil
	}
	i := m.instance
	return func() bool { return i.managed.Load() && !i.managedSnapshot.Load() }
}

// checkMemberVersions checks that every member speaks at least the given protocol version.
func (c *collection) checkMemberVersions(ctx context.Context, version uint8) error {
	var unreachable error
	for _, m := range c.group.Members() {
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

// checkManageable checks that the queue is managed or may become managed, so that it accepts commands with V4.
func (c *collection) checkManageable(ctx context.Context) error {
	if c.instance.managed.Load() {
		return nil
	}
	if err := c.strong(ctx); err != nil || c.instance.managed.Load() { // the member list must be current
		return err
	}
	err := c.checkMemberVersions(ctx, transport.VersionManagedQueues)
	if err == nil && !c.group.Takes(replica.Command{V3: true}) {
		err = errors.New("the upgrade from v0.2 has not finished")
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return notApplied(context.Cause(ctx))
	default:
		return fmt.Errorf("collections: queue %q: %w: %w; this call needs a managed queue, so upgrade or remove that member first",
			c.name, groups.ErrNotKnownYet, err)
	}
}

// activate makes the queue managed. It waits while the queue is offline or a member is unreachable.
func (c *collection) activate(ctx context.Context) error {
	if c.txn != nil || c.txnOf(ctx) != nil {
		return c.reject(errors.New("workers and schedules cannot run within a transaction"))
	}
	for warned := false; !c.instance.managed.Load(); {
		_, _, err := c.apply(ctx, c.command(replica.Op{Act: replica.Activate}))
		switch {
		case err == nil:
			return nil
		case errors.Is(err, errMemberUnreachable):
			if !warned {
				c.claimer.logger.Warn("waiting for a member before the queue becomes managed", "err", err)
			}
			warned = true
		case !isTransient(err):
			return err
		}
		if !c.sleep(ctx, pollInterval) && ctx.Err() != nil {
			return notApplied(context.Cause(ctx))
		}
	}
	return nil
}

// isTransient reports whether a write failed only because the group was unavailable.
func isTransient(err error) bool {
	return !sentinel.IsExactly(err, ErrClosed) &&
		(errors.Is(err, groups.ErrOffline) || errors.Is(err, groups.ErrOverloaded) || errors.Is(err, ErrOutcomeUnknown))
}
