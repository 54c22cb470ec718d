package monitor

import (
	"strings"

	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// lags returns the lags that members report. A stalled disk has its own finding.
func (v *view) lags() (lags diagnose.Lags) {
	for i := range v.Groups {
		g := &v.Groups[i].Group
		for j := range g.Members {
			if m := &g.Members[j]; m.Stalled.IsZero() {
				lags = lags.Append(g, m)
			}
		}
	}
	return lags
}

// lagFindings returns one finding for each lagging node, with all of its causes.
func (v *view) lagFindings(lags diagnose.Lags) (out []finding) {
	note := diagnose.ForNote(status.CodeMemberLagging)
	for i := range v.Nodes {
		node := v.Nodes[i].ID
		var causes, groups, about []string
		for _, lag := range lags {
			if lag.Member.ID != node {
				continue
			}
			causes = append(causes, lag.Note)
			for _, g := range lag.Groups {
				groups, about = append(groups, v.groupName(&Group{Group: *g})), append(about, aboutGroup(g.ID))
			}
		}
		if len(causes) == 0 {
			continue
		}
		f := finding{subject: v.nodeName(node, ""), node: node, discriminator: aboutNode(node), delay: shortGrace, resolveDelay: shortGrace}
		f.Kind, f.Level, f.About = note.Kind, note.Level, append(about[:min(len(about), maxAbout-1)], aboutNode(node))
		f.Text = strings.NewReplacer("{who}", f.subject, "{group}", joinNames(groups)).Replace(note.Title)
		v.setCause(&f, status.CodeMemberLagging, strings.Join(causes, "; "))
		f.plural = "members lag"
		out = append(out, f)
	}
	return out
}
