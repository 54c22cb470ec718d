package core

import (
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/recovery"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// What this node sees of the other members is judged here and nowhere else. Every member has a view, from which package
// recovery tells whether there is a majority. A leader knows more: member states, from which package member plans
// changes.

// view returns what this node sees of all members, in the order of the table.
func (r *membership) view() recovery.View {
	if r.table == nil {
		return nil
	}
	rows := r.table.All()
	v := make(recovery.View, len(rows))
	for i, row := range rows {
		v[i] = r.see(row)
	}
	return v
}

// see returns what this node sees of a member.
func (r *membership) see(row *member.Row) recovery.Member {
	m := recovery.Member{ID: row.ID, Peer: row.Peer, Voter: row.Voter, Durable: row.Durable, Dead: r.provenDead(row)}
	m.Here = row.ID == r.self
	m.Known = m.Here
	if p := r.peers[row.Peer]; p != nil {
		m.Seen = p.seen
		m.Here = m.Here || p.up && m.Dead == ""
		m.Known = m.Known || m.Here && p.hello != nil // of another member it would be proof
	}
	return m
}

// provenDead returns why a member will never act again under its id, empty while that is not proven.
func (r *membership) provenDead(row *member.Row) string {
	if row.ID == r.self {
		return ""
	}
	if why := r.deadMembers[row.ID]; why != "" {
		return why
	}
	if r.over[row.Nonce] && !row.Durable {
		return "its process has exited"
	}
	if row.Peer == r.cfg.Self {
		return "restarted without its log" // that was this node, in an earlier life
	}
	p := r.peers[row.Peer]
	if p == nil || !p.up || p.hello == nil {
		return ""
	}
	elsewhere := !p.hello.HistoryID.IsZero() && p.hello.HistoryID != r.historyID
	switch {
	case p.hello.Member == row.ID && elsewhere:
		return "joined another history before it started in this history" // who goes over later takes a new id
	case p.hello.Member == row.ID:
		return ""
	case p.hello.Nonce != row.Nonce:
		return "restarted without its log"
	default:
		return "rejoined as another member"
	}
}

// membersChanged has everything looked at again that depends on which members there are, and on what is known of them.
func (r *Replica) membersChanged() {
	r.statusChanged()
	r.recovering.look = true
	r.changes.due()
}

// outsider reports whether a peer is not part of this member's history, as far as is known.
func (r *membership) outsider(p *peer) bool {
	return p.hello == nil || p.hello.HistoryID != r.historyID
}

// volatile reports whether a member is in memory and wants no vote where others have a durable log. Of one that this
// member has not heard that is not known.
func (r *membership) volatile(row *member.Row) bool {
	switch p := r.peers[row.Peer]; {
	case row.Durable:
		return false
	case row.ID == r.self:
		return !r.cfg.VoteInMemory
	default:
		return p != nil && (p.hello != nil || p.condition != 0) && p.condition&wire.Votes == 0
	}
}

// wish is how much a member wants to lead.
type wish struct {
	member     uint64
	preference uint8
}

// preference returns how much a member wants to lead, as it has said last. The log has what it said when it joined, which
// counts until this member has heard from it.
func (r *membership) preference(row *member.Row) uint8 {
	p := r.peers[row.Peer]
	switch {
	case row.ID == r.self:
		return uint8(r.cfg.Preference)
	case p != nil && p.wish.member == row.ID:
		return p.wish.preference
	default:
		return row.Preference
	}
}

// closing reports whether a member has said that its process ends, and has not been back since.
func (r *membership) closing(row *member.Row) bool {
	p := r.peers[row.Peer]
	return p != nil && p.condition&wire.Closing != 0
}
