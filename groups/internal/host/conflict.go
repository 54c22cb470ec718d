package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/node"
)

// ConflictNames returns the short names of the histories in s.Conflicts, or nil if there are none.
func (s *State) ConflictNames() (names []string) {
	for _, c := range s.Conflicts {
		names = append(names, HistoryName(c.HistoryID))
	}
	return names
}

// Merge merges this member's history with a conflicting history, and waits for the merge to finish. On error, outcome reports whether
// the request may have taken effect.
func (g *Group) Merge(ctx context.Context, done <-chan struct{}, order node.MergeOrder) (outcome core.Failure, err error) {
	s, history := g.State(), order.History
	names := s.ConflictNames()
	i := slices.Index(names, strings.ToLower(input.Setting(history)))
	switch {
	case len(names) == 0:
		return FailedRejected, fmt.Errorf("this member sees no conflict with history %q or any other", history)
	case i < 0:
		return FailedRejected, fmt.Errorf("this member sees no conflict with history %q, only with %s", history, strings.Join(names, ", "))
	}
	c := s.Conflicts[i]
	keep, drop := recommended(c)
	switch chosen := strings.ToLower(input.Setting(order.Keep)); {
	case c.Own.HistoryID.IsZero():
		return FailedRejected, errors.New("this member has joined neither history; merge them on a member of one")
	case chosen == "" && c.Keep.IsZero():
		return FailedRejected, errors.New("choose the history to keep" + g.conflictRemedy(c))
	case chosen == HistoryName(drop.HistoryID):
		keep, drop = drop, keep
	case chosen != "" && chosen != HistoryName(keep.HistoryID):
		return FailedRejected, fmt.Errorf("this member is in history %s, not in %s", HistoryName(s.HistoryID), order.Keep)
	}
	if losesWrites(drop) && !order.DropWrites {
		return FailedRejected, fmt.Errorf("the merge needs consent to drop writes; %s, or pass groups.DropWrites to Merge", g.mergeAdvice(keep, drop))
	}
	return g.cancelableRequest(ctx, done, &core.Request{Kind: core.RequestMerge, History: c.HistoryID, Keep: keep.HistoryID})
}

// Merge implements node.Merger.
func (s *Service) Merge(ctx context.Context, group id.ID, order node.MergeOrder) error {
	g, err := s.groupByID(group)
	if err != nil {
		return err
	}
	outcome, err := g.Merge(ctx, nil, order)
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

// recommended returns the histories of a conflict, starting with the one to keep. Without a recommendation, the order is arbitrary
// but the same on both sides.
func recommended(c core.Conflict) (keep, drop core.Stake) {
	ownSortsFirst := HistoryName(c.Own.HistoryID) < HistoryName(c.HistoryID)
	if c.Keep == c.Own.HistoryID || (c.Keep.IsZero() && ownSortsFirst) {
		return c.Own, c.Other
	}
	return c.Other, c.Own
}

// losesWrites reports whether a merge that drops a history may destroy the only record of some writes.
func losesWrites(drop core.Stake) bool { return drop.Writes > 0 && !drop.SavesCopy }

// conflictRemedy returns the end of a message about a conflict, which says how to resolve it. It is the same on both sides.
func (g *Group) conflictRemedy(c core.Conflict) string {
	if c.Own.HistoryID.IsZero() {
		return "" // this member has joined neither history
	}
	keep, drop := recommended(c)
	now := readClocks(g.Clock.monotonic).Wall
	text, other := "; "+describeStake(keep, now)+", and "+describeStake(drop, now)+"; ", HistoryName(drop.HistoryID)
	switch {
	case drop.Writes == 0 && !keep.Led:
		return text + fmt.Sprintf("start the missing members of %s, or run %s on a host that has it; %s then joins it",
			HistoryName(keep.HistoryID), g.cfg.Engine.Target.Command("recover NETWORK GROUP"), other)
	case c.Keep.IsZero():
		text += "neither is recommended, because both are on disk; " + g.mergeAdvice(keep, drop) + "; " + g.mergeAdvice(drop, keep)
	default:
		text += g.mergeAdvice(keep, drop) + "; --keep " + other + " chooses the other"
	}
	return text + "; to keep both, give each its own network name"
}

// describeStake returns the age and the writes of a history.
func describeStake(k core.Stake, now clock.Time) string {
	text := HistoryName(k.HistoryID)
	if k.Born != 0 {
		text += " is " + humanize.Duration(time.Duration(now-k.Born)) + " old and"
	}
	if k.Writes == 0 {
		return text + " has no unique writes"
	}
	return text + " has up to " + humanize.Count(k.Writes, "unique write")
}

// mergeAdvice names the command that keeps one history, and what becomes of the other.
func (g *Group) mergeAdvice(keep, drop core.Stake) string {
	kept, dropped := HistoryName(keep.HistoryID), HistoryName(drop.HistoryID)
	target := g.cfg.Engine.Target
	text, command := "to keep "+kept, target.Command("merge NETWORK "+dropped+" --keep "+kept+" --yes")
	if losesWrites(drop) {
		text += fmt.Sprintf(" and drop up to %s of %s without a copy", humanize.Count(drop.Writes, "write"), dropped)
		command = target.Command("merge NETWORK " + dropped + " --keep " + kept + " --drop-writes --yes")
	} else if drop.Writes > 0 {
		text += " and save a copy of " + dropped
	}
	text += ", run " + command
	if !keep.Led {
		text += " once " + kept + " has a quorum or is recovered"
	}
	return text
}

// conflictRemedies returns the remedy for the first of the conflicts, or an empty string. The others follow once it is resolved.
func (g *Group) conflictRemedies(s *State) string {
	if len(s.Conflicts) == 0 {
		return ""
	}
	return g.conflictRemedy(s.Conflicts[0])
}

// reportConflicts logs each conflict when it appears and when it disappears.
func (l *loop) reportConflicts(before, after *State) {
	was, now := before.ConflictNames(), after.ConflictNames()
	for i, name := range now {
		if !slices.Contains(was, name) {
			text := core.ConflictCause(&after.Ancestry, after.Conflicts[i]) + l.conflictRemedy(after.Conflicts[i])
			l.log.Error("history conflict: "+text, "history", HistoryName(after.HistoryID), "other", name, "peer", after.Conflicts[i].Peers[0])
		}
	}
	for _, name := range was {
		if !slices.Contains(now, name) {
			l.log.Info("history conflict ended: the other history has merged or is not connected", "other", name)
		}
	}
}
