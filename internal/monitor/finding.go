package monitor

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
)

// finding is something that is wrong in one round.
type finding struct {
	Problem
	who      string        // what it is about, as texts call it
	many     string        // Text without who, for several such findings: "nodes do not answer"
	over     string        // says that it has ended; empty: nothing does
	manyOver string        // over without who, for several
	of       id.PeerID     // the node that over speaks of; not set: there is none
	apart    string        // tells it from others of its kind; empty: the first thing that it is about does
	patience time.Duration // for how long it must last until it is a problem
	linger   time.Duration // for how long it must be gone until the problem is over
}

func (f *finding) key() string {
	return f.Kind + " " + cmp.Or(f.apart, strings.Join(f.About[:min(1, len(f.About))], ""))
}

// found is a finding that has lasted for some time.
type found struct {
	finding
	nth  uint64 // of all findings
	last time.Time
	told bool // it is a problem
}

const (
	problemsMost = 200 // that are shown
	aboutMost    = 50  // things that one problem is about
	foldAbove    = 3   // so many problems of one kind are shown one by one
)

// track returns the problems of a round, and records which have begun and ended. What passes by itself is a problem only if
// a second answer of the node has it, too: every is the time between them.
func (c *Core) track(v *view, every time.Duration, all []finding) []Problem {
	now := v.at
	if c.found == nil {
		c.found = make(map[string]*found)
	}
	var begun []finding
	for _, f := range all {
		k := f.key()
		x := c.found[k]
		if x == nil {
			c.findings++
			x = &found{nth: c.findings, last: now}
			x.Since = now
			c.found[k] = x
		}
		f.Since = x.Since
		x.finding, x.last = f, now
		if !x.told && (f.patience == 0 || now.Sub(x.Since) >= max(f.patience, every+stateEvery)) {
			x.told = true
			begun = append(begun, f)
		}
	}
	for _, f := range fold(begun) {
		c.tell(now, Event{Kind: f.Kind, Level: f.Level, About: f.About, Text: f.Text, Why: f.Why, Todo: f.Todo})
	}
	var open, ended []finding
	for _, x := range slices.SortedFunc(maps.Values(c.found), func(a, b *found) int { return cmp.Compare(a.nth, b.nth) }) {
		if gone := now.Sub(x.last); gone == 0 || gone < x.linger {
			if x.told {
				open = append(open, x.finding)
			}
			continue
		}
		delete(c.found, x.key())
		of := v.nodes[x.of]
		if x.told && x.over != "" && (x.of.IsZero() || of != nil && of.Answered) { // what a lost node did has not become well
			x.Text, x.Why, x.many = x.over, "", cmp.Or(x.manyOver, "problems have ended")
			ended = append(ended, x.finding)
		}
	}
	for _, f := range fold(ended) {
		c.tell(now, Event{Kind: f.Kind, Level: Info, About: f.About, Text: f.Text})
	}
	out := []Problem{}
	for _, f := range fold(open) {
		out = append(out, f.Problem)
	}
	slices.SortStableFunc(out, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Level.rank(), b.Level.rank()), cmp.Compare(a.rank(), b.rank()))
	})
	return out[:min(len(out), problemsMost)]
}

func (l Level) rank() int { return slices.Index([]Level{Error, Warn, Info}, l) }

// rank puts problems of nodes first: they are the cause of many others.
func (p *Problem) rank() int {
	if len(p.About) == 0 {
		return 0
	}
	return slices.Index([]string{"nodes", "groups", "functions", "streams"}, before(p.About[0], "/"))
}

// fold puts findings of one kind together where there are many.
func fold(all []finding) (out []finding) {
	of := make(map[string][]finding)
	for _, f := range all {
		of[f.Kind] = append(of[f.Kind], f)
	}
	for _, f := range all {
		same := of[f.Kind]
		if len(same) <= foldAbove || f.many == "" {
			out = append(out, f)
			continue
		}
		if same[0].key() != f.key() {
			continue // the first stands for all
		}
		one := f
		var who []string
		one.About = nil
		for _, x := range same {
			who = append(who, x.who)
			one.About = append(one.About, x.About...)
			if x.Since.Before(one.Since) {
				one.Since = x.Since
			}
			if x.Level.rank() < one.Level.rank() {
				one.Level = x.Level
			}
		}
		one.About = firsts(one.About)
		one.Text = humanize.Number(len(same)) + " " + f.many + ": " + list(who)
		one.Why = f.who + ": " + f.Why
		out = append(out, one)
	}
	return out
}

// firsts returns the first of all elements, each once.
func firsts(all []string) []string {
	all = unique(all)
	return slices.Clone(all[:min(len(all), aboutMost)])
}

// unique returns each element once, in their order.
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
