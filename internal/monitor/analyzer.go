package monitor

import (
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// Round is what is known of a network at one moment.
type Round struct {
	Network id.ID
	Name    string // as the node that asks calls the network
	At      time.Time
	Asker   id.PeerID
	Nodes   []status.Peer // those that do not answer have their Problem
	Answers []Answer      // the latest of each node that answers
	Notes   []string      // of the node that asks
	Every   time.Duration // how often each node is asked
}

// Answer is what a node has said of itself.
type Answer struct {
	Node status.Node
	At   time.Time // when it arrived
}

// What the Problem of a node may say, besides what became of a question.
const (
	NotAsked     = "it was not asked yet" // which is no fault
	ProcessEnded = "its process has ended"
)

// Core makes states of rounds. It remembers what it needs for rates, for how long problems have lasted, and events. The
// zero value is ready. It is for one goroutine.
type Core struct {
	meters   meters
	members  map[id.PeerID]status.Peer // nodes of the round before; nil before the first
	lives    map[id.PeerID]life
	leaders  map[id.ID]*lead
	found    map[string]*found
	findings uint64  // so many were made
	events   []Event // the oldest first
	told     uint64  // number of the latest event
}

// Update returns the state after a round. The round is not changed, and shares memory with the state.
func (c *Core) Update(r Round) *State {
	answers := make([]status.Node, len(r.Answers))
	heard := make(map[id.PeerID]time.Time, len(r.Answers))
	for i, a := range r.Answers {
		answers[i], heard[a.Node.ID] = a.Node, a.At
	}
	merged := status.Merge(r.Nodes, answers)
	s := &State{
		ID: r.Network, Name: r.Name, At: r.At, Asker: r.Asker, Nodes: merged.Nodes, Notes: append([]string{}, r.Notes...),
		Every: float64(r.Every) / float64(time.Millisecond),
	}
	c.meters.begin()
	c.addGroups(s, merged.Groups, heard)
	c.addStreams(s, merged.Streams, heard)
	c.addFunctions(s, merged.Functions, heard)
	c.meters.end()

	v := newView(s, answers)
	c.watchNodes(v, heard)
	c.watchLeaders(v, heard)
	s.Problems = c.track(v, r.Every, v.findings())
	s.Events = make([]Event, 0, len(c.events))
	for i := range c.events {
		s.Events = append(s.Events, c.events[len(c.events)-1-i])
	}
	return s
}

func (c *Core) addGroups(s *State, groups []status.Group, heard map[id.PeerID]time.Time) {
	s.Groups = make([]Group, 0, len(groups))
	silent := make(map[id.PeerID]bool) // listed nodes that do not answer
	for _, n := range s.Nodes {
		silent[n.ID] = !n.Answered
	}
	for _, g := range groups {
		g.Members = slices.DeleteFunc(g.Members, func(m status.Member) bool { // Merge has copied them
			return !m.Answered && !silent[m.ID] && !m.Voter && m.Preference == "Observer" // it has only looked at the group, as pages and commands do
		})
		if g.Collection.Kind == "" {
			g.Collection = collectionByName(&g)
		}
		out := Group{Group: g}
		rates := make([]float64, len(g.Members))
		leads := -1
		for i, m := range g.Members {
			if m.Answered {
				rates[i] = c.meters.read(meter{node: m.ID, thing: g.ID, count: commands}, m.Applied, heard[m.ID])
			}
			if m.ID == g.Leader && m.Answered {
				leads = i
			}
			out.Rate = max(out.Rate, rates[i])
		}
		if leads >= 0 {
			out.Rate = rates[leads]
			leader := g.Members[leads]
			for i := range g.Members {
				if m := &g.Members[i]; m.Answered {
					m.Behind = behind(leader.Applied, m.Applied, out.Rate, heard[leader.ID].Sub(heard[m.ID]))
				}
			}
		}
		s.Groups = append(s.Groups, out)
	}
}

// behind returns how many commands a member lags if it was asked so long before the leader, which applies so many a
// second.
func behind(leader, member uint64, rate float64, before time.Duration) uint64 {
	lag := float64(leader) - rate*before.Seconds() - float64(member)
	if lag < 1 {
		return 0
	}
	return uint64(lag)
}

// collectionByName returns which collection a group is if only members of v0.2 or earlier have said what they
// run: by the name that package collections gives it. Other groups may have such names, but not the type of its commands.
func collectionByName(g *status.Group) (c status.Collection) {
	kind, name, ok := strings.Cut(g.Name, " ")
	if ok && name != "" && slices.Contains(collectionKinds, kind) && strings.Contains(g.Type, "replica.Text") {
		c = status.Collection{Kind: kind, Name: name}
	}
	return c
}

var collectionKinds = []string{"map", "set", "vec", "cell", "once", "queue", "lock"}

func (c *Core) addStreams(s *State, streams []status.Stream, heard map[id.PeerID]time.Time) {
	s.Streams = make([]Stream, 0, len(streams))
	for _, x := range streams {
		end := producers
		if !x.Producer {
			end = consumers
		}
		at := heard[x.Node]
		out := Stream{Stream: x, Channels: make([]Channel, 0, len(x.Channels))}
		out.Rate = c.meters.read(meter{node: x.Node, thing: x.ID, count: end}, x.Items, at)
		out.DropRate = c.meters.read(meter{node: x.Node, thing: x.ID, count: end | dropped}, x.Dropped, at)
		for _, ch := range x.Channels {
			out.Channels = append(out.Channels, Channel{ch,
				c.meters.read(meter{node: x.Node, thing: x.ID, count: end, peer: ch.Peer}, ch.Items, at),
				c.meters.read(meter{node: x.Node, thing: x.ID, count: end | dropped, peer: ch.Peer}, ch.Dropped, at),
			})
		}
		s.Streams = append(s.Streams, out)
	}
}

func (c *Core) addFunctions(s *State, functions []status.Function, heard map[id.PeerID]time.Time) {
	s.Functions = make([]Function, 0, len(functions))
	for _, f := range functions {
		end := callers
		if f.Serves {
			end = handlers
		}
		s.Functions = append(s.Functions, Function{f,
			c.meters.read(meter{node: f.Node, thing: f.ID, count: end}, f.Calls, heard[f.Node]),
			c.meters.read(meter{node: f.Node, thing: f.ID, count: end | dropped}, f.Failed, heard[f.Node]),
		})
	}
}
