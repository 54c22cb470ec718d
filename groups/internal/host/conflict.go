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
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// ConflictNames returns the short names of the histories in s.Conflicts, or nil if there are none.
func (s *State) ConflictNames() (names []string) {
	for _, c := range s.Conflicts {
		names = append(names, HistoryName(c.HistoryID))
	}
	return names
}

// Merge merges this member's history with the conflicting history that has the given short name, and waits for the merge to
// finish. keep is the name of either history, or empty for the one that the status recommends. On error, outcome reports whether
// the request may have taken effect.
func (g *Group) Merge(ctx context.Context, done <-chan struct{}, history, keep string) (outcome core.Failure, err error) {
	s := g.State()
	names := s.ConflictNames()
	i := slices.Index(names, strings.ToLower(input.Setting(history)))
	switch {
	case len(names) == 0:
		return FailedRejected, fmt.Errorf("this member sees no conflict with history %q or any other", history)
	case i < 0:
		return FailedRejected, fmt.Errorf("this member sees no conflict with history %q, only with %s", history, strings.Join(names, ", "))
	}
	q := &core.Request{Kind: core.RequestMerge, History: s.Conflicts[i].HistoryID}
	switch keep {
	case "":
		q.Keep = s.Conflicts[i].Keep
	case names[i]:
		q.Keep = q.History
	case HistoryName(s.HistoryID):
		q.Keep = s.HistoryID
	default:
		return FailedRejected, fmt.Errorf("this member is in history %s, not in %s", HistoryName(s.HistoryID), keep)
	}
	return g.cancelableRequest(ctx, done, q)
}

// Merge implements node.Merger.
func (s *Service) Merge(ctx context.Context, group id.ID, history, keep string) error {
	g, err := s.groupByID(group)
	if err != nil {
		return err
	}
	outcome, err := g.Merge(ctx, nil, history, keep)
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

// conflictRemedy returns the end of a message about a conflict, which says how to resolve it. It is the same on both sides.
// networkName is empty if it is unknown.
func (s *State) conflictRemedy(c core.Conflict, networkName string) string {
	if c.Keep.IsZero() {
		return "" // this member has joined neither history
	}
	keep, drop := HistoryName(c.Keep), HistoryName(c.HistoryID)
	if keep == drop {
		drop = HistoryName(s.HistoryID)
	}
	network := diagnose.ShellQuote(cmp.Or(networkName, "NETWORK"))
	if c.OneSided {
		return fmt.Sprintf(`; start the missing members of %s, or run "mosaik recover %s --all" on a host that has it; `+
			"%s has no writes, and then joins it", keep, network, drop)
	}
	text := fmt.Sprintf(`; to keep %s and save a copy of %s, run "mosaik merge %s %[2]s --keep %[1]s --yes"`,
		keep, drop, network)
	if !c.Led {
		text += fmt.Sprintf(" once %s has a quorum or is recovered", keep)
	}
	return text + fmt.Sprintf("; --keep %s chooses the other; to keep both, give each its own network name", drop)
}

// conflictRemedies returns the remedy for the first of the conflicts, or an empty string. The others follow once it is resolved.
func (s *State) conflictRemedies(networkName string) string {
	if len(s.Conflicts) == 0 {
		return ""
	}
	return s.conflictRemedy(s.Conflicts[0], networkName)
}

// reportConflicts logs each conflict when it appears and when it disappears.
func (l *loop) reportConflicts(before, after *State) {
	was, now := before.ConflictNames(), after.ConflictNames()
	for i, name := range now {
		if !slices.Contains(was, name) {
			text := core.ConflictCause(&after.Ancestry, after.Conflicts[i]) + after.conflictRemedy(after.Conflicts[i], l.svc.node.NetworkName)
			l.log.Error("history conflict: "+text, "history", HistoryName(after.HistoryID), "other", name, "peer", after.Conflicts[i].Peers[0])
		}
	}
	for _, name := range was {
		if !slices.Contains(now, name) {
			l.log.Info("history conflict ended: the other history has merged or is not connected", "other", name)
		}
	}
}
