package core

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/recovery"
)

// voterChange keeps a change of the voters out of the status until any quorum of the new voters can elect a leader.
//
// A member uses a configuration only once it knows that the change is committed. Until then it needs a quorum of the previous
// voters, which a quorum of an odd number of new voters may not include. The leader therefore follows such a change with an empty
// entry. Every member stores that entry together with a commit index that covers the change. Once the entry is committed, each
// quorum has a member that knows of the change, also after a crash of all members.
//
// A removed member receives no further entries. If only one voter remains and that voter is durable, the removed member
// keeps its ID and its log until the leader confirms the removal, also across restarts. If the last voter loses the commit
// in a power failure, it learns of it again from the removed member's hello.
type voterChange struct {
	component
	previous *member.Row   // the changed member as it was before; nil if the change has settled
	entry    uint64        // on the leader, the raft index of the empty entry, or zero
	waited   time.Duration // time for which this follower has had all commits without that entry
}

// onChange handles a committed entry that has changed the vote of a member.
func (v *voterChange) onChange(previous member.Row) {
	// A follower that has not heard from a leader, as during a replay, cannot expect the empty entry.
	settles := v.isLeader() || v.peers[v.leaderPeer()].hasSentHello()
	if v.table.Get(v.self) == nil {
		// A member outside the table waits only for the confirmation of its own removal, and only if the last voter may need it.
		settles = previous.ID == v.self && !v.r.departure.confirmed && v.hasSoleDurablePartner()
	}
	needsWait := v.table.Voters()%2 == 1 // a quorum of an even number of voters includes a quorum of the previous voters
	if settles && needsWait && !v.cfg.Bugs.ForgetPromotions {
		v.previous = &previous
	}
}

// onResumed resumes the wait of a member whose removal is in the snapshot from which it restarts. That member was a voter,
// because other members give up their IDs as soon as they deliver their removal.
func (v *voterChange) onResumed() {
	if v.table.WasRemoved(v.self) {
		v.onChange(member.Row{Member: v.selfMember(), Voter: true})
	}
}

// removesSelf reports whether the change that has not settled is this member's removal.
func (v *voterChange) removesSelf() bool { return v.previous != nil && v.table.Get(v.self) == nil }

// hasSoleDurablePartner reports whether there is only one other voter, and it has a durable log. That voter needs this member's vote
// after a power failure, until it has synced the commit of the removal.
func (v *voterChange) hasSoleDurablePartner() bool {
	others := slices.DeleteFunc(v.table.All(), func(row *member.Row) bool { return !row.Voter || row.ID == v.self })
	return len(others) == 1 && others[0].Durable
}

// awaitsLastVoter reports whether the last voter may still return and confirm this member's removal. That is not expected if the
// voter is proven dead, or if the group continues in another history.
func (v *voterChange) awaitsLastVoter() bool {
	// A peer in another history counts only if it has a leader, because only then can this member continue there.
	inOtherHistory := func(p *peer) bool { return p.introduced() && v.isOutsider(p) && !p.hello.Leader.IsZero() }
	return v.removesSelf() && !v.view().QuorumLost() && len(v.bondedIf(inOtherHistory)) == 0
}

// needsLeaderConfirmation reports whether this member must ignore other members' notices of its removal. They cannot know whether
// the last voter has synced it. After a canceled departure, the entry that takes this member's vote may not be applied here yet.
func (v *voterChange) needsLeaderConfirmation() bool {
	if v.resumed && v.replaying() {
		return true // the member table is outdated, and the sender repeats its notice after each hello
	}
	if !v.reportsVote() || !v.hasSoleDurablePartner() {
		return false
	}
	pending, _, _ := v.r.recoverer.pendingChanges() // a failed log stops the engine
	// The removal of this member may be requested, delivered, or in the log but not delivered yet.
	return v.r.departure.isLeaving() || v.removesSelf() || slices.Contains(pending, recovery.Change{Member: v.self})
}

// work appends the empty entry on the leader, and ends the wait as soon as a quorum has stored it or the departure is confirmed.
func (v *voterChange) work() {
	switch {
	case v.removesSelf() && v.r.departure.confirmed:
		v.settle()
	case v.previous == nil || !v.isLeader():
	case v.entry == 0:
		appended := v.rn.Propose(nil) && v.r.syncRaft()
		if appended && v.previous != nil { // the change may have settled during syncRaft
			v.entry, _ = v.log.LastIndex() // a failed log stops the engine
		}
	case v.entry != 0 && v.commitIndex >= v.entry:
		v.settle()
	}
}

// onEmptyEntry handles a committed empty entry. The first entry of a term proves nothing, because its leader may not have known of
// the commit of the change. Neither does any entry that a removed member receives, because it was sent before the leader applied
// the removal.
func (v *voterChange) onEmptyEntry(e *raftpb.Entry) {
	if v.previous == nil || v.removesSelf() {
		return
	}
	if before, err := v.log.Term(e.GetIndex() - 1); err != nil || before == e.GetTerm() { // an unreadable term must not prolong the wait
		v.settle()
	}
}

// tick ends the wait of a follower whose leader appends no empty entry, as after a restart.
func (v *voterChange) tick() {
	if v.previous == nil || v.removesSelf() {
		return // a removed member waits for its confirmation without a time limit
	}
	if !v.following() || v.delivered < v.leaderCommit {
		return // the entry may still come from the next leader, or be among the undelivered entries
	}
	v.waited += v.cfg.Tick
	if v.waited >= v.r.durableTimeout(2*stallLimit(&v.cfg, 0)) {
		v.settle()
	}
}

func (v *voterChange) idle() bool { return v.previous == nil }

// settle ends the wait. A later configuration change and a snapshot also do that.
func (v *voterChange) settle() {
	if v.previous != nil {
		*v = voterChange{component: v.component}
		v.statusChanged()
	}
}

// reportedRows returns the members as the status shows them.
func (v *voterChange) reportedRows() []*member.Row { return v.table.AllWith(v.previous) }

// reportsVote reports whether the status shows this member as a voter.
func (v *voterChange) reportsVote() bool {
	if v.previous != nil && v.previous.ID == v.self {
		return v.previous.Voter
	}
	return v.isVoter()
}
