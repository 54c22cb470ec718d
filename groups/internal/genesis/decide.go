package genesis

import (
	"bytes"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Side holds the facts about one of two histories that have met.
type Side struct {
	Key
	Announced uint64         // Commands as of its last hello to the other side
	Writes    wire.Condition // wire.HasWrites if it may have writes that the other side lacks, wire.NoWrites, or zero if unknown
	Born      clock.Time     // when its oldest ancestor started; zero if unknown
	Seed      ID             // the saved state from which that ancestor started, or zero
	Voters    int
	HadVoters bool // it has had several voters at once
	OnDisk    bool // it has a member on disk, and is not Stranded
	Stranded  bool // only members in memory without a vote are left
	Service   bool // it is on disk, and expects several members
	Led       bool // it has a leader
	Joining   bool // the member that speaks for it is new, and may know only former voters
	Deleted   bool // it has data that the other side has deleted

	Recovered          bool // an operator has recovered it since the histories diverged
	WroteSinceRecovery bool // it has accepted a command after the recovery of either side
	Chosen             bool // an operator has ordered a merge that keeps it
	WantsMerges        bool // its program has asked for merges without an order
	KeepsCompacted     bool // only an operator may discard its state if its log is compacted

	// The following fields are zero until both leaders have sent a hello, so that the leaders agree.
	Branch    Branch        // its forks since the histories diverged
	Standing  wire.Standing // what it has done since the other side's forks
	Protected bool          // it is a Service that has data and no common ancestor with the other side

	// The following fields are known only for the own side.
	Replaying     bool // it has to apply more commands to know whether it has data
	FrozeDiscards bool // its Freeze entry records that its commands are not reproposed
	Surfaces      bool // its policy passes its commands to the application

	blank bool // it has no writes that the other side lacks, and must not make that side give up or replay any; set by Decide
}

// Relation holds the facts that are the same for both sides.
type Relation struct {
	SharesLog     bool // the histories have a common ancestor
	Related       bool // they have one, or their ancestors have merged
	Installations bool // each has its own bootstrap or restore, which no merge may undo without an order
	Screens       bool // the state machine can determine which commands leave the winner's writes alone
}

// Verdict is what a history does about another one. The zero value leaves the other history alone.
type Verdict struct {
	Automatic bool // the histories merge without an order even if the loser has writes
	Conflict  bool // they stay apart until an operator orders a merge
	Discards  ID   // the history whose compacted log is the only reason why the merge is not Automatic, or zero
	Keep      ID   // the history that an operator should keep in a conflict, or zero if the facts favor neither

	// The history serves no calls in either of the following cases.
	Yields   bool // the other history prevails in a conflict
	Replaced bool // the other history is a recovery that has replaced it

	Freezes       bool // it loses, and starts to merge into the other history
	Withholds     bool // it then reproposes no commands
	RequestsGrant bool // once it is frozen, it asks the other history to absorb it
	Absorbs       bool // it grants that request of the other history
	Overwritable  bool // the commands that it absorbs may change what it has written
}

// Decide returns what the history own does about the history other. Both leaders call it with the sides swapped, and reach mirrored
// verdicts once they have the same facts.
func Decide(own, other Side, rel Relation) (v Verdict) {
	unasked := own.WantsMerges && other.WantsMerges
	// Either side counts, because the operator may have recovered the wrong one.
	afterRecovery := rel.SharesLog && (own.Recovered || other.Recovered)
	isBlank := func(s, o Side) bool {
		// A recovered collection wins even without writes if it can screen the old ones. They may include the deletion of a
		// run-time collection that has been written to since.
		screens := afterRecovery && s.Recovered && rel.Screens && !o.Compacted
		return s.Writes == wire.NoWrites && !unasked && !screens
	}
	own.blank, other.blank = isBlank(own, other), isBlank(other, own)
	loses := other.outranks(own)
	winner, loser := own, other
	if loses {
		winner, loser = other, own
	}

	// Without a screen all commands of the loser are dropped, which a recovery has ordered only for the earlier ones.
	recoveryOrders := afterRecovery && (rel.Screens || !loser.WroteSinceRecovery)
	v.Automatic = (unasked || recoveryOrders) && !rel.Installations
	if v.Automatic && loser.KeepsCompacted && loser.Compacted && loser.hasOwnCommands(winner) {
		v.Automatic, v.Discards = false, loser.ID
	}
	// A stranded member follows a restored history by itself.
	followsRestore := !rel.Related && ((own.Stranded && other.isRestored()) || (other.Stranded && own.isRestored()))
	// An empty loser would join, but must not serve its state while the winner cannot admit it.
	awaitsWinner := loser.Writes == wire.NoWrites && winner.Writes == wire.HasWrites && !winner.Led
	// Until the winner knows whether it has writes, it may become the loser.
	risksWrites := loser.Writes == wire.HasWrites && winner.Writes != 0
	v.Conflict = !v.Automatic && !other.Deleted && !followsRestore && (awaitsWinner || risksWrites)
	if v.Conflict {
		v.Keep, v.Yields = arbitrate(own, other, rel, afterRecovery)
	}
	// A history that never lost its quorum keeps serving, because the two leaders may never meet.
	wasLost := other.Branch.Reason == wire.Ordered && !own.Standing.KeptQuorum
	// Two forks can yield to each other, and only the loser may stop serving.
	v.Replaced = wasLost && other.Led && own.yieldsTo(other) && loses

	rankKnown := unasked || (own.Writes != 0 && other.Writes != 0)
	v.Freezes = loses && (other.Chosen || (rankKnown && (v.Automatic || own.Writes == wire.NoWrites)))
	// The backup from which the other history has started may have the commands already.
	mayRepeat := other.isRestored() && other.Seed != own.Seed
	unsafeCommands := !unasked && own.Writes != wire.NoWrites && (mayRepeat || !rel.Screens)
	v.Withholds = own.Compacted || unsafeCommands
	// The Freeze entry decides whether the commands are reproposed. A write may have preceded it, or its leader had a shorter log.
	frozeTooEarly := unsafeCommands && !own.FrozeDiscards && !own.Surfaces
	losesState := own.FrozeDiscards && own.KeepsCompacted && own.hasOwnCommands(other) && !unsafeCommands
	v.RequestsGrant = !frozeTooEarly && (other.Chosen || own.Writes == wire.NoWrites || (v.Automatic && !losesState))
	// The rank of a service depends on whether it has data.
	awaitsRank := own.Service && own.Replaying
	v.Absorbs = (own.Chosen || v.Automatic || other.Writes == wire.NoWrites) && !other.Deleted && !awaitsRank
	v.Overwritable = v.Automatic && !afterRecovery
	return v
}

// arbitrate returns [Verdict.Keep] and [Verdict.Yields] for two histories in conflict.
func arbitrate(own, other Side, rel Relation, afterRecovery bool) (keep ID, yields bool) {
	// Both sides compare the same numbers, or each could believe that it is ahead.
	own.Commands, other.Commands = own.Announced, other.Announced
	wins := own.prevails(other)
	if afterRecovery {
		wins = own.outranks(other) // the old hosts may have kept their quorum
	}
	// Nothing distinguishes production from a test that was started earlier, has more hosts, or has had more load.
	bothStored := own.OnDisk && other.OnDisk && own.Writes == other.Writes
	switch undecided := !rel.Related && bothStored && own.precedence(other) == other.precedence(own); {
	case undecided:
	case wins:
		keep = own.ID
	default:
		keep = other.ID
	}
	return keep, !wins && !own.keepsServing() && !afterRecovery && !other.Joining
}

// prevails reports whether users should rely on s while it is in conflict with o.
func (s Side) prevails(o Side) bool {
	inMemory := !s.OnDisk && !o.OnDisk
	switch {
	case s.Writes != o.Writes:
		return o.Writes == wire.NoWrites
	case s.precedence(o) != o.precedence(s):
		return s.precedence(o) > o.precedence(s)
	case s.keepsServing() != o.keepsServing():
		return s.keepsServing()
	case s.keepsServing() && s.OnDisk != o.OnDisk:
		return s.OnDisk
	// In memory, the current voters prove nothing, because graceful stops remove them.
	case s.HadVoters != o.HadVoters && !(s.OnDisk && o.OnDisk):
		return s.HadVoters
	case inMemory && s.HadVoters && s.Born != o.Born:
		return s.Born < o.Born
	case s.keepsServing():
		return s.outranks(o)
	case s.Voters != o.Voters:
		return s.Voters > o.Voters
	default:
		return Key{Commands: s.Commands, ID: s.ID}.Outranks(Key{Commands: o.Commands, ID: o.ID})
	}
}

// precedence ranks what an operator has done to put s in the place of o: a restore, a recovery, or nothing.
func (s Side) precedence(o Side) int {
	switch {
	case o.OnDisk && !s.OnDisk: // a program in memory may load a saved state at each start
		return 0
	case s.isRestored() && !o.isRestored():
		return 2
	case s.Recovered:
		return 1
	default:
		return 0
	}
}

// keepsServing reports whether s serves calls during a conflict even if the other history prevails.
func (s Side) keepsServing() bool {
	return !s.blank && (s.Service || s.Recovered || (s.OnDisk && (s.Voters > 1 || s.isRestored())))
}

func (s Side) isRestored() bool { return !s.Seed.IsZero() }

// outranks reports whether the history s absorbs the history o. It is the whole rule for the winner of a merge.
func (s Side) outranks(o Side) bool {
	switch {
	case s.Chosen != o.Chosen:
		return s.Chosen
	case s.blank != o.blank:
		return o.blank
	case s.Protected != o.Protected:
		return s.Protected
	case s.yieldsTo(o) != o.yieldsTo(s):
		return o.yieldsTo(s)
	case s.yieldsTo(o) && s.Branch.LastRecovery != o.Branch.LastRecovery:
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

// yieldsTo reports whether a forced fork of o has replaced the history s. Two forks can yield to each other.
func (s Side) yieldsTo(o Side) bool {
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

// hasOwnCommands reports whether the history s may have commands that o lacks.
func (s Side) hasOwnCommands(o Side) bool {
	if o.Branch.Reason != 0 { // only then does s report its standing
		return s.Standing.Ahead
	}
	return s.Commands > s.Branch.Base.Commands
}
