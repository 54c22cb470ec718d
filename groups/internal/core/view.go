package core

import (
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/recovery"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// This file derives the local view of the other members. Package recovery uses the view to decide whether there is a
// quorum. The leader has more detailed member states (see health.go), from which package member plans changes.

// view returns the local view of all members, in table order.
func (ms *membership) view() recovery.View {
	if ms.table == nil {
		return nil
	}
	rows := ms.table.All()
	v := make(recovery.View, len(rows))
	for i, row := range rows {
		v[i] = ms.viewOf(row)
	}
	return v
}

// viewOf returns the local view of one member.
func (ms *membership) viewOf(row *member.Row) recovery.Member {
	m := recovery.Member{ID: row.ID, Peer: row.Peer, Voter: row.Voter, Durable: row.Durable, Dead: ms.provenDead(row)}
	m.Reachable = row.ID == ms.self
	m.Confirmed = m.Reachable
	if p := ms.peers[row.Peer]; p != nil {
		m.LastContact = p.lastSeen
		m.Reachable = m.Reachable || (p.up && m.Dead == "")          // the bond may belong to a later member on the same node
		m.Confirmed = m.Confirmed || (m.Reachable && p.introduced()) // a hello for another member ID would have proven it dead
	}
	return m
}

// provenDead returns the proof that a member will never act under its ID again, or an empty string if there is none.
func (ms *membership) provenDead(row *member.Row) string {
	if row.ID == ms.self {
		return ""
	}
	if reason := ms.deadMembers[row.ID]; reason != "" {
		return reason
	}
	if ms.hasExited(row) {
		return "its process has exited"
	}
	if row.Peer == ms.cfg.Self {
		return "restarted without its log" // a previous run of this node
	}
	p := ms.peers[row.Peer]
	if !p.introduced() {
		return ""
	}
	elsewhere := !p.hello.HistoryID.IsZero() && p.hello.HistoryID != ms.historyID
	switch {
	case p.hello.Member == row.ID && elsewhere:
		return "joined another history before it started in this history" // a member that moves later takes a new ID
	case p.hello.Member == row.ID:
		return ""
	case p.hello.Nonce != row.Nonce:
		return "restarted without its log"
	default:
		return "rejoined as another member"
	}
}

// hasExited reports whether a member has lost its log because its process has exited.
func (ms *membership) hasExited(row *member.Row) bool { return ms.exited[row.Nonce] && !row.Durable }

// membersChanged invalidates everything that depends on the members and their state.
func (r *Replica) membersChanged() {
	r.statusChanged()
	r.noteVoters()
	r.recoverer.recheck = true
	r.confChanger.schedulePlan()
}

// isOutsider reports whether a peer is not known to be part of this member's history.
func (ms *membership) isOutsider(p *peer) bool {
	return !p.announcesHistory(ms.historyID)
}

// isVolatile reports whether a member has no durable log and declines to vote if other members have one. It returns
// false for a member that has never sent a hello.
func (ms *membership) isVolatile(row *member.Row) bool {
	switch p := ms.peers[row.Peer]; {
	case row.Durable:
		return false
	case row.ID == ms.self:
		return !ms.cfg.VoteInMemory
	default:
		// The condition outlives the bond, so a disconnected member counts as it last announced.
		return p.hasSentHello() && !p.announces(wire.WantsVote)
	}
}

// statedPreference is the Preference from a member's last hello.
type statedPreference struct {
	member     uint64
	preference uint8
}

// preference returns the Preference that a member last announced. Until its first hello arrives, the value that the log
// recorded when it joined applies.
func (ms *membership) preference(row *member.Row) uint8 {
	p := ms.peers[row.Peer]
	switch {
	case row.ID == ms.self:
		return uint8(ms.cfg.Preference)
	case p != nil && p.preference.member == row.ID: // the hello may be from another member on the same node
		return p.preference.preference
	default:
		return row.Preference
	}
}

// isClosing reports whether a member has announced a graceful shutdown and has not returned since.
func (ms *membership) isClosing(row *member.Row) bool {
	return ms.peers[row.Peer].announces(wire.Closing)
}
