package genesis

import (
	"cmp"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Branch summarizes the forks of a history since it diverged from another history.
type Branch struct {
	// Reason is wire.Ordered if an operator has ordered one of the forks, and otherwise wire.Availability if the policy
	// has forced one. It is zero if none was forced.
	Reason wire.Reason
	// The wall-clock times of the first and the last fork that an operator has ordered; zero if unknown.
	FirstRecovery, LastRecovery clock.Time
	// Base is the common ancestor, with the part of its log that all forks have inherited. It is zero if the histories are
	// unrelated or there are no forks.
	Base wire.Parent
}

// BranchOf returns the forks in the ancestry a that are not in the ancestry other.
func BranchOf(a, other *wire.Ancestry) (b Branch) {
	isCommon := func(g ID) bool {
		return g == other.HistoryID || slices.ContainsFunc(other.Parents, func(p wire.Parent) bool { return p.HistoryID == g })
	}
	child := a.HistoryID
	for i, p := range a.Parents {
		if isCommon(child) || p.Reason == wire.Restored { // a backup is not an ancestor
			break
		}
		switch p.Reason {
		case wire.Ordered:
			b.Reason = p.Reason
			b.FirstRecovery, b.LastRecovery = child.Created(), cmp.Or(b.LastRecovery, child.Created())
		case wire.Availability:
			b.Reason = cmp.Or(b.Reason, p.Reason)
		}
		if i > 0 { // a later fork may have started from a member that had less of the log
			p.Last, p.Commands = min(p.Last, b.Base.Last), min(p.Commands, b.Base.Commands)
		}
		b.Base, child = p, p.HistoryID
	}
	if !isCommon(child) {
		b.Base = wire.Parent{}
	}
	return b
}
