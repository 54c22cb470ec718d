package host

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
)

const (
	removeTimeout       = 10 * time.Second
	removeRetryInterval = 250 * time.Millisecond // the request is repeated in case the leader changes
)

// Remove removes a peer that is disconnected or whose disk is stalled, and waits until this member has applied the
// removal. On error, sent reports whether the request may have reached a leader and may still take effect.
func (g *Group) Remove(ctx context.Context, done <-chan struct{}, peer id.PeerID) (sent bool, err error) {
	timeout := time.NewTimer(g.changeTimeout(removeTimeout, g.State().QuorumSync))
	defer timeout.Stop()
	failure := errors.New("there is no healthy quorum without the peer, or the leader is connected to it")
	var history core.HistoryID
	var targets []core.MemberID // the peer's member IDs at the first request in this history; it may rejoin with a new ID
	for {
		s := g.State()
		ids, stalled := s.memberIDs(peer)
		if s.HistoryID != history || !sent || len(targets) == 0 {
			history, targets = s.HistoryID, ids
		}
		remains := slices.ContainsFunc(ids, func(m core.MemberID) bool { return slices.Contains(targets, m) })
		running := s.bonded(peer) && !stalled
		switch {
		case s.Err != nil:
			return sent, s.Err
		case running && (remains || !sent): // a peer that was removed may already have rejoined with a new ID
			return sent, errors.New("the peer is connected: a running member must leave on its own")
		case remains || !s.Online: // an offline member may not know all members
		case sent:
			g.log.Info("the member was removed by request", "peer", peer)
			return true, nil
		default:
			return false, errors.New("the peer is not a member")
		}
		_, err := g.Request(ctx, done, &core.Request{Kind: core.RequestRemove, Peer: peer})
		if _, noResponse := errors.AsType[*NoResponseError](err); noResponse {
			return true, err
		}
		retry := time.NewTimer(removeRetryInterval)
		if err == nil {
			sent = true
		}
		select {
		case <-retry.C:
		case <-s.next:
		case <-timeout.C:
			if err == nil {
				err = failure
			}
			return sent, err
		case <-done:
			return sent, ErrClosed
		case <-g.done:
			return sent, g.Err()
		case <-ctx.Done():
			return sent, context.Cause(ctx)
		}
		retry.Stop()
	}
}

// memberIDs returns the member IDs of a peer, and whether its disk is stalled.
func (s *State) memberIDs(peer id.PeerID) (ids []core.MemberID, stalled bool) {
	for i := range s.Members {
		if m := &s.Members[i]; m.Peer == peer {
			ids, stalled = append(ids, m.ID), stalled || m.Stalled != 0
		}
	}
	return ids, stalled
}
