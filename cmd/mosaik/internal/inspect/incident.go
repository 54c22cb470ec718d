package inspect

import (
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// incidentNotes returns one note for each incident, followed by the command that shows the details.
func incidentNotes(n status.Network, incidents diagnose.Incidents) (notes []string) {
	list := func(names []string) string { return strings.Join(names, ", ") }
	for _, in := range incidents {
		notes = append(notes, in.Headline((*status.Member).Label, list)+"; "+in.Effect((*status.Group).Label, list))
	}
	if len(notes) > 0 {
		notes = append(notes, diagnose.Command("groups %s", n.Name)+" shows the details for each group")
	}
	return notes
}

// withoutIncidents returns a copy of n without the reasons and notes that the incidents explain.
func withoutIncidents(n status.Network, incidents diagnose.Incidents) status.Network {
	n.Nodes, n.Groups = slices.Clone(n.Nodes), slices.Clone(n.Groups)
	for i := range n.Groups {
		g := &n.Groups[i]
		if incidents.Explaining(g, g.Code) != nil {
			g.Reason = ""
		}
		g.Notes, g.NoteCodes = dropNotes(g.Notes, g.NoteCodes, func(_ string, code status.Code) bool { return incidents.Explaining(g, code) != nil })
	}
	for i := range n.Nodes {
		p := &n.Nodes[i]
		p.Notes, p.NoteCodes = dropNotes(p.Notes, p.NoteCodes, func(note string, _ status.Code) bool { return incidents.Covers(p.ID, note) })
	}
	return n
}

// splitMissingMembers returns one note for each member that is gone, and one for all groups that lack the same number of voters.
// It also returns the groups without their own notes about these faults.
func splitMissingMembers(n status.Network, incidents diagnose.Incidents) (notes []string, groups []status.Group) {
	for _, p := range diagnose.GoneMembers(n.Nodes, n.Groups) {
		if !incidents.Involve(p.ID) {
			notes = append(notes, "member "+p.Label()+" does not respond: "+p.Problem)
		}
	}
	var shortages []string
	labels := make(map[string][]string) // the groups that have each of these notes
	groups = slices.Clone(n.Groups)
	for i := range groups {
		g := &groups[i]
		g.Notes, g.NoteCodes = dropNotes(g.Notes, g.NoteCodes, func(note string, code status.Code) bool {
			if code != status.CodeVotersMissing {
				return code == status.CodeMemberGone
			}
			if labels[note] == nil {
				shortages = append(shortages, note)
			}
			labels[note] = append(labels[note], "group "+g.Label())
			return true
		})
	}
	for _, note := range shortages {
		notes = append(notes, strings.Join(labels[note], ", ")+": "+note)
	}
	return notes, groups
}
