package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// Round is the input for one state: what is known about a network at one point in time.
type Round struct {
	Network   id.ID
	Name      string // the name by which the polling node knows the network
	At        time.Time
	Asker     id.PeerID
	Nodes     []status.Peer // nodes that do not respond have Problem and ProblemCode set
	Responses []Response    // the latest response of each responding node
	Notes     []string      // the notes of the polling node
	NoteCodes []status.Code // the code of each note
	Every     time.Duration // the interval at which each node is polled
}

// Response is the status that a node has reported.
type Response struct {
	Node status.Node
	At   time.Time // the time at which the response arrived
}

// These are the problems of a node that do not come from a failed request.
var (
	NotPolled     = reason.New(status.CodeNotPolled, "it has not been polled yet")
	ProcessExited = reason.New(status.CodeProcessExited, "its process has exited")
)

// Analyzer turns rounds into states. Between rounds it keeps the counters for rates, the age of each problem, and the
// event log. The zero value is ready to use. An Analyzer is not safe for concurrent use.
type Analyzer struct {
	rates      rateTracker
	nodes      map[id.PeerID]status.Peer // the nodes of the previous round; nil before the first round
	histories  map[id.PeerID]nodeHistory
	leaders    map[id.ID]*leadership
	backlogs   map[id.ID]backlog // by queue
	tracked    map[string]*trackedFinding
	findingSeq uint64  // the number of findings created so far
	events     []Event // oldest first
	eventSeq   uint64  // the sequence number of the latest event
}

// Update returns the state after a round. It does not modify the round, and the state shares memory with it.
func (an *Analyzer) Update(r Round) *State {
	responses := make([]status.Node, len(r.Responses))
	receivedAt := make(map[id.PeerID]time.Time, len(r.Responses))
	for i, a := range r.Responses {
		responses[i], receivedAt[a.Node.ID] = a.Node, a.At
	}
	merged := status.Merge(r.Nodes, responses)
	s := &State{
		ID: r.Network, Name: r.Name, At: r.At, Asker: r.Asker, Nodes: merged.Nodes, Notes: append([]string{}, r.Notes...),
		NoteCodes: r.NoteCodes, Every: float64(r.Every) / float64(time.Millisecond),
	}
	an.rates.startRound()
	an.addGroups(s, merged.Groups, receivedAt)
	an.addStreams(s, merged.Streams, receivedAt)
	an.addFunctions(s, merged.Functions, receivedAt)
	an.rates.finishRound()
	an.addLostNodes(s)

	v := newView(s, responses)
	an.trackNodes(v, receivedAt)
	an.trackLeaders(v, receivedAt)
	an.trackBacklogs(v)
	s.Problems = an.track(v, r.Every, v.findings())
	s.Events = make([]Event, 0, len(an.events))
	for i := range an.events {
		s.Events = append(s.Events, an.events[len(an.events)-1-i])
	}
	return s
}

// addLostNodes adds the members that are not in the catalog to the nodes. It also adds to each node that does not respond what
// identifies it among the nodes of its host.
func (an *Analyzer) addLostNodes(s *State) {
	s.Nodes = append(s.Nodes, diagnose.GoneMembers(s.Nodes, s.plainGroups())...)
	for i := range s.Nodes {
		n := &s.Nodes[i]
		last := an.histories[n.ID].response
		if n.Answered || last == nil {
			continue
		}
		n.Name, n.HTTP = cmp.Or(n.Name, last.Name), last.HTTP
		for _, store := range last.Stores {
			n.Stores = append(n.Stores, status.Store{Dir: store.Dir})
		}
	}
	slices.SortFunc(s.Nodes, diagnose.CompareNodes)
}

// isGone reports whether a node is only known as a member of groups.
func isGone(n *status.Peer) bool { return n.ProblemCode == status.CodeMemberGone }

func (an *Analyzer) addGroups(s *State, groups []status.Group, receivedAt map[id.PeerID]time.Time) {
	s.Groups = make([]Group, 0, len(groups))
	unresponsive := make(map[id.PeerID]bool) // listed nodes that do not respond
	for _, n := range s.Nodes {
		unresponsive[n.ID] = !n.Answered
	}
	for _, g := range groups {
		g.Members = slices.DeleteFunc(g.Members, func(m status.Member) bool { // Merge has copied the slice.
			// An observer that is absent only viewed the group, as the web page and commands do.
			return !m.Answered && !unresponsive[m.ID] && !m.Voter && m.Preference == "Observer"
		})
		out := Group{Group: g}
		rates := make([]float64, len(g.Members))
		leads := -1
		for i, m := range g.Members {
			if m.Answered {
				rates[i] = an.rates.read(counterKey{node: m.ID, object: g.ID, kind: commands}, m.Applied, receivedAt[m.ID])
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
					m.Behind = behind(leader.Applied, m.Applied, out.Rate, receivedAt[leader.ID].Sub(receivedAt[m.ID]))
				}
			}
		}
		s.Groups = append(s.Groups, out)
	}
}

// behind returns the lag of a member in commands. It corrects for the member having been polled earlier than the
// leader, which applies rate commands per second.
func behind(leader, member uint64, rate float64, earlier time.Duration) uint64 {
	lag := float64(leader) - rate*earlier.Seconds() - float64(member)
	if lag < 1 {
		return 0
	}
	return uint64(lag)
}

func (an *Analyzer) addStreams(s *State, streams []status.Stream, receivedAt map[id.PeerID]time.Time) {
	s.Streams = make([]Stream, 0, len(streams))
	for _, x := range streams {
		end := producers
		if !x.Producer {
			end = consumers
		}
		at := receivedAt[x.Node]
		out := Stream{Stream: x, Channels: make([]Channel, 0, len(x.Channels))}
		out.Rate = an.rates.read(counterKey{node: x.Node, object: x.ID, kind: end}, x.Items, at)
		out.DropRate = an.rates.read(counterKey{node: x.Node, object: x.ID, kind: end | dropped}, x.Dropped, at)
		for _, ch := range x.Channels {
			out.Channels = append(out.Channels, Channel{ch,
				an.rates.read(counterKey{node: x.Node, object: x.ID, kind: end, peer: ch.Peer}, ch.Items, at),
				an.rates.read(counterKey{node: x.Node, object: x.ID, kind: end | dropped, peer: ch.Peer}, ch.Dropped, at),
			})
		}
		s.Streams = append(s.Streams, out)
	}
}

func (an *Analyzer) addFunctions(s *State, functions []status.Function, receivedAt map[id.PeerID]time.Time) {
	s.Functions = make([]Function, 0, len(functions))
	for _, f := range functions {
		end := callers
		if f.Serves {
			end = handlers
		}
		s.Functions = append(s.Functions, Function{f,
			an.rates.read(counterKey{node: f.Node, object: f.ID, kind: end}, f.Calls, receivedAt[f.Node]),
			an.rates.read(counterKey{node: f.Node, object: f.ID, kind: end | dropped}, f.Failed, receivedAt[f.Node]),
		})
	}
}
