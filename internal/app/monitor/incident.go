package monitor

import (
	"slices"

	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// maxDetails limits the details of a problem.
const maxDetails = 10

// foldIncidents combines the findings of each incident into one, and moves their reasons to its details.
func (v *view) foldIncidents(all []finding) (out []finding) {
	var causes []diagnose.Cause
	byCause := make(map[diagnose.Cause][]finding)
	for _, f := range all {
		if f.incident == nil {
			out = append(out, f)
			continue
		}
		cause := f.incident.Cause
		if byCause[cause] == nil {
			causes = append(causes, cause)
		}
		byCause[cause] = append(byCause[cause], f)
	}
	for _, cause := range causes {
		out = append(out, v.incidentFinding(byCause[cause]))
	}
	return out
}

// incidentFinding combines findings that have the same cause. The result has the kind and the level of the most severe.
func (v *view) incidentFinding(same []finding) (f finding) {
	worst := slices.MinFunc(same, func(a, b finding) int { return levelRank(a.Level) - levelRank(b.Level) })
	in := worst.incident // It is from an earlier round if the finding is about to be resolved.
	f.Kind, f.Level, f.Since = worst.Kind, worst.Level, worst.Since
	f.Text = in.Headline(func(m *status.Member) string { return v.nodeName(m.ID, m.Name) }, joinNames)
	v.setCause(&f, in.Code, in.Effect(func(g *status.Group) string { return v.groupName(&Group{Group: *g}) }, joinNames))
	f.About = []string{worst.About[0]}
	for _, m := range in.Members {
		f.About = append(f.About, aboutNode(m.ID))
	}
	for _, x := range same {
		f.About = append(f.About, x.About...)
		if len(f.Details) < maxDetails {
			f.Details = append(f.Details, x.Text+": "+x.Why)
		}
		if x.Since.Before(f.Since) {
			f.Since = x.Since
		}
	}
	f.About = truncateAbout(f.About)
	return f
}
