package monitor

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

const (
	maxEvents = 500 // the size of the event log

	// BriefEvents is the number of events in a brief state.
	BriefEvents = 30
)

func (an *Analyzer) logEvent(now time.Time, e Event) {
	an.eventSeq++
	e.N, e.At, e.About = an.eventSeq, now, truncateAbout(e.About)
	if len(an.events) == maxEvents {
		an.events = slices.Delete(an.events, 0, 1)
	}
	an.events = append(an.events, e)
}

// nodeHistory records when a node joined and when it last responded. For nodes of the first round, joined is their
// start time.
type nodeHistory struct {
	joined, responded time.Time
	response          *status.Node // the latest response; nil if the node has never responded
	member            time.Time    // the latest round in which a group has listed the node as a member
}

// memberMemory is how long the history of a node outlasts its last mention as a member. While no other member responds, the
// groups of a lost node are missing from the rounds.
const memberMemory = 10 * time.Minute

// trackNodes records events for nodes that have joined, left or restarted.
func (an *Analyzer) trackNodes(v *view, receivedAt map[id.PeerID]time.Time) {
	before, first := an.nodes, an.nodes == nil
	an.nodes = make(map[id.PeerID]status.Peer, len(v.Nodes))
	v.histories = make(map[id.PeerID]nodeHistory, len(v.Nodes))
	var joined, left, unresponsive, restarted []*status.Peer
	for i := range v.Nodes {
		n := &v.Nodes[i]
		old, known := before[n.ID]
		if isGone(n) {
			continue
		}
		an.nodes[n.ID] = *n
		l := an.histories[n.ID]
		if !known {
			l = nodeHistory{joined: v.at, responded: n.Seen}
			if first {
				l.joined = n.Started
			}
		}
		if at, ok := receivedAt[n.ID]; ok {
			l.responded = at
		}
		v.histories[n.ID] = l
		switch {
		case !known:
			joined = append(joined, n)
		case n.Answered && n.Started.After(old.Started) && !old.Started.IsZero():
			restarted = append(restarted, n)
		}
	}
	for p, n := range before {
		if _, listed := an.nodes[p]; !listed && n.Answered {
			left = append(left, &n)
		} else if !listed {
			unresponsive = append(unresponsive, &n)
		}
	}
	for i := range v.responses {
		a := v.responses[i] // Copy the response, so that a lost node does not keep the whole round in memory.
		if l, listed := v.histories[a.ID]; listed {
			if len(a.Stores) == 0 && l.response != nil { // A node that shuts down has closed its stores.
				a.Stores = l.response.Stores
			}
			l.response = &a
			v.histories[a.ID] = l
		}
	}
	an.keepLostMembers(v)
	an.histories = v.histories
	if first {
		if len(joined) > 0 {
			an.logEvent(v.at, Event{Kind: "joined", Level: diagnose.Info, Text: humanize.Count(len(joined), "node") + " in the network when monitoring started"})
		}
		return
	}
	an.logNodeEvents(v, "joined", joined, "joined", "nodes joined", "")
	an.logNodeEvents(v, "restarted", restarted, "was restarted", "nodes were restarted", "")
	an.logNodeEvents(v, "left", left, "left", "nodes left", "graceful shutdown")
	an.logNodeEvents(v, "left", unresponsive, "expired from the catalog", "nodes expired from the catalog", "no heartbeats were received")
}

// keepLostMembers adds the members that are no longer in the catalog to the histories of a round.
func (an *Analyzer) keepLostMembers(v *view) {
	for p, l := range an.histories {
		if _, listed := v.histories[p]; !listed && v.at.Sub(l.member) < memberMemory {
			v.histories[p] = l
		}
	}
	for _, g := range v.Groups {
		for _, m := range g.Members {
			l, ok := v.histories[m.ID]
			if !ok {
				l = an.histories[m.ID]
			}
			l.member = v.at
			v.histories[m.ID] = l
		}
	}
}

func (an *Analyzer) logNodeEvents(v *view, kind string, nodes []*status.Peer, one, many, reason string) {
	slices.SortFunc(nodes, func(a, b *status.Peer) int { return diagnose.CompareNodes(*a, *b) })
	var all []finding
	for _, n := range nodes {
		name := v.nodeName(n.ID, n.Name)
		all = append(all, finding{
			Kind: kind, Level: diagnose.Info, About: []string{aboutNode(n.ID)}, Text: name + " " + one, Why: reason, subject: name, plural: many,
		})
	}
	for _, f := range fold(all) {
		an.logEvent(v.at, Event{Kind: f.Kind, Level: f.Level, About: f.About, Text: f.Text, Why: reason})
	}
}

// leadership records the current and the previous leader of a group.
type leadership struct {
	leader, previous   id.PeerID
	name, previousName string // the display names of the two leaders
	since              time.Time
	logged             bool
}

// leaderChangeDelay is the longest time that an event is held back to learn what happened to the previous leader.
const leaderChangeDelay = 1500 * time.Millisecond

// trackLeaders records an event, with the cause, for each group that has a new leader.
func (an *Analyzer) trackLeaders(v *view, receivedAt map[id.PeerID]time.Time) {
	now := make(map[id.ID]*leadership, len(an.leaders))
	var changes []finding
	for i := range v.Groups {
		g := &v.Groups[i]
		x := an.leaders[g.ID]
		if now[g.ID] != nil || x == nil && g.Leader.IsZero() {
			continue // This is another history of the group, or the group has never had a leader.
		}
		if x == nil {
			x = &leadership{leader: g.Leader, logged: true}
		}
		now[g.ID] = x
		if g.Online && !g.Leader.IsZero() && g.Leader != x.leader {
			x.previous, x.previousName = x.leader, x.name
			x.leader, x.since, x.logged = g.Leader, v.at, false
		}
		if x.name == "" || v.nodes[x.leader] != nil {
			x.name = v.nodeName(x.leader, "")
		}
		if x.logged {
			continue
		}
		old := v.nodes[x.previous]
		unknown := old != nil && (old.ProblemCode == status.CodeNotPolled || old.Answered && receivedAt[x.previous].Before(x.since))
		if unknown && v.at.Sub(x.since) < leaderChangeDelay {
			continue // The previous leader is being polled.
		}
		x.logged = true
		reason := "the previous leader " + x.previousName + " is running: it transferred leadership, or its heartbeats were late"
		if old == nil || isGone(old) {
			reason = "the previous leader " + x.previousName + " has left"
		} else if !old.Answered {
			reason = "the previous leader " + x.previousName + " does not respond: " + old.Problem
		}
		changes = append(changes, finding{
			Kind: "leader", Level: diagnose.Info, About: []string{aboutGroup(g.ID), aboutNode(x.leader), aboutNode(x.previous)},
			Text: x.name + " is the new leader of " + v.groupName(g), Why: reason, subject: v.groupName(g), plural: "groups have a new leader"})
	}
	for _, f := range fold(changes) {
		an.logEvent(v.at, Event{Kind: f.Kind, Level: f.Level, About: f.About, Text: f.Text, Why: f.Why})
	}
	an.leaders = now
}

// Urgent returns the nodes that should be polled immediately after state s: voters of groups that have lost their
// leader, and previous leaders that have not been polled since the change.
func (an *Analyzer) Urgent(s *State) (out []id.PeerID) {
	const maxPerGroup = 5 // members per group
	unresponsive := make(map[id.PeerID]bool)
	for _, n := range s.Nodes {
		unresponsive[n.ID] = !n.Answered
	}
	for _, g := range s.Groups {
		if x := an.leaders[g.ID]; x != nil && !x.logged {
			out = append(out, x.previous)
		}
		if g.Replaced || g.History == "" || g.Online && !unresponsive[g.Leader] {
			continue
		}
		n := 0
		for _, m := range g.Members {
			if m.Voter && m.Answered && n < maxPerGroup {
				out = append(out, m.ID)
				n++
			}
		}
	}
	return out
}
