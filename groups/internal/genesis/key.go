// Package genesis implements two protocols for the histories of a group: the ballot that bootstraps a history, and the
// merge of two separate histories. The package does no I/O and reads no clock. [Ballot] and [Campaign] are the acceptor
// and proposer of a bootstrap. [MergeState] is the merge state that replicas derive from the log, and [Merger] decides
// the leader's next step.
//
// # Merging
//
// When two histories may merge, [Side.Outranks] selects the winner. The leader of the loser takes four steps:
//
//   - It freezes the history with a log entry. The history then rejects commands, so its content is final.
//   - It asks the leader of the winning history to absorb it. That leader grants the request with an entry in its own
//     log.
//   - It reproposes its commands in the winning history, in order and with their original sessions and sequence
//     numbers. Each command is therefore accepted once, even after retries or merges through other histories.
//   - Once all commands are committed there, the winner finalizes the merge, and the loser dissolves with a final log
//     entry. Its members join the winning history.
//
// A history can be reproposed only if its log reaches back to the point where the two histories diverged. Otherwise it
// counts as compacted. If it loses nevertheless, the third step is skipped and its members pass its state to the
// application. By default such a merge needs an operator's order; see [Side.IsDiscardedBy].
//
// An attempt that makes no progress is aborted: the history thaws and later retries with a higher attempt number.
// Responses to earlier attempts are ignored. A history grants requests only while it is not frozen. If two frozen
// histories wait for each other, the history with the higher key thaws. Dissolved histories therefore cannot form a
// cycle, because each history in the cycle would have had to grant a request before it froze.
package genesis

import (
	"bytes"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// ID identifies a history.
type ID = wire.HistoryID

// Key ranks the histories of a group for a merge.
type Key struct {
	// Compacted means that the log lacks commands that would have to be reproposed in the other history. A Freeze entry also has it
	// if the commands must not be reproposed.
	Compacted bool
	Forced    uint64 // number of forced forks that led to this history
	Commands  uint64 // number of committed commands
	ID        ID
}

// Side describes one of two histories that have met. Until both leaders have sent a hello, both sides have only a Key,
// so that the leaders agree.
type Side struct {
	Key
	Branch   Branch        // its forks since the histories diverged
	Standing wire.Standing // what it has done since the other side's forks
	// Protected is set if the history is on disk, expects several members, has writes, and has no common ancestor with the other side.
	Protected bool

	Chosen bool // an operator has ordered a merge that keeps this history
	Blank  bool // it has no writes of its own, and must not make the other side give up or replay any

	// The following fields matter only during a conflict.
	Serves bool // it is a service, or an operator has recovered or restored it
	Voters int
}

// Outranks reports whether the history s absorbs the history o. It is the whole rule for the winner of a merge.
func (s Side) Outranks(o Side) bool {
	switch {
	case s.Chosen != o.Chosen:
		return s.Chosen
	case s.Blank != o.Blank:
		return o.Blank
	case s.Protected != o.Protected:
		return s.Protected
	case s.YieldsTo(o) != o.YieldsTo(s):
		return o.YieldsTo(s)
	case s.YieldsTo(o) && s.Branch.LastRecovery != o.Branch.LastRecovery:
		return s.Branch.LastRecovery > o.Branch.LastRecovery // that recovery has replaced the hosts of the earlier one
	case s.Compacted != o.Compacted:
		return s.Compacted // its commands could not be reproposed
	case s.Forced != o.Forced:
		return s.Forced < o.Forced
	case s.Commands != o.Commands:
		return s.Commands > o.Commands
	default:
		return bytes.Compare(s.ID[:], o.ID[:]) < 0
	}
}

// Prevails reports whether users should rely on s while it is in conflict with o. The other history serves no calls, unless it
// has Serves.
func (s Side) Prevails(o Side) bool {
	switch {
	case s.Blank != o.Blank:
		return o.Blank
	case s.Serves != o.Serves:
		return s.Serves
	case s.Serves:
		return s.Outranks(o)
	case s.Voters != o.Voters:
		return s.Voters > o.Voters
	default:
		return Key{Commands: s.Commands, ID: s.ID}.Outranks(Key{Commands: o.Commands, ID: o.ID})
	}
}

// YieldsTo reports whether a forced fork of o has replaced the history s. Two forks can yield to each other.
func (s Side) YieldsTo(o Side) bool {
	unused := o.Commands <= o.Branch.Base.Commands
	switch {
	case o.Branch.Reason == 0:
		return false
	case o.Branch.Reason == wire.Availability:
		return !s.Standing.Ahead && !unused // a brief isolation of one member must not reset all others
	case !s.Standing.Ahead:
		return true // it has nothing to lose
	case s.Standing.KeptQuorum:
		return false
	default:
		// A recovery that has never been used must not discard the work since then.
		wouldLoseState := s.Compacted && !o.Compacted
		return !(unused && wouldLoseState)
	}
}

// IsDiscardedBy reports whether a merge with o would discard commands of s, because s loses and cannot repropose them.
func (s Side) IsDiscardedBy(o Side) bool {
	return s.Compacted && s.HasOwnCommands(o) && o.Outranks(s)
}

// HasOwnCommands reports whether the history s may have commands that o lacks.
func (s Side) HasOwnCommands(o Side) bool {
	if o.Branch.Reason != 0 { // only then does s report its standing
		return s.Standing.Ahead
	}
	return s.Commands > s.Branch.Base.Commands
}

// Outranks compares two histories of which only the keys are known.
func (k Key) Outranks(o Key) bool { return Side{Key: k}.Outranks(Side{Key: o}) }
