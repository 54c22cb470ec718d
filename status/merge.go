package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// Network combines the status of all nodes of a network. [Merge] leaves ID, Name, At and the notes to its caller.
type Network struct {
	ID id.ID `json:"id"`
	// Name is the name by which the requesting node knows the network.
	Name string `json:"name,omitempty"`
	// At is when the status was taken, by the clock of the requesting node.
	At time.Time `json:"at"`
	// Nodes is sorted by name.
	Nodes []Peer `json:"nodes"`
	// Groups has one element per history. Offline groups come first, then groups with notes. Replaced groups come
	// last.
	Groups []Group `json:"groups"`
	// Streams is sorted by name, with producers before consumers.
	Streams []Stream `json:"streams"`
	// Functions is sorted by name, with handlers before callers.
	Functions []Function `json:"functions"`
	// Notes has the notes of the requesting node.
	Notes []string `json:"notes"`
	// NoteCodes has the code of each element of Notes, in the same order.
	NoteCodes []Code `json:"note_codes,omitempty"`
}

// Merge combines a list of nodes with the status that some of them have reported. The caller sets Problem and
// ProblemCode for the nodes that have not responded. Merge does not modify its arguments.
//
// A group is described as its leader sees it. Without a leader, the view of the most advanced member is used. The
// details of each responding member come from its own report. Merge adds notes about members that are offline,
// unreachable or unresponsive, about missing voters, about a second leader, and about multiple histories. A member that
// reports a lost quorum while its group is online gets [CodeLeaderUnreachable].
func Merge(nodes []Peer, responses []Node) Network {
	out := Network{Nodes: slices.Clone(nodes), Groups: []Group{}, Streams: []Stream{}, Functions: []Function{}, Notes: []string{}}
	byID := make(map[id.PeerID]*Node, len(responses))
	for i := range responses {
		byID[responses[i].ID] = &responses[i]
	}
	for i := range out.Nodes {
		n := &out.Nodes[i]
		if a := byID[n.ID]; a != nil {
			n.Answered, n.Problem, n.ProblemCode = true, "", ""
			n.Version, n.Known, n.Reach, n.Connections, n.Stores = a.Version, a.Known, a.Reach, a.Connections, a.Stores
			n.Memory, n.HTTP = a.Memory, a.HTTP
			n.Notes, n.NoteCodes = cloneNotes(a.Notes, a.NoteCodes)
			for _, lost := range a.Peers {
				if !lost.Lost.IsZero() && byID[lost.ID] != nil { // Otherwise that peer's Problem covers it.
					n.addNote(CodeUnreachable, "cannot reach "+lost.Label())
				}
			}
			if a.Omitted > 0 {
				n.addNote(CodeStatusTruncated, fmt.Sprintf("its status omits %d groups, streams or peers", a.Omitted))
			}
		}
	}
	slices.SortFunc(out.Nodes, func(a, b Peer) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID)) })
	out.Groups = mergeGroups(out.Nodes, responses)
	for _, a := range responses {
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
	node *Node
	*Group
}

func mergeGroups(nodes []Peer, reports []Node) []Group {
	groups := make(map[id.ID][]view)
	for i := range reports {
		for j := range reports[i].Groups {
			g := &reports[i].Groups[j]
			groups[g.ID] = append(groups[g.ID], view{&reports[i], g})
		}
	}
	out, metastoreDown := []Group{}, metastoreOffline(reports)
	for _, views := range groups {
		// The leader comes first, or else the most advanced member.
		slices.SortFunc(views, func(a, b view) int {
			return cmp.Or(-compareBool(a.isLeader(), b.isLeader()), -cmp.Compare(a.Term, b.Term), -compareBool(a.Online, b.Online),
				-cmp.Compare(a.Applied, b.Applied), a.node.ID.Compare(b.node.ID))
		})
		for len(views) > 0 {
			history := views[0].History
			// Members without a history are listed under the first history.
			sameHistory := slices.DeleteFunc(slices.Clone(views), func(v view) bool { return v.History != history && v.History != "" })
			views = slices.DeleteFunc(views, func(v view) bool { return v.History == history || v.History == "" })
			out = append(out, mergeViews(nodes, sameHistory, metastoreDown))
		}
	}
	noteSplitBrain(out)
	slices.SortFunc(out, func(a, b Group) int {
		return cmp.Or(cmp.Compare(a.Urgency(), b.Urgency()), -compareBool(len(a.Notes) > 0, len(b.Notes) > 0),
			cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID), cmp.Compare(a.History, b.History))
	})
	return out
}

// metastoreName is the name of the group that defines the run-time collections.
const metastoreName = "map mosaik.meta"

// metastoreOffline reports whether some node has the definitions of run-time collections, and no node has them online.
func metastoreOffline(reports []Node) (offline bool) {
	for i := range reports {
		for j := range reports[i].Groups {
			g := &reports[i].Groups[j]
			if g.Name == metastoreName && g.Online {
				return false
			}
			offline = offline || g.Name == metastoreName
		}
	}
	return offline
}

// hasMetastore reports whether the member's node has the definitions of run-time collections. A collection without such a
// member is declared by programs.
func (v view) hasMetastore() bool {
	return slices.ContainsFunc(v.node.Groups, func(g Group) bool { return g.Name == metastoreName })
}

func (v view) isLeader() bool { return v.Role == "leader" }

// suspectsRollback reports whether the member has started from an old store, and a history without a quorum has removed it.
func (v view) suspectsRollback() bool { return strings.Contains(v.Reason, "if you have rolled back") }

func (v view) diverged() bool { return slices.Contains(v.NoteCodes, CodeStateDiverged) }

// selfReported reports whether a diverged member has a note of its own with the given report.
func selfReported(views []view, report string) bool {
	return slices.ContainsFunc(views, func(v view) bool {
		return v.diverged() && slices.ContainsFunc(v.Notes, func(note string) bool { return strings.HasSuffix(note, report) })
	})
}

// mergeViews combines the views of the members of one history. The first view describes the group as a whole.
func mergeViews(nodes []Peer, views []view, metastoreDown bool) Group {
	first := views[0]
	g := *first.Group
	g.Role, g.Failed = "", ""
	g.Members = slices.Clone(g.Members)
	g.Notes, g.NoteCodes = cloneNotes(g.Notes, g.NoteCodes)
	if i := slices.Index(g.NoteCodes, CodeMemberDiverged); i >= 0 && selfReported(views, g.Notes[i]) {
		g.Notes, g.NoteCodes = slices.Delete(g.Notes, i, i+1), slices.Delete(g.NoteCodes, i, i+1)
	}
	for i, code := range g.NoteCodes {
		switch code {
		case CodeStateDiverged, CodeRestoreDiscarded, CodeMemberLagging, CodeStateMachineSlow, CodeOverloaded:
			g.Notes[i] = first.node.Label() + ": " + g.Notes[i]
		}
	}
	// An old member does not know of the restore, and would recommend a recovery.
	if i := slices.IndexFunc(views, func(v view) bool { return v.Code == CodeRestoreBlocked }); i >= 0 && !g.Online && !g.Replaced && first.Failed == "" {
		g.Reason, g.Code = views[i].Reason, CodeRestoreBlocked
	}
	// A member that has outlived a rollback does not know of it, and would recommend a recovery that keeps the later writes.
	if i := slices.IndexFunc(views, view.suspectsRollback); i >= 0 && g.Code == CodeQuorumLost {
		g.Reason = views[i].Reason
	}
	if first.Failed != "" {
		g.Online, g.Reason = false, first.Failed
	}
	for _, v := range views {
		if v.LastBackup.After(g.LastBackup) {
			g.LastBackup = v.LastBackup
		}
		if g.Collection.Kind == "" {
			g.Collection = v.Collection
		}
		if v.Collection.Jobs.HoldsJobs { // Only the member that has called Enqueue may know it.
			g.Collection.Jobs.HoldsJobs = true
		}
		if v.Replaced && !g.Replaced { // A replacement is final, so one member's report is enough.
			g.Online, g.Replaced, g.Reason, g.Code = false, true, v.Reason, CodeReplaced
		}
		at := slices.IndexFunc(g.Members, func(m Member) bool { return m.ID == v.node.ID })
		if at < 0 {
			at = len(g.Members)
			g.Members = append(g.Members, Member{ID: v.node.ID, Name: v.node.Name, Durable: v.Durable, Reachable: true})
		}
		g.Members[at].applyReport(v, first.Applied)
	}
	slices.SortFunc(g.Members, func(a, b Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID)) })
	if g.Replaced {
		g.Notes, g.NoteCodes = []string{}, nil
		return g // Missing members do not matter in a replaced group.
	}
	for i := range g.Members {
		m := &g.Members[i]
		if g.Online {
			m.dropRecoveryAdvice()
		}
		if code, note := m.note(g.Online, nodes); note != "" {
			g.addNote(code, note)
		}
	}
	if missing := g.VotersExpected - g.Voters; g.Online && missing > 0 {
		remedy := "start " + humanize.Count(missing, "more member")
		if metastoreDown && g.Collection.Kind != "" && slices.ContainsFunc(views, view.hasMetastore) { // The missing members may be running, and waiting for that map.
			remedy = "bring " + metastoreName + " online first, because nodes need it to join run-time collections"
		}
		g.addNote(CodeVotersMissing, fmt.Sprintf("the group has %d of %d expected voters: %s", g.Voters, g.VotersExpected, remedy))
	}
	if i := slices.Index(g.NoteCodes, CodeWritesDropped); i >= 0 && i < len(g.Notes) && strings.Contains(g.Notes[i], ";") {
		g.Notes = slices.Clone(g.Notes)
		g.Notes[i] = first.node.Label() + ": " + g.Notes[i] // The note names a file on that node's host.
	}
	for _, v := range views[1:] {
		if v.isLeader() && first.isLeader() && v.Online {
			g.addNote(CodeStaleLeader, fmt.Sprintf("%s still acts as the leader of the earlier term %d", v.node.Label(), v.Term))
		}
		for i, note := range v.Notes {
			code := codeAt(v.NoteCodes, i)
			redundant := code == CodeMemberDiverged && selfReported(views, note)
			if code == CodeWritesDropped { // The members of the losing history all count the same writes.
				count, file, _ := strings.Cut(note, ";") // Each member has its own copy of the state.
				redundant = slices.ContainsFunc(g.Notes, func(n string) bool {
					return strings.Contains(n, ": "+count+";") || (file == "" && strings.HasSuffix(n, ": "+count))
				})
			}
			if code == CodeHistoryConflict { // After the names of the histories, the members report different peers, ages and counts.
				histories, _, found := strings.Cut(note, " on ")
				redundant = found && slices.ContainsFunc(g.Notes, func(n string) bool { return strings.Contains(n, histories+" on ") })
			}
			if !redundant && !slices.Contains(g.Notes, note) {
				g.addNote(code, v.node.Label()+": "+note)
			}
		}
	}
	return g
}

// applyReport copies a member's own report. leader is the number of commands that the leader has applied.
func (m *Member) applyReport(v view, leader uint64) {
	m.Answered, m.Role, m.Online, m.Applied = true, v.Role, v.Online, v.Applied
	m.Reason, m.Code = v.Reason, v.Code
	m.Diverged = v.diverged()
	if v.Failed != "" {
		m.Role, m.Online, m.Reason = "failed", false, v.Failed
	}
	m.Behind = 0
	if leader > v.Applied {
		m.Behind = leader - v.Applied
	}
}

// dropRecoveryAdvice corrects the report of a member whose group is online. A member that is partitioned cannot know that the
// others have a quorum, and a recovery would split the group.
func (m *Member) dropRecoveryAdvice() {
	if m.Code != CodeQuorumLost && m.Code != CodeHistoryUnreachable {
		return
	}
	m.Code, m.Reason = CodeLeaderUnreachable, "it cannot reach the leader or a quorum of the voters"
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
		return CodeMemberGone, m.Label() + " is not in the network" + lastSeenSuffix(m.Seen)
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

func lastSeenSuffix(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return ", last seen at " + humanize.Timestamp(at)
}

// noteSplitBrain adds a note to each group that has several histories.
func noteSplitBrain(groups []Group) {
	histories := make(map[id.ID]int)
	conflict := make(map[id.ID]bool)
	for _, g := range groups {
		histories[g.ID]++
		conflict[g.ID] = conflict[g.ID] || len(g.Conflicts) > 0
	}
	for i := range groups {
		if n := histories[groups[i].ID]; n > 1 && !conflict[groups[i].ID] { // Members report a conflict themselves.
			groups[i].addNote(CodeSplitBrain, fmt.Sprintf(
				"the group has %d histories, whose members have not met or are merging; this one is %s", n, groups[i].History))
		}
	}
}
