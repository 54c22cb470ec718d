package core

import "github.com/mosaik-go/mosaik/groups/internal/member"

// InjectedBugs enables deliberate bugs, so that the simulator can prove that its checks detect them. All are off
// outside of tests.
type InjectedBugs struct {
	UngatedReads       bool // a new leader serves reads before it commits an entry of its term
	UnconfirmedReads   bool // a leader serves reads without confirmation from a quorum
	ApplyDuplicates    bool // a call that is in the log twice is applied twice
	AcceptDuplicates   bool // a leader accepts a call that it already has
	AcceptGaps         bool // a leader accepts calls out of order
	UnsafeRemoval      bool // a leader proposes removals without checking that the other voters are alive
	UnsafeExpel        bool // a leader expels a member even if it is connected or needed
	IgnoreStalledDisks bool // members ignore disks that do not confirm writes
	BreakPromises      bool // members vote while a leader holds a lease
	KeepLease          bool // a leader keeps its lease during a leadership transfer
	ForgetBallot       bool // a durable member forgets its bootstrap ballot on restart
	NoLeaseMargin      bool // members campaign as soon as their promise expires: no bug, but the worst case for leases
	AllVote            bool // a leader promotes volatile members alongside durable ones
	MergeAll           bool // members do not detect history conflicts
	ForgetHistories    bool // an unjoined member forgets a history when its peers disconnect
	EraseWhenRemoved   bool // a removed member erases its log immediately
	ForgetPromotions   bool // new voters are reported at once, and the commit of a promotion is not synced
	HastyElections     bool // elections do not wait for the disks
	ReadyWithoutVote   bool // a new member is ready before it has the vote that the group needs
	KeepSilentVoters   bool // a silent voter keeps its vote while another voter departs
	SkipClaims         bool // a member bootstraps without a claim
	UndoRecoveries     bool // a recovered history loses a merge with the history that it has replaced
	TrustOldCopies     bool // members forget how far the stores of their peers have come

	DirectWithFourVoters bool // one voter confirms a direct round although there are four
	UngatedDirect        bool // a new leader allows direct rounds before an entry of its own term is committed
	DirectWithoutOffset  bool // the read index of a direct round lacks the offset of the history
	ConfirmAnyTerm       bool // a read request from another term confirms the leader
	JoinSentReads        bool // a read joins a request that has been sent

	ReadAtCommit     bool // strong reads ignore the announced entries
	AnnounceUnsynced bool // a leader announces entries before they are durable
	CommitUnsynced   bool // a follower commits announced entries before they are durable
	AnnounceChanges  bool // a leader announces entries during a change of the voters
}

// unsafeRemovalPlan overrides the plan with the removal of the first unhealthy voter.
func unsafeRemovalPlan(states []member.State, op member.Op, ok bool) (member.Op, bool) {
	for _, m := range states {
		if m.Voter && !m.Healthy && !m.Leader {
			removal := member.Op{Kind: member.Remove}
			removal.Member.ID = m.ID
			return removal, true
		}
	}
	return op, ok
}

// unsafeExpelPlan overrides the plan with the removal of the first member that a user asked to expel.
func (c *confChanger) unsafeExpelPlan(op member.Op, ok bool) (member.Op, bool) {
	for _, row := range c.table.All() {
		if c.isExpelled(row.Peer) && row.ID != c.self {
			removal := member.Op{Kind: member.Remove}
			removal.Member.ID = row.ID
			return removal, true
		}
	}
	return op, ok
}
