package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/table"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/status"
)

// maxLabel is the width of a name with its id in a table.
const maxLabel = 36

// Overview shows nodes, groups and streams, a line for each.
func Overview(n status.Network) string {
	streams := byStream(n.Streams)
	out := heading(n, humanize.Count(len(n.Nodes), "node")+", "+humanize.Count(len(n.Groups), "group")+", "+humanize.Count(len(streams), "stream"))

	led, joined, ends := make(map[id.PeerID]int), make(map[id.PeerID]int), make(map[id.PeerID]int)
	for _, g := range n.Groups {
		led[g.Leader]++
		for _, m := range g.Members {
			joined[m.ID]++
		}
	}
	for _, s := range n.Streams {
		ends[s.Node]++
	}
	t := table.Table{}
	t.Row("NODE", "STATE", "UP FOR", "GROUPS", "LEADS", "STREAMS")
	for _, p := range n.Nodes {
		state := "up"
		if !p.Answered {
			state = "no answer"
		}
		t.Row(fit(p.Label(), maxLabel), state, uptime(n, &p), humanize.Number(joined[p.ID]), humanize.Number(led[p.ID]), humanize.Number(ends[p.ID]))
	}
	out += "\n" + t.String()
	if len(n.Groups) > 0 {
		t := table.Table{}
		t.Row("GROUP", "STATE", "LEADER", "ONLINE", "COMMANDS")
		for _, g := range n.Groups {
			here := 0
			for _, m := range g.Members {
				if m.Online || !m.Answered && m.Reachable { // the leader has it, if not this command
					here++
				}
			}
			t.Row(fit(g.Label(), maxLabel), state(&g), leader(&g), fmt.Sprintf("%d of %d", here, len(g.Members)), humanize.Number(g.Applied))
		}
		out += "\n" + t.String()
	}
	if len(streams) > 0 {
		t := table.Table{}
		t.Row("STREAM", "PRODUCERS", "CONSUMERS", "ITEMS", "WAITING", "DROPPED")
		for _, s := range streams {
			t.Row(fit(s.name, maxLabel), humanize.Number(s.producers), humanize.Number(s.consumers), humanize.Number(s.items), humanize.Number(s.waiting), humanize.Number(s.dropped))
		}
		out += "\n" + t.String()
	}
	if len(n.Functions) > 0 {
		out += "\n" + functionTable(n).String()
	}
	notes := nodeNotes(n)
	for _, g := range n.Groups {
		if g.Replaced {
			continue // which is no fault
		}
		for _, note := range groupNotes(&g) {
			if !slices.Contains(notes, note) { // of a node that is gone
				notes = append(notes, "group "+g.Label()+": "+note)
			}
		}
	}
	return out + after(sentences("", notes))
}

// Peers shows the nodes.
func Peers(n status.Network) string {
	out := heading(n, humanize.Count(len(n.Nodes), "node"))
	t := table.Table{}
	t.Row("NODE", "ADDRESS", "PATH", "RTT", "UP FOR", "SEES", "VERSION", "TAGS")
	for _, p := range n.Nodes {
		sees, version := none, none
		if p.Answered {
			sees, version = humanize.Number(p.Known), p.Version
		}
		t.Row(fit(p.Label(), 30), Address(p.Addrs), path(&p), roundTrip(p.RTT), uptime(n, &p), sees, fit(version, 10), fit(cmp.Or(strings.Join(p.Tags, " "), none), 14))
	}
	return out + "\n" + t.String() + after(sentences("", nodeNotes(n)))
}

// path returns how a node is reached from here: over tcp or quic, or through another node.
func path(p *status.Peer) string {
	if !p.Relay.IsZero() {
		return "relay"
	}
	return cmp.Or(p.Transport, none)
}

// roundTrip returns a time in milliseconds, with two digits.
func roundTrip(ms float64) string {
	switch {
	case ms == 0:
		return none
	case ms < 10:
		return fmt.Sprintf("%.1fms", max(ms, 0.1))
	default:
		return fmt.Sprintf("%.0fms", ms)
	}
}

// Groups shows the groups with their members.
func Groups(n status.Network) string {
	out := heading(n, humanize.Count(len(n.Groups), "group"))
	for _, g := range n.Groups {
		out += fmt.Sprintf("\n%s is %s: %s, term %d", g.Label(), state(&g), humanize.Count(g.Applied, "command"), g.Term)
		if g.History != "" {
			out += ", history " + g.History
		}
		out += "\n"
		t := table.Table{Indent: "  "}
		t.Row("MEMBER", "ROLE", "STATE", "BEHIND", "STORAGE")
		for _, m := range g.Members {
			kind := "memory"
			if m.Durable {
				kind = "disk"
			}
			role, state, behind := m.Role, online(m.Online), humanize.Number(m.Behind)
			if !m.Answered {
				state, behind, role = "no answer", none, "no vote"
				if m.Voter {
					role = "voter"
				}
			}
			if !m.Voter && m.Preference == "Observer" && m.Role != "failed" {
				role = "observer" // which nodes of v0.2 call a learner
			}
			t.Row(fit(m.Label(), maxLabel), role, state, behind, kind)
		}
		notes := groupNotes(&g)
		for _, a := range g.Lineage {
			notes = append(notes, a.String())
		}
		out += t.String() + sentences("  ", notes)
	}
	return out
}

// Streams shows the streams with their producers and consumers.
func Streams(n status.Network) string {
	streams := byStream(n.Streams)
	out := heading(n, humanize.Count(len(streams), "stream"))
	for _, s := range streams {
		out += fmt.Sprintf("\n%s: %s, %s\n", s.name, humanize.Count(s.producers, "producer"), humanize.Count(s.consumers, "consumer"))
		if len(s.pairs) > 0 {
			t := table.Table{Indent: "  "}
			t.Row("PRODUCER", "CONSUMER", "ITEMS", "WAITING", "DROPPED")
			for _, p := range s.pairs {
				t.Row(fit(label(n.Nodes, p.from), 30), fit(label(n.Nodes, p.to), 30), humanize.Number(p.items), humanize.Number(p.waiting), humanize.Number(p.dropped))
			}
			out += t.String()
		}
		var notes []string
		for _, end := range s.ends {
			what := "the consumer on "
			if end.Producer {
				what = "the producer on "
			}
			for _, why := range append(slices.DeleteFunc([]string{end.Reason}, func(s string) bool { return s == "" }), end.Refused...) {
				notes = append(notes, what+label(n.Nodes, end.Node)+": "+why)
			}
		}
		out += sentences("  ", notes)
	}
	return out
}

// functionTable has a line for each function on each node that serves it, and for each node that calls it.
func functionTable(n status.Network) *table.Table {
	t := &table.Table{}
	t.Row("FUNCTION", "NODE", "DOES", "CALLS", "FAILED", "RUNNING", "WAITING")
	for _, f := range n.Functions {
		does, running, waiting := "calls it", none, none
		if f.Serves {
			does, running, waiting = "serves it", humanize.Number(f.Running), humanize.Number(f.Waiting)
		}
		t.Row(fit(cmp.Or(f.Name, f.ID.Short()), maxLabel), fit(label(n.Nodes, f.Node), 30), does, humanize.Number(f.Calls), humanize.Number(f.Failed), running, waiting)
	}
	return t
}

// uptime returns for how long a node has run, if it still does.
func uptime(n status.Network, p *status.Peer) string {
	if !p.Answered {
		return none
	}
	return humanize.Span(n.At.Sub(p.Started))
}

func heading(n status.Network, what string) string {
	return fmt.Sprintf("network %s at %s: %s\n", fit(n.Name, 60), n.At.Format("15:04:05"), what)
}

func online(yes bool) string {
	if yes {
		return "online"
	}
	return "offline"
}

func state(g *status.Group) string {
	if g.Replaced {
		return "replaced"
	}
	return online(g.Online)
}

func leader(g *status.Group) string {
	for _, m := range g.Members {
		if m.ID == g.Leader {
			return fit(m.Label(), 30)
		}
	}
	return none
}

// nodeNotes says which nodes do not answer, and what is wrong with the others.
func nodeNotes(n status.Network) (out []string) {
	var notes []string
	by := make(map[string][]string) // who says the same
	for _, p := range n.Nodes {
		if !p.Answered {
			out = append(out, p.Label()+" does not answer: "+p.Problem)
		}
		for _, note := range p.Notes {
			if by[note] == nil {
				notes = append(notes, note)
			}
			by[note] = append(by[note], p.Label())
		}
	}
	for _, note := range notes {
		out = append(out, strings.Join(by[note], ", ")+": "+note)
	}
	for _, note := range n.Notes {
		if by[note] == nil {
			out = append(out, note)
		}
	}
	return out
}

// groupNotes says what is wrong with a group.
func groupNotes(g *status.Group) []string {
	if g.Online {
		return g.Notes
	}
	return append([]string{state(g) + ": " + g.Reason}, g.Notes...)
}

// after returns a part of a page with an empty line before it, if there is any.
func after(part string) string {
	if part == "" {
		return ""
	}
	return "\n" + part
}

func label(nodes []status.Peer, p id.PeerID) string {
	for _, n := range nodes {
		if n.ID == p {
			return n.Label()
		}
	}
	return p.Short()
}

// stream is what all nodes together say of a stream.
type stream struct {
	name                    string
	producers, consumers    int
	items, waiting, dropped uint64
	pairs                   []*pair
	ends                    []status.Stream
}

// pair is what goes from one node to another.
type pair struct {
	from, to                id.PeerID
	items, waiting, dropped uint64
}

// byStream puts together what belongs to one stream. What a producer sends to a node counts once; what waits does so at
// either side.
func byStream(all []status.Stream) []*stream {
	var out []*stream
	known := make(map[id.ID]*stream)
	for _, s := range all {
		x := known[s.ID]
		if x == nil {
			x = &stream{name: s.Label()}
			known[s.ID] = x
			out = append(out, x)
		}
		x.ends = append(x.ends, s)
		if s.Producer {
			x.producers++
			x.items += s.Items
		} else {
			x.consumers++
		}
		for _, c := range s.Channels {
			from, to := s.Node, c.Peer
			if !s.Producer {
				from, to = to, from
			}
			i := slices.IndexFunc(x.pairs, func(p *pair) bool { return p.from == from && p.to == to })
			if i < 0 {
				i = len(x.pairs)
				x.pairs = append(x.pairs, &pair{from: from, to: to})
			}
			p := x.pairs[i]
			if s.Producer {
				p.items += c.Items
				p.dropped += c.Dropped
				x.dropped += c.Dropped
			}
			p.waiting += uint64(c.Waiting)
			x.waiting += uint64(c.Waiting)
		}
	}
	return out
}
