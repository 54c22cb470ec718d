package host

import (
	"context"
	"log/slog"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// During the rollout of a program with a new state machine, an upgraded node is a member of two groups. The new group
// starts once enough nodes are upgraded, and its predecessor accepts commands until then.

// predecessor is the earlier group whose state a group starts with.
type predecessor struct {
	id  id.ID // zero if there is no such group
	svc *Service
}

func (g *Group) predecessor() predecessor { return predecessor{g.cfg.Predecessor, g.svc} }

// delaysStart reports whether the new group, whose state is s, has not started because the predecessor is still in use.
func (p predecessor) delaysStart(s *State) bool {
	if s.Err != nil || s.Role != core.RoleUnjoined || p.id.IsZero() {
		return false
	}
	if s.Code == status.CodeMembersUnknown {
		return false // more nodes with the new program would not start the group
	}
	old, err := p.svc.groupByID(p.id)
	return err == nil && old.State().Online
}

// awaitsVote reports whether the predecessor, which still has the state, needs the vote of this node.
func (p predecessor) awaitsVote() bool {
	old, err := p.svc.groupByID(p.id)
	return err == nil && old.State().AwaitsVote(p.svc.now())
}

// markReplaced records that the new group, which is online, has taken the place of the predecessor. Backups then omit
// the predecessor even after the program has stopped naming it.
func (p predecessor) markReplaced(store logstore.Store, log *slog.Logger) {
	if p.id.IsZero() {
		return
	}
	if old, err := p.svc.groupByID(p.id); err == nil {
		n := old.store.currentNote()
		n.Replaced = true
		old.store.writeNoteAsync(n)
		return
	}
	p.svc.background(func() { // A member that had the new group at its start does not join the earlier one.
		n, err := ReadNote(store, p.id)
		if err == nil && n != (Note{}) && !n.Replaced {
			n.Replaced = true
			err = WriteNote(store, p.id, n)
		}
		if err != nil {
			log.Info("cannot write the predecessor's note to the store", "err", err)
		}
	})
}

// upgradeReason reports how many more upgraded nodes a new group with the expected number of members needs.
func (s *State) upgradeReason(expect int) reason.Reason {
	if more := expect/2 - len(s.Bonds); more > 0 {
		return reason.Newf(status.CodeUpgradePending,
			"waiting for %s with the new program; until then the nodes with the earlier program accept commands", humanize.Count(more, "more node"))
	}
	return reason.New(status.CodeBootstrapping, "enough nodes have the new program: the group is about to start")
}

// hasSuccessor reports whether this node is in a group that takes over the state of the given group. If it is not, the
// node runs the earlier program.
func (s *Service) hasSuccessor(group id.ID) bool {
	return slices.ContainsFunc(s.allGroups(), func(g *Group) bool { return g.cfg.Predecessor == group })
}

// Fence makes the group reject all further commands, and waits until the fence is committed. It returns an error if ctx
// is done or the group stops first; the fence may still take effect.
func (g *Group) Fence(ctx context.Context) error {
	if !g.post(func(b *batch) { b.fence = true }) {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.closedErrorLocked()
	}
	_, err := g.WaitState(ctx, nil, func(s *State) bool { return s.Fenced })
	return err
}
