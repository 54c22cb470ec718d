package core

import (
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// When all hosts with a store are lost, programs with a replica in memory may keep running. Their history has no voter left, so
// it can neither admit the restored members nor merge with their history. Such a member announces that it is stranded. Restored
// members bootstrap in spite of it, and it discards its state for their history once that has a leader.
//
// A stranded member does not vote, so discarding its state cannot affect a quorum that still exists behind a partition.

// stranded reports whether this member is a non-voter in memory that has neither a leader nor a bond to a voter.
func (rc *recoverer) stranded() bool {
	if !rc.inHistory() || rc.cfg.Durable || rc.joining() || rc.lead != 0 || rc.now-rc.r.leaderChangedAt < rc.cfg.ElectionTimeout {
		return false
	}
	return !slices.ContainsFunc(rc.table.All(), func(row *member.Row) bool {
		p := rc.peers[row.Peer]
		return row.Voter && (row.ID == rc.self || (p.isUp() && (!p.introduced() || p.hello.HistoryID == rc.historyID)))
	})
}

// supersedes reports whether this member's backup replaces the history of a peer.
func (j *joiner) supersedes(h *wire.Hello) bool {
	return j.cfg.Restored && h.Condition&wire.Stranded != 0
}

// replacedByRestore reports whether this member is stranded, and can reach the leader of an unrelated history that started from a
// backup.
func (rc *recoverer) replacedByRestore() bool {
	if !rc.stranded() || rc.r.departure.active {
		return false
	}
	return len(rc.bondedIf(func(p *peer) bool {
		h := p.hello
		return h != nil && !h.Leader.IsZero() && rc.bondedWith(h.Leader) && !rc.related(h, rc.historyID, rc.ancestry.Parents) &&
			!wire.SeedOf(h.Parents).IsZero()
	})) > 0
}

// followRestore discards this member's history, and joins the restored history as a new member.
func (rc *recoverer) followRestore() {
	rc.out.Events = append(rc.out.Events, Event{Kind: EventSuperseded, From: rc.historyID, Commands: rc.userIndex})
	rc.r.rejoin()
}
