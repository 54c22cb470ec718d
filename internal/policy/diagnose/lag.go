package diagnose

import (
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/status"
)

// Lag is one cause for which a node is lagging. A slow disk affects many groups, but is reported once.
type Lag struct {
	// Member is the node's entry in the first group.
	Member *status.Member
	// Note is the member's note, which names the cause.
	Note   string
	Groups []*status.Group
}

// Summary describes the affected groups and the cause, without the node.
func (l Lag) Summary() string {
	where := "group " + l.Groups[0].Label()
	if more := len(l.Groups) - 1; more > 0 {
		where += " and " + humanize.Count(more, "other group")
	}
	return "in " + where + ": " + l.Note
}

// Lags replaces the notes with [status.CodeMemberLagging] in a report.
type Lags []Lag

// FindLags returns the lags in the groups that [status.Merge] has returned.
func FindLags(groups []status.Group) (lags Lags) {
	for i := range groups {
		for j := range groups[i].Members {
			lags = lags.Append(&groups[i], &groups[i].Members[j])
		}
	}
	return lags
}

// Append adds a member of a merged group if it is lagging. It skips a member that reports a slow state machine call, because
// that note is more precise.
func (lags Lags) Append(g *status.Group, m *status.Member) Lags {
	note := MemberNote(g, m, status.CodeMemberLagging)
	if note == "" || MemberNote(g, m, status.CodeStateMachineSlow) != "" {
		return lags
	}
	i := slices.IndexFunc(lags, func(l Lag) bool { return l.Member.ID == m.ID && l.Note == note })
	if i < 0 {
		return append(lags, Lag{m, note, []*status.Group{g}})
	}
	lags[i].Groups = append(lags[i].Groups, g)
	return lags
}

// Covers reports whether a lag of a node already quotes a note of that node as its cause.
func (lags Lags) Covers(node id.PeerID, note string) bool {
	return slices.ContainsFunc(lags, func(l Lag) bool { return l.Member.ID == node && strings.HasSuffix(l.Note, note) })
}

// MemberNote returns a member's note with the given code in a merged group, or an empty string if there is none.
func MemberNote(g *status.Group, m *status.Member, code status.Code) string {
	for i, note := range g.Notes {
		if CodeAt(g.NoteCodes, i) != code {
			continue
		}
		if text, ok := strings.CutPrefix(note, m.Label()+": "); ok {
			return text
		}
	}
	return ""
}
