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
		notes = append(notes, `"mosaik groups `+diagnose.ShellQuote(n.Name)+`" shows the details for each group`)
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
