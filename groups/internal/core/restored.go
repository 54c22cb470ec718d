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
	switch {
	case !rc.inHistory():
		return false
	case rc.cfg.Durable: // only an operator may discard data on disk
		return false
	case rc.joining(): // it does not know the current voters yet
		return false
	case rc.lead != 0 || rc.now-rc.r.leaderChangedAt < rc.cfg.ElectionTimeout: // a short time without a leader is only an election
		return false
	}
	return !slices.ContainsFunc(rc.table.All(), func(row *member.Row) bool {
		p := rc.peers[row.Peer]
		// A restored host may have the key of a voter, so a bond counts only until a hello shows that the peer is not in this history.
		mayBeMember := p.isUp() && (!p.introduced() || p.announcesHistory(rc.historyID))
		return row.Voter && (row.ID == rc.self || mayBeMember)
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
		// This member must not discard its state before a leader can admit it.
		leaderReachable := p.introduced() && !h.Leader.IsZero() && rc.bondedWith(h.Leader)
		if !leaderReachable {
			return false
		}
		// A related history, such as a fork, has the same seed as this history, but is no new restore.
		return !rc.related(h, rc.historyID, rc.ancestry.Parents) && !wire.SeedOf(h.Parents).IsZero()
	})) > 0
}

// followRestore discards this member's history, and joins the restored history as a new member.
func (rc *recoverer) followRestore() {
	rc.out.Events = append(rc.out.Events, Event{Kind: EventSuperseded, From: rc.historyID, Commands: rc.userIndex})
	rc.r.rejoin()
}
