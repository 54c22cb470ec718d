package core

import (
	"cmp"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// A member in memory forgets its history when it restarts. A quorum of such members can therefore bootstrap a second history on
// hosts that cannot reach this one, and would not know it. A history in memory serves no calls while that many are absent.

// updateOutnumbered determines whether the absent expected members could form a quorum.
func (ms *membership) updateOutnumbered() {
	// On one host, the registry shows the history to every new process.
	applies := ms.cfg.SpansHosts && ms.inHistory() && !ms.table.Durable() && ms.policy.Available == 0
	tooFew := applies && ms.presentMembers() < ms.neededMembers()
	ms.regrown = ms.regrown || (applies && !tooFew)
	// An operator has declared the absent members lost. That order does not cover members that are lost later.
	justRecovered := len(ms.ancestry.Parents) > 0 && ms.ancestry.Parents[0].Reason == wire.Ordered && !ms.regrown
	if outnumbered := tooFew && !justRecovered; outnumbered != ms.outnumbered {
		ms.outnumbered = outnumbered
		ms.statusChanged()
	}
}

// expectedMembers returns the number with which absent members would restart. That is this member's own, if it has one, because the
// log has the number of the first start.
func (ms *membership) expectedMembers() int { return cmp.Or(int(ms.cfg.OwnNumber), ms.policy.Expect) }

// adoptNumber lets a committed call of Configure replace the own number of a running member. old is the policy before the call.
func (ms *membership) adoptNumber(old Policy) {
	changed := (&PolicyUpdate{PartMaxVoters | PartMerge | PartAvailable, ms.policy}).Diff(old)
	// A call that changes nothing else can only have set the number, perhaps to the value in the log.
	if setsNumber := ms.policy.Expect != old.Expect || changed == 0; setsNumber && ms.policy.Change != old.Change && !ms.joining() {
		ms.cfg.OwnNumber = int32(ms.policy.Expect)
	}
}

// neededMembers returns the fewest members that leave too few expected ones for another bootstrap.
func (ms *membership) neededMembers() int {
	return ms.expectedMembers() - genesis.Quorum(ms.expectedMembers()) + 1
}

// presentMembers counts the members that could vote in a bootstrap after a restart. Only the leader needs a bond to each of them, so
// the other members count all that it has not removed yet.
func (ms *membership) presentMembers() (n int) {
	for _, row := range ms.table.All() {
		if ms.preference(row) != member.Observer && (!ms.isLeader() || ms.viewOf(row).Reachable) {
			n++
		}
	}
	return n
}

// outnumberedReason explains why an outnumbered history is offline.
func (ms *membership) outnumberedReason() reason.Reason {
	return reason.Newf(status.CodeTooFewMembers, "only %d of %d expected members are present, and the others could start the group a "+
		"second time because it is in memory; start %d more; to stay smaller, replace all members with ones that have a lower number",
		ms.presentMembers(), ms.expectedMembers(), ms.neededMembers()-ms.presentMembers())
}
