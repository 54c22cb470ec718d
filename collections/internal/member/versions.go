package member

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/groupformat"
	"github.com/mosaik-go/mosaik/internal/net/transport"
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

var _ groupformat.VersionChecker = (*stateMachine)(nil)

// PeerVersionCheck implements groupformat.VersionChecker.
func (m *stateMachine) PeerVersionCheck() transport.VersionCheck {
	i := m.instance
	return func(peer transport.Versions) error {
		if peer.Max < transport.SupportedVersions.Max {
			i.earlierVersions.Or(1 << peer.Max)
		}
		if f := exchange.Formats[i.Format.Load()]; peer.Max < f.Version {
			return errors.New(f.Rejection + ": upgrade the node with the earlier release")
		}
		return nil
	}
}

// SnapshotDue implements groupformat.VersionChecker.
func (m *stateMachine) SnapshotDue() func() bool {
	i := m.instance
	return func() bool { return i.Format.Load() > i.snapshotFormat.Load() || i.hasShrunk() }
}

// hasShrunk reports whether a restart would need much more memory than the current state, because it passes through all states
// since the latest snapshot. Other collections may use that memory by then. The items of a log are on disk.
func (i *instance) hasShrunk() bool {
	limit, size := i.Node.Memory.Limit().Bytes, i.stateBytes()
	return limit != 0 && i.Kind != engine.KindLog && i.peakBytes.Load()-size > max(limit/64, size/8)
}

// stateBytes estimates the size of a snapshot of the local replica.
func (i *instance) stateBytes() int64 {
	return i.usage.size.Get() + rowOverhead*i.metrics.elements.Get()
}

// Peek implements groupformat.VersionChecker. It does not cache the copy, which an idle collection would keep.
func (m *stateMachine) Peek() io.WriterTo { return m.clone() }

// noteSnapshot records that the current state is in a snapshot.
func (m *stateMachine) noteSnapshot() {
	m.instance.peakBytes.Store(m.data.Size() + rowOverhead*int64(m.data.Len()))
	m.instance.snapshotFormat.Store(uint32(m.data.Format()))
}

// checkMemberVersions checks that every member speaks at least the given protocol version.
func (c *member) checkMemberVersions(ctx context.Context, version uint8) error {
	var unreachable error
	metEarlier := c.instance.earlierVersions.Load()&(1<<version-1) != 0
	// Clients need deduplication most when a member has just failed, so an earlier connection suffices as evidence.
	trustEarlier := version >= transport.VersionDeduplication && !metEarlier
	// Earlier formats can rise without a new call, which must not lock out a member that was rolled back while it was down.
	trustStored := trustEarlier && version >= exchange.Formats[replica.Format7].Version
	for _, m := range c.group.Members() {
		if trustEarlier && !m.LastSeen.IsZero() {
			continue
		}
		if m.Lost { // PeerVersionCheck rejects it if it returns with an earlier release
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, c.Timeout(versionTimeout))
		peerVersion, err := c.instance.Node.VersionOf(ctx, m.Peer)
		cancel()
		switch name := c.instance.Describe(m.Peer); {
		case err != nil && trustStored && c.instance.Node.Agent.LastVersion(m.Peer) >= version: // as before a restart of this node
		case err != nil:
			unreachable = fmt.Errorf("member %s %w", name, fault.ErrMemberUnreachable)
		case peerVersion < version:
			return fmt.Errorf("member %s runs an earlier release", name)
		}
	}
	return unreachable
}

// supportsV3 reports whether the group accepts commands with replica.Command.V3, which members of v0.2 do not support.
func (c *replicaView) supportsV3() bool { return c.group.Supports(replica.Command{V3: true}) }

// checkSupported sets the format of a command, and checks that all members can apply it. Otherwise the error wraps
// groups.ErrUnsupportedByMember.
func (c *member) checkSupported(ctx context.Context, cmd *replica.Command) error {
	if err := checkLeaseFormat(ctx, c, cmd); err != nil {
		return err
	}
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
// collection readable for v0.4. Later formats have no such preference: only the use of a new feature raises them.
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

// supportsFormat5 reports whether all members support replica.Format5. After a negative result, only one call per
// formatRetryDelay asks them again.
func (c *member) supportsFormat5(ctx context.Context) (bool, error) {
	if c.instance.HasFormat(replica.Format5) {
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
	if c.instance.HasFormat(f) {
		return nil
	}
	if err := c.Strong(ctx); err != nil || c.instance.HasFormat(f) { // the member list must be current
		return err
	}
	err := c.checkMemberVersions(ctx, exchange.Formats[f].Version)
	if err == nil && !c.supportsV3() {
		err = errors.New("the upgrade from v0.2 has not finished")
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fault.NotApplied(context.Cause(ctx))
	default:
		return fmt.Errorf("collections: %s %q: %w: %w; this call needs %s, so upgrade or remove that member first",
			c.Kind.Name, c.Name, groups.ErrUnsupportedByMember, err, exchange.Formats[f].Name)
	}
}
