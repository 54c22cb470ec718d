package core

import (
	"cmp"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/member"
)

// zoneOf returns the zone that a member's node last announced. It is empty if the node has none, or has sent no hello since
// this engine started.
func (ms *membership) zoneOf(row *member.Row) string {
	if row.Peer == ms.cfg.Self {
		return ms.cfg.Zone
	}
	if p := ms.peers[row.Peer]; p != nil {
		return p.zone
	}
	return ""
}

// minVoters returns the number of voters that the leader is certain to choose among n healthy members.
func (ms *membership) minVoters(n int) int {
	if slices.ContainsFunc(ms.table.All(), func(row *member.Row) bool { return ms.zoneOf(row) != "" }) {
		n = min(n, member.MinZoneVoters)
	}
	return member.TargetVoters(n, ms.policy.MaxVoters)
}

// yieldIfSurplus transfers leadership if the placement by zone has no vote for this member. It first waits for yieldDelay,
// because a successor ignores the transfer until it has applied the latest configuration change.
func (l *leaderState) yieldIfSurplus(states []member.State) {
	if !member.LeaderIsSurplus(states, l.r.confChanger.voterLimit()) {
		l.surplusSince = 0
		return
	}
	l.surplusSince = cmp.Or(l.surplusSince, l.now)
	// A transfer blocks proposals while it is in progress, so a failed one is not repeated at once.
	triedRecently := l.lastTransfer != 0 && l.now-l.lastTransfer < yieldInterval
	if l.now-l.surplusSince >= yieldDelay && !triedRecently {
		to, _ := member.Successor(states)
		l.transferTo(to)
	}
}
