package groups

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// PeerID is the identity of a node. See [id.PeerID].
type PeerID = id.PeerID

// When waits for conditions of a group. Each method returns without an error as soon as its condition holds, which may
// be immediately. If ctx is done first, the error wraps the context's error. If the handle is closed or the group stops
// first, the error wraps [ErrClosed] or the cause of the failure. A When can be reused and is safe for concurrent use.
type When struct {
	host *host.Group
	self id.PeerID
	done <-chan struct{}
}

// When returns the methods that wait for conditions of the group.
func (g *handle) When() *When { return &When{host: g.host, self: g.self, done: g.done} }

// wait blocks until ok returns true for the group's state. what describes the condition in errors.
func (w *When) wait(ctx context.Context, what string, ok func(*host.State) bool) (*host.State, error) {
	s, err := w.host.WaitState(ctx, w.done, ok)
	if err != nil {
		return nil, w.waitError(what, err, s)
	}
	return s, nil
}

// waitError returns the error of a failed wait, annotated with the relevant details of state s.
func (w *When) waitError(what string, err error, s *host.State) error {
	if s != nil && s.Online && len(s.SlowCalls) > 0 {
		return fmt.Errorf("groups: wait until %s: %w (%s)", what, err, w.host.DescribeSlowCalls(s))
	}
	if sentinel.IsExactly(err, ErrClosed) || s == nil || s.Err != nil || s.Online {
		return fmt.Errorf("groups: wait until %s: %w", what, err)
	}
	return fmt.Errorf("groups: wait until %s: %w (%s)", what, err, w.host.OfflineReason(s))
}

// Online waits until this member accepts commands: there is a leader, and this member has received all entries that the
// leader had committed when they connected. A member that has just joined the history or restored a snapshot has also
// applied those entries. A member that only lost its leader for a while may still be applying them; use [Watch.Reaches]
// to wait for a specific command.
func (w *When) Online(ctx context.Context) error {
	_, err := w.wait(ctx, "online", func(s *host.State) bool { return s.Online })
	return err
}

// Offline waits until this member does not accept commands.
func (w *When) Offline(ctx context.Context) error {
	_, err := w.wait(ctx, "offline", func(s *host.State) bool { return !s.Online })
	return err
}

// Failed waits until the group has failed on this node, because its state machine panicked or its store is unusable.
// [Status.Failed] holds the cause. The group does not recover on this node, so a process that depends on it should exit
// and be restarted.
func (w *When) Failed(ctx context.Context) error {
	s, err := w.host.WaitState(ctx, w.done, func(*host.State) bool { return false })
	if s.Err != nil && !sentinel.IsExactly(s.Err, ErrClosed) {
		return nil
	}
	return w.waitError("the group fails", err, s)
}

// IsLeader waits until this member is the leader.
func (w *When) IsLeader(ctx context.Context) error {
	_, err := w.wait(ctx, "this member leads", isLeader)
	return err
}

// IsFollower waits until another member is the leader.
func (w *When) IsFollower(ctx context.Context) error {
	_, err := w.wait(ctx, "another member leads", func(s *host.State) bool {
		return !s.Leader.IsZero() && s.Leader != w.self
	})
	return err
}

// LeaderElected waits until there is a leader and returns it.
func (w *When) LeaderElected(ctx context.Context) (PeerID, error) {
	return w.leader(ctx, "there is a leader", func(id.PeerID) bool { return true })
}

// LeaderChanged waits until the leader differs from the leader at the time of the call, and returns the new leader. If
// no leader is known at the time of the call, it waits for any leader.
func (w *When) LeaderChanged(ctx context.Context) (PeerID, error) {
	current := w.host.State().Leader
	return w.leader(ctx, "the leader changes", func(l id.PeerID) bool { return l != current })
}

// LeaderIs waits until peer is the leader.
func (w *When) LeaderIs(ctx context.Context, peer PeerID) error {
	_, err := w.leader(ctx, w.host.Names().Describe(peer)+" leads", func(l id.PeerID) bool { return l == peer })
	return err
}

func (w *When) leader(ctx context.Context, what string, ok func(id.PeerID) bool) (PeerID, error) {
	s, err := w.wait(ctx, what, func(s *host.State) bool { return !s.Leader.IsZero() && ok(s.Leader) })
	if err != nil {
		return PeerID{}, err
	}
	return s.Leader, nil
}

func isLeader(s *host.State) bool { return s.Role == core.RoleLeader }

// Committed returns a [Watch] for the index of the last command that this member has applied.
func (w *When) Committed() Watch {
	from, reverted := w.host.Progress.Position()
	return Watch{when: w, from: from, reverted: reverted}
}

// Watch waits for changes of the index of the last command that this member has applied. It records the index when it
// is created, so a change between its creation and a wait is not missed.
type Watch struct {
	when     *When
	from     core.Index
	reverted <-chan struct{} // closed when the visible state is replaced
}

// Reaches waits until the index is at least i. A weak query then sees the effect of command i.
func (w Watch) Reaches(ctx context.Context, i Index) error {
	err := w.when.host.Progress.WaitApplied(ctx, w.when.done, core.Index(i))
	if err != nil {
		return w.when.waitError(fmt.Sprintf("index %d is committed", i), err, w.when.host.State())
	}
	return nil
}

// Advanced waits until the index is higher than when the Watch was created, and returns the new index.
func (w Watch) Advanced(ctx context.Context) (Index, error) {
	if err := w.Reaches(ctx, Index(w.from)+1); err != nil {
		return 0, err
	}
	return Index(w.when.host.Progress.Applied()), nil
}

// Changed waits until the index differs from when the Watch was created, and returns the new index.
func (w Watch) Changed(ctx context.Context) (Index, error) {
	return w.waitMoved(ctx, "the index changes", true)
}

// Reverted waits until this member's state is replaced by a state that does not continue it, and returns the new index,
// which may be lower. This happens when the member was removed as unreachable and has joined again, or when its history
// lost a merge. Within one history, the index never decreases.
func (w Watch) Reverted(ctx context.Context) (Index, error) {
	return w.waitMoved(ctx, "the state is reverted", false)
}

func (w Watch) waitMoved(ctx context.Context, what string, forward bool) (Index, error) {
	err := w.when.host.Progress.WaitIndexChange(ctx, w.when.done, w.from, w.reverted, forward)
	if err != nil {
		return 0, w.when.waitError(what, err, w.when.host.State())
	}
	return Index(w.when.host.Progress.Applied()), nil
}
