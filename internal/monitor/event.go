package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/status"
)

const (
	eventsMost = 500 // that are kept

	// EventsBrief is how many events a brief state has.
	EventsBrief = 30
)

func (c *Core) tell(now time.Time, e Event) {
	c.told++
	e.N, e.At, e.About = c.told, now, firsts(e.About)
	if len(c.events) == eventsMost {
		c.events = slices.Delete(c.events, 0, 1)
	}
	c.events = append(c.events, e)
}

// life is when a node came, and when it last answered. A node that was there first came when it was started.
type life struct {
	came, answered time.Time
	said           *status.Node // its latest answer; nil: it has not answered
}

// watchNodes records who has come, left or was restarted.
func (c *Core) watchNodes(v *view, heard map[id.PeerID]time.Time) {
	before, first := c.members, c.members == nil
	c.members = make(map[id.PeerID]status.Peer, len(v.Nodes))
	v.lives = make(map[id.PeerID]life, len(v.Nodes))
	var came, left, silent, again []*status.Peer
	for i := range v.Nodes {
		n := &v.Nodes[i]
		old, known := before[n.ID]
		c.members[n.ID] = *n
		l := c.lives[n.ID]
		if !known {
			l = life{came: v.at, answered: n.Seen}
			if first {
				l.came = n.Started
			}
		}
		if at, ok := heard[n.ID]; ok {
			l.answered = at
		}
		v.lives[n.ID] = l
		switch {
		case !known:
			came = append(came, n)
		case n.Answered && n.Started.After(old.Started) && !old.Started.IsZero():
			again = append(again, n)
		}
	}
	for p, n := range before {
		if v.nodes[p] == nil && n.Answered {
			left = append(left, &n)
		} else if v.nodes[p] == nil {
			silent = append(silent, &n)
		}
	}
	for i := range v.answers {
		a := v.answers[i] // a copy, so that a lost node does not keep the whole round in memory
		if l, listed := v.lives[a.ID]; listed {
			l.said = &a
			v.lives[a.ID] = l
		}
	}
	c.lives = v.lives
	if first {
		if len(came) > 0 {
			c.tell(v.at, Event{Kind: "joined", Level: Info, Text: humanize.Count(len(came), "node") + " in the network when this page began to watch it"})
		}
		return
	}
	c.tellNodes(v, "joined", came, "joined", "nodes joined", "")
	c.tellNodes(v, "restarted", again, "was restarted", "nodes were restarted", "")
	c.tellNodes(v, "left", left, "left", "nodes left", "closed in order")
	c.tellNodes(v, "left", silent, "is not listed any more", "nodes are not listed any more", "it gave no sign of life")
}

func (c *Core) tellNodes(v *view, kind string, nodes []*status.Peer, one, many, why string) {
	slices.SortFunc(nodes, func(a, b *status.Peer) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID)) })
	var all []finding
	for _, n := range nodes {
		who := v.node(n.ID, n.Name)
		all = append(all, finding{
			Problem: Problem{Kind: kind, Level: Info, About: []string{aboutNode(n.ID)}, Text: who + " " + one, Why: why}, who: who, many: many,
		})
	}
	for _, f := range fold(all) {
		c.tell(v.at, Event{Kind: f.Kind, Level: f.Level, About: f.About, Text: f.Text, Why: why})
	}
}

// lead is who leads a group.
type lead struct {
	leader, before id.PeerID
	name, was      string // of the two
	since          time.Time
	told           bool
}

// leadPatience is for how long an event waits to learn what became of the earlier leader.
const leadPatience = 1500 * time.Millisecond

// watchLeaders records which groups have another leader, and why.
func (c *Core) watchLeaders(v *view, heard map[id.PeerID]time.Time) {
	now := make(map[id.ID]*lead, len(c.leaders))
	var changes []finding
	for i := range v.Groups {
		g := &v.Groups[i]
		x := c.leaders[g.ID]
		if now[g.ID] != nil || x == nil && g.Leader.IsZero() {
			continue // another history of the group
		}
		if x == nil {
			x = &lead{leader: g.Leader, told: true}
		}
		now[g.ID] = x
		if g.Online && !g.Leader.IsZero() && g.Leader != x.leader {
			x.before, x.was = x.leader, x.name
			x.leader, x.since, x.told = g.Leader, v.at, false
		}
		if x.name == "" || v.nodes[x.leader] != nil {
			x.name = v.node(x.leader, "")
		}
		if x.told {
			continue
		}
		old := v.nodes[x.before]
		unknown := old != nil && (old.Problem == NotAsked || old.Answered && heard[x.before].Before(x.since))
		if unknown && v.at.Sub(x.since) < leadPatience {
			continue // it is being asked
		}
		x.told = true
		why := x.was + ", which led before, runs: it handed the lead over, or its heartbeats came too late"
		if old == nil {
			why = x.was + ", which led before, has left"
		} else if !old.Answered {
			why = x.was + ", which led before, does not answer: " + old.Problem
		}
		changes = append(changes, finding{Problem: Problem{
			Kind: "leader", Level: Info, About: []string{aboutGroup(g.ID), aboutNode(x.leader), aboutNode(x.before)},
			Text: x.name + " leads " + v.group(g) + " now", Why: why,
		}, who: v.group(g), many: "groups have a new leader"})
	}
	for _, f := range fold(changes) {
		c.tell(v.at, Event{Kind: f.Kind, Level: f.Level, About: f.About, Text: f.Text, Why: f.Why})
	}
	c.leaders = now
}

// Urgent returns nodes whose status is wanted at once, after a state was made: members of groups that have lost their
// leader and may have another one soon, and earlier leaders whose fate is not known yet.
func (c *Core) Urgent(s *State) (out []id.PeerID) {
	const each = 5 // members of one group
	silent := make(map[id.PeerID]bool)
	for _, n := range s.Nodes {
		silent[n.ID] = !n.Answered
	}
	for _, g := range s.Groups {
		if x := c.leaders[g.ID]; x != nil && !x.told {
			out = append(out, x.before)
		}
		if g.Replaced || g.History == "" || g.Online && !silent[g.Leader] {
			continue
		}
		n := 0
		for _, m := range g.Members {
			if m.Voter && m.Answered && n < each {
				out = append(out, m.ID)
				n++
			}
		}
	}
	return out
}
