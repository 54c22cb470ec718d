package groups

import (
	"context"
	"errors"
)

// RemoveMember removes a permanently lost member without waiting for RemoveAfter or RemoveDurableAfter. Until a lost
// voter is removed, the group tolerates one failure fewer. One of three voters on disk is removed only by this call, for a
// replacement, or when another voter gives up its vote, because two voters tolerate no failure either.
//
// RemoveMember can be called on any member. It returns when
// this member sees the removal committed, after about a second.
//
// RemoveMember fails if the peer is connected to this member or to the leader, because a live member would just join
// again; it should call [Group.Leave] instead. The exception is a member whose disk is stalled, which joins again when
// its disk recovers. RemoveMember also fails, after ten seconds, if there is no leader or the remaining voters have no
// healthy quorum. After quorum loss, use [Group.Recover].
//
// If the removed member returns, even with the same disk, it joins as a new member with an empty state machine, as it
// would after RemoveDurableAfter.
//
// The error wraps [ErrNotApplied], or [ErrOutcomeUnknown] if the request was sent to the leader. The leader drops such
// a request within a second, so [Group.Members] shows the outcome soon afterwards. It is safe to retry.
func (g *handle) RemoveMember(ctx context.Context, peer PeerID) error {
	op := "groups: remove member " + g.host.Names().Describe(peer)
	if err := g.checkUsable(ctx); err != nil {
		return notApplied(op, err)
	}
	if peer == g.self {
		return notApplied(op, errors.New("a node cannot remove itself; use Leave"))
	}
	switch sent, err := g.host.Remove(ctx, g.done, peer); {
	case err == nil:
		return nil
	case sent:
		return &callError{op: op, outcome: ErrOutcomeUnknown, cause: err}
	default:
		return notApplied(op, err)
	}
}
