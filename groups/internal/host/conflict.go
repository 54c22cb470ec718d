package host

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// ConflictNames returns the short names of the histories in s.Conflicts, or nil if there are none.
func (s *State) ConflictNames() (names []string) {
	for _, c := range s.Conflicts {
		names = append(names, HistoryName(c.HistoryID))
	}
	return names
}

// Merge merges this member's history with the conflicting history that has the given short name, and waits for the
// merge to finish. On error, outcome reports whether the request may have taken effect.
func (g *Group) Merge(ctx context.Context, done <-chan struct{}, history string) (outcome core.Failure, err error) {
	s := g.State()
	names := s.ConflictNames()
	i := slices.Index(names, strings.ToLower(input.Setting(history)))
	switch {
	case len(names) == 0:
		return FailedRejected, fmt.Errorf("this member sees no conflict with history %q or any other", history)
	case i < 0:
		return FailedRejected, fmt.Errorf("this member sees no conflict with history %q, only with %s", history, strings.Join(names, ", "))
	}
	return g.cancelableRequest(ctx, done, &core.Request{Kind: core.RequestMerge, History: s.Conflicts[i].HistoryID})
}

// Merge implements node.Merger.
func (s *Service) Merge(ctx context.Context, group id.ID, history string) error {
	g, err := s.groupByID(group)
	if err != nil {
		return err
	}
	outcome, err := g.Merge(ctx, nil, history)
	if outcome == core.FailedUnknown {
		return fmt.Errorf("the merge may have started: %w", err)
	}
	return err
}

// bootstrapPeers returns the node's bootstrap peers. The ID of a peer is zero if it is not known yet.
func (s *Service) bootstrapPeers() (peers []id.PeerID) {
	for _, c := range s.node.Disc.Status().Contacts {
		if c.Origin == "bootstrap" {
			peers = append(peers, c.Addr.ID)
		}
	}
	return peers
}

// reportConflicts logs each conflict when it appears and when it disappears.
func (l *loop) reportConflicts(before, after *State) {
	was, now := before.ConflictNames(), after.ConflictNames()
	for i, name := range now {
		if !slices.Contains(was, name) {
			text := cmp.Or(core.ConflictAdvice(&after.Ancestry, after.Conflicts[i]),
				"the group was bootstrapped more than once, and the histories do not merge; "+
					`give each installation its own network name, or merge them with "mosaik merge" or Group.Merge`)
			l.log.Error("history conflict: "+text, "history", HistoryName(after.HistoryID), "other", name, "peer", after.Conflicts[i].Peers[0])
		}
	}
	for _, name := range was {
		if !slices.Contains(now, name) {
			l.log.Info("history conflict ended: the other history has merged or is not connected", "other", name)
		}
	}
}
