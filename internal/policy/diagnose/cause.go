package diagnose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// Cause is a fault of nodes that all of their groups report separately. Causes are comparable.
type Cause struct {
	Code             status.Code
	singular, plural string // formats for the names of the nodes
}

var (
	ticketExpired  = Cause{status.CodeNotAllowed, "the ticket of %s has expired", "the tickets of %s have expired"}
	ticketRevoked  = Cause{status.CodeNotAllowed, "the ticket of %s is revoked", "the tickets of %s are revoked"}
	ticketRejected = Cause{status.CodeNotAllowed, "%s has no valid ticket", "%s have no valid ticket"}
	votersLost     = Cause{status.CodeQuorumLost, "there is no quorum without %s", "there is no quorum without %s"}
)

// Incident is a cause with the nodes that have it and the groups that it affects.
type Incident struct {
	Cause
	// Members has one entry for each node, from any of its groups.
	Members []*status.Member
	Groups  []*status.Group
}

// Incidents has at most one incident for each cause and for each group.
type Incidents []*Incident

// FindIncidents returns the incidents in the groups that [status.Merge] has returned. A lost quorum in a single group is
// not an incident, because the group's own reason describes it better.
func FindIncidents(groups []status.Group) (all Incidents) {
	for i := range groups {
		cause, members := causeOf(&groups[i])
		if len(members) == 0 {
			continue
		}
		at := slices.IndexFunc(all, func(in *Incident) bool { return in.Cause == cause })
		if at < 0 {
			at, all = len(all), append(all, &Incident{Cause: cause})
		}
		in := all[at]
		in.Groups = append(in.Groups, &groups[i])
		for _, m := range members {
			if !in.hasNode(m.ID) {
				in.Members = append(in.Members, m)
			}
		}
	}
	return slices.DeleteFunc(all, func(in *Incident) bool { return in.Cause == votersLost && len(in.Groups) == 1 })
}

// causeOf returns the cause that affects a group, and the members that have it. It returns no members if there is none.
func causeOf(g *status.Group) (cause Cause, members []*status.Member) {
	if g.Replaced {
		return cause, nil
	}
	for i := range g.Members {
		m := &g.Members[i]
		switch own, rejected := ticketCause(ticketReport(g, m)); {
		case g.Code == status.CodeQuorumLost && m.Voter && !m.Answered && !m.Reachable:
			cause, members = votersLost, append(members, m)
		case rejected && (g.Online || g.Code == status.CodeNotAllowed):
			if len(members) > 0 && own != cause {
				own = ticketRejected
			}
			cause, members = own, append(members, m)
		}
	}
	return cause, members
}

// ticketReport returns the reason or the note in which a member reports a rejected ticket, or an empty string.
func ticketReport(g *status.Group, m *status.Member) string {
	if m.Code == status.CodeNotAllowed {
		return m.Reason
	}
	for i, note := range g.Notes { // Only the notes of the leader do not start with a name.
		if m.ID == g.Leader && CodeAt(g.NoteCodes, i) == status.CodeNotAllowed && strings.HasPrefix(note, "this node ") {
			return note
		}
	}
	return MemberNote(g, m, status.CodeNotAllowed)
}

// ticketCause reports whether a member's own ticket is rejected, and why. It has to read the text of the report, because a
// member that waits for the tickets of its peers has the same code.
func ticketCause(report string) (_ Cause, rejected bool) {
	_, own, rejected := strings.Cut(report, "the group's validators ")
	own, _, _ = strings.Cut(own, "; no bond to ")
	switch {
	case strings.Contains(own, "is revoked"):
		return ticketRevoked, rejected
	case strings.Contains(own, "token has expired"), strings.Contains(own, "ticket expired"):
		return ticketExpired, rejected
	default:
		return ticketRejected, rejected
	}
}

func (in *Incident) hasNode(node id.PeerID) bool {
	return slices.ContainsFunc(in.Members, func(m *status.Member) bool { return m.ID == node })
}

// Headline states the cause. name returns the display name of a node, and list joins names.
func (in *Incident) Headline(name func(*status.Member) string, list func([]string) string) string {
	var names []string
	for _, m := range in.Members {
		names = append(names, name(m))
	}
	return sentence(names, list, in.singular, in.plural)
}

// Effect names the affected groups. name returns the display name of a group, and list joins names.
func (in *Incident) Effect(name func(*status.Group) string, list func([]string) string) string {
	var offline, online, parts []string
	for _, g := range in.Groups {
		if g.Online {
			online = append(online, name(g))
		} else {
			offline = append(offline, name(g))
		}
	}
	if len(offline) > 0 {
		parts = append(parts, sentence(offline, list, "%s is offline", "%s are offline"))
	}
	if len(online) > 0 {
		parts = append(parts, sentence(online, list, "%s is still online", "%s are still online"))
	}
	return strings.Join(parts, "; ")
}

func sentence(names []string, list func([]string) string, singular, plural string) string {
	if len(names) == 1 {
		return fmt.Sprintf(singular, names[0])
	}
	return fmt.Sprintf(plural, list(names))
}

// Explaining returns the incident that explains a group's reason or note with the given code, or nil if there is none.
func (all Incidents) Explaining(g *status.Group, code status.Code) *Incident {
	for _, in := range all {
		if !slices.ContainsFunc(in.Groups, func(x *status.Group) bool { return x.ID == g.ID && x.History == g.History }) {
			continue
		}
		switch {
		case code == in.Code,
			code == status.CodeMemberGone && in.Cause == votersLost,
			code == status.CodeVotersMissing && in.removedVoters(g) >= g.VotersExpected-g.Voters:
			return in
		}
	}
	return nil
}

// removedVoters returns the number of the incident's nodes that could vote in a group, but do not.
func (in *Incident) removedVoters(g *status.Group) (n int) {
	for _, m := range g.Members {
		if !m.Voter && m.Preference != "Observer" && in.hasNode(m.ID) {
			n++
		}
	}
	return n
}

// Involve reports whether a node has the cause of any incident.
func (all Incidents) Involve(node id.PeerID) bool {
	return slices.ContainsFunc(all, func(in *Incident) bool { return in.hasNode(node) })
}

// Covers reports whether a note of a node only repeats that its ticket has expired.
func (all Incidents) Covers(node id.PeerID, note string) bool {
	return strings.Contains(note, "the ticket expired") &&
		slices.ContainsFunc(all, func(in *Incident) bool { return in.Cause == ticketExpired && in.hasNode(node) })
}
