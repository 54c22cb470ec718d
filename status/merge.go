package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
)

// Network is what the nodes of a network say, put together.
type Network struct {
	ID        id.ID      `json:"id"`
	Name      string     `json:"name,omitempty"` // as the one who asked calls it
	At        time.Time  `json:"at"`             // by the clock of the one who asked
	Nodes     []Peer     `json:"nodes"`
	Groups    []Group    `json:"groups"`    // those with notes first; a group has several elements while it has several histories
	Streams   []Stream   `json:"streams"`   // producers before consumers
	Functions []Function `json:"functions"` // those that are served before callers
	Notes     []string   `json:"notes"`     // of the one who asked
	NoteCodes []Code     `json:"note_codes,omitempty"`
}

// Merge puts together which nodes there are and what those that were asked have answered. Nodes have their Problem set if
// they have not.
//
// A group is shown as its leader sees it or, without a leader, as the member does that has applied most. Each member
// that has answered speaks for itself. Notes say what is wrong: each member that is offline, cannot be reached or has
// not answered, fewer voters than expected, and a second leader.
func Merge(nodes []Peer, answers []Node) Network {
	out := Network{Nodes: slices.Clone(nodes), Groups: []Group{}, Streams: []Stream{}, Functions: []Function{}, Notes: []string{}}
	said := make(map[id.PeerID]*Node, len(answers))
	for i := range answers {
		said[answers[i].ID] = &answers[i]
	}
	for i := range out.Nodes {
		n := &out.Nodes[i]
		if a := said[n.ID]; a != nil {
			n.Answered, n.Problem, n.ProblemCode = true, "", ""
			n.Version, n.Known, n.Reach, n.Connections = a.Version, a.Known, a.Reach, a.Connections
			n.Notes, n.NoteCodes = cloneNotes(a.Notes, a.NoteCodes)
			for _, lost := range a.Peers {
				if !lost.Lost.IsZero() && said[lost.ID] != nil { // otherwise that peer's Problem says enough
					n.addNote(CodeUnreachable, "cannot reach "+lost.Label())
				}
			}
			if a.Omitted > 0 {
				n.addNote(CodeStatusTruncated, fmt.Sprintf("its status omits %d groups, streams or peers", a.Omitted))
			}
		}
	}
	slices.SortFunc(out.Nodes, func(a, b Peer) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID)) })
	out.Groups = mergeGroups(out.Nodes, answers)
	for _, a := range answers {
		out.Streams = append(out.Streams, a.Streams...)
		out.Functions = append(out.Functions, a.Functions...)
	}
	slices.SortStableFunc(out.Streams, func(a, b Stream) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID), -compareBool(a.Producer, b.Producer), a.Node.Compare(b.Node), cmp.Compare(a.Items, b.Items))
	})
	slices.SortStableFunc(out.Functions, func(a, b Function) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID), -compareBool(a.Serves, b.Serves), a.Node.Compare(b.Node), cmp.Compare(a.Calls, b.Calls))
	})
	return out
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	default:
		return -1
	}
}

// view is a group as one member sees it.
type view struct {
	by *Node
	*Group
}

func mergeGroups(nodes []Peer, answers []Node) []Group {
	groups := make(map[id.ID][]view)
	for i := range answers {
		for j := range answers[i].Groups {
			g := &answers[i].Groups[j]
			groups[g.ID] = append(groups[g.ID], view{&answers[i], g})
		}
	}
	out := []Group{}
	for _, views := range groups {
		// Who leads, or knows most, comes first.
		slices.SortFunc(views, func(a, b view) int {
			return cmp.Or(-compareBool(a.leads(), b.leads()), -cmp.Compare(a.Term, b.Term), -compareBool(a.Online, b.Online),
				-cmp.Compare(a.Applied, b.Applied), a.by.ID.Compare(b.by.ID))
		})
		for len(views) > 0 {
			history := views[0].History
			// Members without a history join the first.
			mine := slices.DeleteFunc(slices.Clone(views), func(v view) bool { return v.History != history && v.History != "" })
			views = slices.DeleteFunc(views, func(v view) bool { return v.History == history || v.History == "" })
			out = append(out, mergeViews(nodes, mine))
		}
	}
	markRivals(out)
	slices.SortFunc(out, func(a, b Group) int {
		return cmp.Or(cmp.Compare(a.Urgency(), b.Urgency()), -compareBool(len(a.Notes) > 0, len(b.Notes) > 0),
			cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID), cmp.Compare(a.History, b.History))
	})
	return out
}

func (v view) leads() bool { return v.Role == "leader" }

// mergeViews puts together what members of one history say. The first speaks for the group.
func mergeViews(nodes []Peer, views []view) Group {
	first := views[0]
	g := *first.Group
	g.Role, g.Failed = "", ""
	g.Members = slices.Clone(g.Members)
	g.Notes, g.NoteCodes = cloneNotes(g.Notes, g.NoteCodes)
	if first.Failed != "" {
		g.Online, g.Reason = false, first.Failed
	}
	for _, v := range views {
		if g.Collection.Kind == "" {
			g.Collection = v.Collection
		}
		if v.Replaced && !g.Replaced { // what one member knows is final
			g.Online, g.Replaced, g.Reason, g.Code = false, true, v.Reason, CodeReplaced
		}
		at := slices.IndexFunc(g.Members, func(m Member) bool { return m.ID == v.by.ID })
		if at < 0 {
			at = len(g.Members)
			g.Members = append(g.Members, Member{ID: v.by.ID, Name: v.by.Name, Durable: v.Durable, Reachable: true})
		}
		g.Members[at].speak(v, first.Applied)
	}
	slices.SortFunc(g.Members, func(a, b Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID)) })
	if g.Replaced {
		g.Notes, g.NoteCodes = []string{}, nil
		return g // who is missing does not matter any more
	}
	for i := range g.Members {
		m := &g.Members[i]
		if code, note := m.note(g.Online, nodes); note != "" {
			g.addNote(code, note)
		}
	}
	if lacks := g.VotersExpected - g.Voters; g.Online && lacks > 0 {
		g.addNote(CodeVotersMissing, fmt.Sprintf("the group has %d of %d expected voters: start %s",
			g.Voters, g.VotersExpected, humanize.Count(lacks, "more member")))
	}
	for _, v := range views[1:] {
		if v.leads() && first.leads() && v.Online {
			g.addNote(CodeStaleLeader, fmt.Sprintf("%s still acts as the leader of the earlier term %d", v.by.Label(), v.Term))
		}
		for i, note := range v.Notes {
			if !slices.Contains(g.Notes, note) {
				g.addNote(codeAt(v.NoteCodes, i), v.by.Label()+": "+note)
			}
		}
	}
	return g
}

// speak takes over what a member says of itself.
func (m *Member) speak(v view, leader uint64) {
	m.Answered, m.Role, m.Online, m.Applied = true, v.Role, v.Online, v.Applied
	m.Reason, m.Code = v.Reason, v.Code
	if v.Failed != "" {
		m.Role, m.Online, m.Reason = "failed", false, v.Failed
	}
	m.Behind = 0
	if leader > v.Applied {
		m.Behind = leader - v.Applied
	}
}

// note returns a note about the member and its code, or an empty note if the member is healthy.
func (m *Member) note(groupOnline bool, nodes []Peer) (Code, string) {
	switch {
	case m.Answered && m.Online, m.Answered && !groupOnline && m.Role != "failed":
		return "", "" // The group's reason covers an offline member.
	case m.Answered:
		return cmp.Or(m.Code, CodeUnknown), m.Label() + " is offline: " + m.Reason
	}
	i := slices.IndexFunc(nodes, func(n Peer) bool { return n.ID == m.ID })
	switch {
	case i < 0 && m.Reachable:
		return CodeMemberUnlisted, m.Label() + " is connected, but is not listed in the network"
	case i < 0:
		return CodeMemberGone, m.Label() + " is not in the network" + seen(m.Seen)
	case nodes[i].Answered:
		return CodeMemberNotJoined, m.Label() + " is a member, but has not joined the group since it started"
	}
	code, problem := cmp.Or(nodes[i].ProblemCode, CodeUnreachable), nodes[i].Problem
	if m.Reachable {
		return code, m.Label() + " is connected to other members, but does not respond to this node: " + problem
	}
	return code, m.Label() + " does not respond: " + problem
}

func (g *Group) addNote(code Code, text string) {
	g.Notes, g.NoteCodes = append(g.Notes, text), append(g.NoteCodes, code)
}

func (p *Peer) addNote(code Code, text string) {
	p.Notes, p.NoteCodes = append(p.Notes, text), append(p.NoteCodes, code)
}

// cloneNotes copies notes and their codes. The copy has exactly one code for each note, so both lists can be extended.
func cloneNotes(notes []string, codes []Code) ([]string, []Code) {
	var aligned []Code
	for i := range notes {
		aligned = append(aligned, codeAt(codes, i))
	}
	return slices.Clone(notes), aligned
}

// codeAt returns the code of the i-th note, or [CodeUnknown] if the note has none.
func codeAt(codes []Code, i int) Code {
	if i < len(codes) {
		return codes[i]
	}
	return CodeUnknown
}

func seen(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return ", last seen at " + humanize.Moment(at)
}

// markRivals notes which groups have several histories.
func markRivals(groups []Group) {
	histories := make(map[id.ID]int)
	conflict := make(map[id.ID]bool)
	for _, g := range groups {
		histories[g.ID]++
		conflict[g.ID] = conflict[g.ID] || len(g.Conflicts) > 0
	}
	for i := range groups {
		if n := histories[groups[i].ID]; n > 1 && !conflict[groups[i].ID] { // members report a conflict themselves
			groups[i].addNote(CodeSplitBrain, fmt.Sprintf(
				"the group has %d histories, which merge when their members connect; this one is %s", n, groups[i].History))
		}
	}
}
