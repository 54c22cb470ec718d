package core

import "github.com/mosaik-go/mosaik/groups/internal/member"

// Flaws are bugs that the engine has on request, so that the simulator can show that its checks find them. All are off
// outside of it.
type InjectedBugs struct {
	UngatedReads       bool // a new leader answers reads before an entry of its own term is committed
	UnconfirmedReads   bool // a leader answers reads without hearing from a majority
	ApplyDuplicates    bool // a call that the log holds twice counts twice
	AcceptDuplicates   bool // a leader takes a call again that it has already
	AcceptGaps         bool // a leader takes calls before those that precede them
	UnsafeRemoval      bool // a leader proposes any removal at once, whether the other voters are there or not
	UnsafeExpel        bool // a leader takes out any member that is not wanted, even if it is there or needed
	IgnoreStalledDisks bool // members take no notice of disks that do not confirm writes
	BreakPromises      bool // members vote although a leader has a lease
	KeepLease          bool // a leader that has told another member to take over keeps its lease
	ForgetBallot       bool // a durable member that restarts does not know what it promised to founders
	NoLeaseMargin      bool // members stand for election the moment that their promise ends: no flaw, but the hardest case for leases
	AllVote            bool // a leader gives votes to members in memory beside those on disk, as v0.2 does
	MergeAll           bool // members know of no conflicts between histories, as in v0.3

	DirectWithFourVoters bool // one voter confirms a direct round although there are four
	UngatedDirect        bool // a new leader allows direct rounds before an entry of its own term is committed
	DirectWithoutOffset  bool // the read index of a direct round lacks the offset of the history
}

// hastyPlan takes out the first voter that is not healthy, whatever the plan was.
func hastyPlan(states []member.State, op member.Op, ok bool) (member.Op, bool) {
	for _, m := range states {
		if m.Voter && !m.Healthy && !m.Leader {
			hasty := member.Op{Kind: member.Remove}
			hasty.Member.ID = m.ID
			return hasty, true
		}
	}
	return op, ok
}

// rashPlan takes out the first member that a user wants to be taken out, whatever the plan was.
func (c *changes) rashPlan(op member.Op, ok bool) (member.Op, bool) {
	for _, row := range c.table.All() {
		if c.unwanted(row.Peer) && row.ID != c.self {
			rash := member.Op{Kind: member.Remove}
			rash.Member.ID = row.ID
			return rash, true
		}
	}
	return op, ok
}
