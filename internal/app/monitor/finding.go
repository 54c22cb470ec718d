package monitor

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// finding is a fault that was observed in one round. It becomes a problem when it has lasted for its delay.
type finding struct {
	Problem
	subject        string        // the display name of the affected node, group, stream or function
	plural         string        // Text without the subject, for several folded findings: "nodes do not respond"
	resolved       string        // the text of the event when the problem is resolved; empty for no event
	resolvedPlural string        // resolved without the subject, for several folded findings
	node           id.PeerID     // the node that must respond for the problem to count as resolved; zero if none
	discriminator  string        // distinguishes findings of one kind; if empty, the first element of About does
	delay          time.Duration // how long the finding must persist to become a problem
	resolveDelay   time.Duration // how long the finding must be absent for the problem to be resolved

	incident *diagnose.Incident // the incident that explains the finding; nil if none
	// covered is true while another finding describes the same fault. The finding keeps its age, but is not shown.
	covered bool
}

func (f *finding) key() string {
	return f.Kind + " " + cmp.Or(f.discriminator, strings.Join(f.About[:min(1, len(f.About))], ""))
}

// trackedFinding is a finding that is remembered across rounds.
type trackedFinding struct {
	finding
	seq      uint64 // the order of creation
	lastSeen time.Time
	reported bool // the finding has become a problem
}

const (
	maxProblems   = 200 // problems in a state
	maxAbout      = 50  // elements of About in one problem
	foldThreshold = 3   // more problems of one kind than this are folded into one
)

// track returns the problems of a round, and records events for new and resolved problems. A finding with a delay
// becomes a problem only after a second response confirms it. every is the interval between responses.
func (an *Analyzer) track(v *view, every time.Duration, all []finding) []Problem {
	now := v.at
	if an.tracked == nil {
		an.tracked = make(map[string]*trackedFinding)
	}
	var started []finding
	for _, f := range all {
		k := f.key()
		x := an.tracked[k]
		if x == nil {
			an.findingSeq++
			x = &trackedFinding{seq: an.findingSeq, lastSeen: now}
			x.Since = now
			an.tracked[k] = x
		}
		f.Since = x.Since
		x.finding, x.lastSeen = f, now
		if !x.reported && (f.delay == 0 || now.Sub(x.Since) >= max(f.delay, every+normalStateInterval)) {
			x.reported = true
			if !f.covered {
				started = append(started, f)
			}
		}
	}
	for _, f := range fold(v.foldIncidents(started)) {
		an.logEvent(now, Event{Kind: f.Kind, Level: f.Level, About: f.About, Text: f.Text, Why: f.Why, Todo: f.Todo})
	}
	var open, resolved []finding
	for _, x := range slices.SortedFunc(maps.Values(an.tracked), func(a, b *trackedFinding) int { return cmp.Compare(a.seq, b.seq) }) {
		if absentFor := now.Sub(x.lastSeen); absentFor == 0 || absentFor < x.resolveDelay {
			if x.reported && !x.covered {
				open = append(open, x.finding)
			}
			continue
		}
		delete(an.tracked, x.key())
		if x.incident != nil && v.incidents.Involve(x.node) {
			continue // The finding of the whole group has replaced the finding of this member.
		}
		node := v.nodes[x.node]
		// Losing a node does not resolve its problems.
		if x.reported && x.resolved != "" && (x.node.IsZero() || node != nil && node.Answered) {
			x.Text, x.Why, x.plural = x.resolved, "", cmp.Or(x.resolvedPlural, "problems are resolved")
			resolved = append(resolved, x.finding)
		}
	}
	for _, f := range fold(resolved) {
		an.logEvent(now, Event{Kind: f.Kind, Level: diagnose.Info, About: f.About, Text: f.Text})
	}
	out := []Problem{}
	for _, f := range fold(v.foldIncidents(open)) {
		out = append(out, f.Problem)
	}
	slices.SortStableFunc(out, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(levelRank(a.Level), levelRank(b.Level)), cmp.Compare(a.rank(), b.rank()))
	})
	return out[:min(len(out), maxProblems)]
}

// levelRank orders levels by decreasing severity.
func levelRank(l diagnose.Level) int {
	return slices.Index([]diagnose.Level{diagnose.Error, diagnose.Warn, diagnose.Info}, l)
}

// rank orders missing nodes first, and then the other problems of nodes, because they cause many other problems.
func (p *Problem) rank() int {
	if p.Kind == kindNodeSilent || p.Kind == kindVotersMissing {
		return -1
	}
	if len(p.About) == 0 {
		return 0
	}
	return slices.Index([]string{"nodes", "groups", "functions", "streams"}, cutBefore(p.About[0], "/"))
}

// fold combines the findings of a kind into one if there are more than foldThreshold. Groups that lack voters are always
// combined, because they usually lack the same node.
func fold(all []finding) (out []finding) {
	byKind := make(map[string][]finding)
	for _, f := range all {
		if f.plural != "" {
			byKind[f.Kind] = append(byKind[f.Kind], f)
		}
	}
	for _, f := range all {
		same := byKind[f.Kind]
		many := len(same) > foldThreshold || len(same) > 1 && f.Kind == kindVotersMissing
		if !many || f.plural == "" {
			out = append(out, f)
			continue
		}
		if same[0].key() != f.key() {
			continue // The first finding represents all of its kind.
		}
		folded := f
		var names []string
		folded.About = nil
		for _, x := range same {
			names = append(names, x.subject)
			folded.About = append(folded.About, x.About...)
			if x.Since.Before(folded.Since) {
				folded.Since = x.Since
			}
			if levelRank(x.Level) < levelRank(folded.Level) {
				folded.Level = x.Level
			}
		}
		folded.About = truncateAbout(folded.About)
		folded.Text = humanize.Number(len(same)) + " " + f.plural + ": " + joinNames(names)
		folded.Why = f.subject + ": " + f.Why
		out = append(out, folded)
	}
	return out
}

// truncateAbout returns the first maxAbout distinct elements.
func truncateAbout(all []string) []string {
	all = unique(all)
	return slices.Clone(all[:min(len(all), maxAbout)])
}

// unique returns the distinct elements in their original order.
func unique(all []string) []string {
	out := []string{}
	seen := make(map[string]bool)
	for _, x := range all {
		if !seen[x] {
			seen[x] = true
			out = append(out, x)
		}
	}
	return out
}
