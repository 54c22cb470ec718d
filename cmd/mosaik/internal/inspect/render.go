package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/table"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// maxLabel is the maximum width of a name with its id in a table.
const maxLabel = 36

// Overview renders one line for each node, group, stream and function, followed by the problems and the advice for
// them.
func Overview(n status.Network) string {
	streams := summarizeStreams(n.Streams)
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
			state = "no response"
		}
		t.Row(truncateLabel(p.Label(), maxLabel), state, uptime(n, &p), humanize.Number(joined[p.ID]), humanize.Number(led[p.ID]), humanize.Number(ends[p.ID]))
	}
	out += "\n" + t.String() + memoryTable(n.Nodes)
	if len(n.Groups) > 0 {
		t := table.Table{}
		t.Row("GROUP", "STATE", "LEADER", "ONLINE", "COMMANDS")
		for _, g := range n.Groups {
			online := 0
			for _, m := range g.Members {
				if m.Online || !m.Answered && m.Reachable { // The leader reaches it, although this command does not.
					online++
				}
			}
			t.Row(truncateLabel(g.Label(), maxLabel), state(&g), leader(&g), fmt.Sprintf("%d of %d", online, len(g.Members)), humanize.Number(g.Applied))
		}
		out += "\n" + t.String()
	}
	if len(streams) > 0 {
		t := table.Table{}
		row := streamRows(&t, streams)
		row("STREAM", "PRODUCERS", "CONSUMERS", "ITEMS", "WAITING", "DROPPED", "REPLACED")
		for _, s := range streams {
			row(truncateLabel(s.name, maxLabel), humanize.Number(s.producers), humanize.Number(s.consumers), humanize.Number(s.items), humanize.Number(s.waiting), humanize.Number(s.dropped),
				humanize.Number(s.replaced()))
		}
		out += "\n" + t.String()
	}
	if len(n.Functions) > 0 {
		out += "\n" + functionTable(n).String()
	}
	incidents := diagnose.FindIncidents(n.Groups)
	n = withoutIncidents(noteIdleQueues(foldLags(n)), incidents)
	missing, rest := splitMissingMembers(n, incidents)
	notes := slices.Concat(incidentNotes(n, incidents), missing, nodeNotes(n), backpressureNotes(n), functionNotes(n))
	for _, g := range rest {
		if g.Replaced {
			continue // A replaced group is not a fault.
		}
		for _, note := range groupNotes(&g) {
			if !slices.Contains(notes, note) { // Do not repeat the note about an unresponsive node.
				notes = append(notes, "group "+g.Label()+": "+note)
			}
		}
	}
	return out + paragraph(wrap("", notes)) + paragraph(wrapActions(actions(n)))
}

// wrapActions wraps the first line of each action. The other lines have commands, which must stay intact to be pasted.
func wrapActions(actions []string) (out string) {
	for _, action := range actions {
		prose, commands, _ := strings.Cut(action+"\n", "\n")
		out += wrap("", []string{prose}) + commands
	}
	return out
}

// foldLags returns a copy of n in which a lagging node has one note per cause, instead of one note in each group.
func foldLags(n status.Network) status.Network {
	lags := diagnose.FindLags(n.Groups)
	n.Nodes, n.Groups = slices.Clone(n.Nodes), slices.Clone(n.Groups)
	for i := range n.Groups {
		g := &n.Groups[i]
		g.Notes, g.NoteCodes = dropNotes(g.Notes, g.NoteCodes, func(_ string, code status.Code) bool { return code == status.CodeMemberLagging })
	}
	for i := range n.Nodes {
		p := &n.Nodes[i]
		p.Notes, p.NoteCodes = dropNotes(p.Notes, p.NoteCodes, func(note string, _ status.Code) bool { return lags.Covers(p.ID, note) })
		for _, lag := range lags {
			if lag.Member.ID == p.ID {
				p.Notes, p.NoteCodes = append(p.Notes, lag.Summary()), append(p.NoteCodes, status.CodeMemberLagging)
			}
		}
	}
	return n
}

// noteIdleQueues returns a copy of n with a note for each queue whose jobs wait for workers.
func noteIdleQueues(n status.Network) status.Network {
	n.Groups = slices.Clone(n.Groups)
	for i := range n.Groups {
		if note := diagnose.IdleQueueNote(&n.Groups[i]); note != "" {
			reason.AddGroupNote(&n.Groups[i], status.CodeQueueNotDraining, note)
		}
	}
	return n
}

// dropNotes returns copies of notes and their codes, without the notes for which drop returns true.
func dropNotes(notes []string, codes []status.Code, drop func(string, status.Code) bool) (keptNotes []string, keptCodes []status.Code) {
	for i, note := range notes {
		if code := diagnose.CodeAt(codes, i); !drop(note, code) {
			keptNotes, keptCodes = append(keptNotes, note), append(keptCodes, code)
		}
	}
	return keptNotes, keptCodes
}

// actions returns the advice for the problems of nodes and groups, without duplicates. Transient conditions are skipped.
func actions(n status.Network) (out []string) {
	var codes []status.Code
	for _, in := range diagnose.FindIncidents(n.Groups) {
		if in.Code != status.CodeQuorumLost { // The advice to restart nodes precedes the advice to recover without them.
			codes = append(codes, in.Code)
		}
	}
	for _, p := range n.Nodes {
		codes = append(append(codes, p.ProblemCode), p.NoteCodes...)
	}
	for _, g := range n.Groups {
		if !g.Replaced {
			codes = append(append(codes, g.Code), g.NoteCodes...)
		}
	}
	if len(backpressureNotes(n)) > 0 {
		codes = append(codes, status.CodeBackpressure)
	}
	// Restored hosts open their run-time collections last, so an old host reports only a lost quorum for those.
	if slices.Contains(codes, status.CodeRestoreBlocked) {
		codes = slices.DeleteFunc(codes, func(c status.Code) bool { return c == status.CodeQuorumLost })
	}
	// The advice for a collection names it, so each collection gets its own.
	collections := make(map[status.Code][]status.Collection)
	for _, g := range n.Groups {
		for _, code := range g.NoteCodes {
			if !g.Replaced {
				collections[code] = append(collections[code], g.Collection)
			}
		}
	}
	seen := make(map[diagnose.Advice]bool) // A text can cover all groups, and is too costly to build for each.
	add := func(advice diagnose.Advice) {
		if seen[advice] || advice.Transient {
			return
		}
		seen[advice] = true
		if text := "-> " + advice.Text(n.Name, n.Groups...); !slices.Contains(out, text) {
			out = append(out, text)
		}
	}
	visited := map[status.Code]bool{"": true}
	for _, code := range append(codes, n.NoteCodes...) {
		if visited[code] {
			continue
		}
		visited[code] = true
		if collections[code] == nil {
			add(diagnose.For(code))
		}
		for _, c := range collections[code] {
			add(diagnose.For(code).About(c, nil))
		}
	}
	return out
}

// memoryTable renders a paragraph with the nodes that have a memory limit, if there are any.
func memoryTable(nodes []status.Peer) string {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(p status.Peer) bool { return p.Memory == nil })
	if len(nodes) == 0 {
		return ""
	}
	mebibytes := func(bytes int64) string { return humanize.Number(bytes >> 20) }
	t := table.Table{}
	t.Row("MEMORY IN MiB", "DATA", "CACHES", "CAPACITY", "LIMIT")
	for _, p := range nodes {
		m, caches := p.Memory, int64(0)
		for _, size := range m.CacheBytes {
			caches += size
		}
		t.Row(truncateLabel(p.Label(), maxLabel), mebibytes(m.DataBytes), mebibytes(caches), mebibytes(m.CapacityBytes), mebibytes(m.LimitBytes))
	}
	return "\n" + t.String()
}

// Peers renders a table of the nodes.
func Peers(n status.Network) string {
	out := heading(n, humanize.Count(len(n.Nodes), "node"))
	t := table.Table{}
	t.Row("NODE", "ADDRESS", "PATH", "RTT", "UP FOR", "SEES", "VERSION", "TAGS")
	for _, p := range n.Nodes {
		sees, version := none, none
		if p.Answered {
			sees, version = humanize.Number(p.Known), p.Version
		}
		t.Row(truncateLabel(p.Label(), 30), Address(p.Addrs), path(&p), roundTrip(p.RTT), uptime(n, &p), sees, truncateLabel(version, 10), truncateLabel(cmp.Or(strings.Join(p.Tags, " "), none), 14))
	}
	return out + "\n" + t.String() + paragraph(wrap("", nodeNotes(n)))
}

// path returns how this node reaches a peer: tcp, quic or relay.
func path(p *status.Peer) string {
	if !p.Relay.IsZero() {
		return "relay"
	}
	return cmp.Or(p.Transport, none)
}

// roundTrip formats a time in milliseconds, with one decimal if it is below 10.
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

// Groups renders each group with its members.
func Groups(n status.Network) string {
	var out strings.Builder
	out.WriteString(heading(n, humanize.Count(len(n.Groups), "group")))
	for _, g := range n.Groups {
		fmt.Fprintf(&out, "\n%s is %s: %s, term %d", g.Label(), state(&g), humanize.Count(g.Applied, "command"), g.Term)
		if g.History != "" {
			out.WriteString(", history " + g.History)
		}
		out.WriteString("\n")
		t := table.Table{Indent: "  "}
		header := []string{"MEMBER", "ROLE", "STATE", "BEHIND", "STORAGE"}
		if slices.ContainsFunc(g.Members, func(m status.Member) bool { return m.Zone != "" }) {
			header = append(header, "ZONE")
		}
		t.Row(header...)
		for _, m := range g.Members {
			kind := "memory"
			if m.Durable {
				kind = "disk"
			}
			role, state, behind := m.Role, online(m.Online), humanize.Number(m.Behind)
			if m.Diverged && m.Online {
				state = "diverged"
			}
			if !m.Answered {
				state, behind, role = "no response", none, "no vote"
				if m.Voter {
					role = "voter"
				} else if m.Preference == "Observer" {
					role = "observer"
				}
			}
			cells := []string{truncateLabel(m.Label(), maxLabel), role, state, behind, kind, cmp.Or(m.Zone, none)}
			t.Row(cells[:len(header)]...)
		}
		notes := groupNotes(&g)
		if jobs := g.Collection.Jobs; jobs.Managed {
			notes = append(notes, "jobs: "+jobs.String())
		}
		for _, a := range g.Lineage {
			notes = append(notes, a.String())
		}
		out.WriteString(t.String() + wrap("  ", notes))
	}
	return out.String()
}

// Streams renders each stream with its producers and consumers.
func Streams(n status.Network) string {
	streams := summarizeStreams(n.Streams)
	var out strings.Builder
	out.WriteString(heading(n, humanize.Count(len(streams), "stream")))
	for _, s := range streams {
		fmt.Fprintf(&out, "\n%s: %s, %s\n", s.name, humanize.Count(s.producers, "producer"), humanize.Count(s.consumers, "consumer"))
		if len(s.flows) > 0 {
			t := table.Table{Indent: "  "}
			row := streamRows(&t, streams)
			row("PRODUCER", "CONSUMER", "ITEMS", "WAITING", "DROPPED", "REPLACED")
			for _, p := range s.flows {
				row(truncateLabel(label(n.Nodes, p.from), 30), truncateLabel(label(n.Nodes, p.to), 30), humanize.Number(p.items), humanize.Number(p.waiting), humanize.Number(p.dropped),
					humanize.Number(p.replaced()))
			}
			out.WriteString(t.String())
		}
		var notes []string
		for _, end := range s.endpoints {
			what := "the consumer on "
			if end.Producer {
				what = "the producer on "
			}
			for _, reason := range append(slices.DeleteFunc([]string{end.Reason, end.Note}, func(s string) bool { return s == "" }), end.Refused...) {
				notes = append(notes, what+label(n.Nodes, end.Node)+": "+reason)
			}
		}
		out.WriteString(wrap("  ", notes))
	}
	if len(backpressureNotes(n)) > 0 {
		out.WriteString(paragraph(wrapActions([]string{"-> " + diagnose.For(status.CodeBackpressure).Text(n.Name)})))
	}
	return out.String()
}

// backpressureNotes returns a note for each producer that a slow consumer blocks.
func backpressureNotes(n status.Network) (notes []string) {
	for _, s := range n.Streams {
		if s.Code == status.CodeBackpressure {
			notes = append(notes, fmt.Sprintf("stream %s on %s: %s", s.Label(), label(n.Nodes, s.Node), s.Reason))
		}
	}
	return notes
}

// functionTable returns a table with one row for each handler and each caller.
func functionTable(n status.Network) *table.Table {
	t := &table.Table{}
	t.Row("FUNCTION", "NODE", "ROLE", "CALLS", "FAILED", "RUNNING", "WAITING")
	for _, f := range n.Functions {
		role, running, waiting := "caller", none, none
		if f.Serves {
			role, running, waiting = "handler", humanize.Number(f.Running), humanize.Number(f.Waiting)
		}
		t.Row(truncateLabel(cmp.Or(f.Name, f.ID.Short()), maxLabel), truncateLabel(label(n.Nodes, f.Node), 30), role, humanize.Number(f.Calls), humanize.Number(f.Failed), running, waiting)
	}
	return t
}

// functionNotes returns the reasons why handlers and callers reject or avoid their peers.
func functionNotes(n status.Network) (notes []string) {
	for _, f := range n.Functions {
		for reason := range strings.Lines(f.Refusals) {
			notes = append(notes, fmt.Sprintf("function %s on %s: %s", cmp.Or(f.Name, f.ID.Short()), label(n.Nodes, f.Node), strings.TrimSpace(reason)))
		}
	}
	return notes
}

// uptime returns how long a node has been running. It is unknown if the node has not responded.
func uptime(n status.Network, p *status.Peer) string {
	if !p.Answered {
		return none
	}
	return humanize.Duration(n.At.Sub(p.Started))
}

func heading(n status.Network, what string) string {
	return fmt.Sprintf("network %s at %s: %s\n", truncateLabel(n.Name, 60), n.At.Format("15:04:05"), what)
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
			return truncateLabel(m.Label(), 30)
		}
	}
	return none
}

// nodeNotes lists the nodes that do not respond, and the notes of all other nodes.
func nodeNotes(n status.Network) (out []string) {
	var notes []string
	by := make(map[string][]string) // the nodes that report each note
	for _, p := range n.Nodes {
		if !p.Answered {
			out = append(out, p.Label()+" does not respond: "+p.Problem)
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

// groupNotes returns the reason why a group is offline, followed by its notes and the warnings about a log's consumers.
func groupNotes(g *status.Group) (notes []string) {
	if !g.Online && g.Reason != "" {
		notes = append(notes, state(g)+": "+g.Reason)
	}
	notes = append(notes, g.Notes...)
	if log := g.Collection.Log; log != nil {
		for _, c := range log.Consumers {
			if warning := c.Warning(); warning != "" {
				notes = append(notes, warning)
			}
		}
	}
	return notes
}

// paragraph returns part preceded by a blank line, or an empty string if part is empty.
func paragraph(part string) string {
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

// streamSummary aggregates the reports of all nodes about one stream.
type streamSummary struct {
	name                    string
	producers, consumers    int
	items, waiting, dropped uint64
	flows                   []*flow
	endpoints               []status.Stream
}

// flow aggregates the channels from one node to another.
type flow struct {
	from, to                           id.PeerID
	items, waiting, dropped            uint64
	producerReplaced, consumerReplaced uint64
}

// replaced returns the number of replaced items. Consumers count both sides, but may be missing from the status.
func (f *flow) replaced() uint64 { return max(f.producerReplaced, f.consumerReplaced) }

func (s *streamSummary) replaced() (n uint64) {
	for _, f := range s.flows {
		n += f.replaced()
	}
	return n
}

// streamRows returns a function that adds a row to t. It omits the last column unless a stream has replaced items.
func streamRows(t *table.Table, streams []*streamSummary) func(cells ...string) {
	if slices.ContainsFunc(streams, func(s *streamSummary) bool { return s.replaced() > 0 }) {
		return t.Row
	}
	return func(cells ...string) { t.Row(cells[:len(cells)-1]...) }
}

// summarizeStreams groups producers and consumers by stream. Sent and dropped items are counted at the producer, and
// queued items at both ends.
func summarizeStreams(all []status.Stream) []*streamSummary {
	var out []*streamSummary
	known := make(map[id.ID]*streamSummary)
	for _, s := range all {
		x := known[s.ID]
		if x == nil {
			x = &streamSummary{name: s.Label()}
			known[s.ID] = x
			out = append(out, x)
		}
		x.endpoints = append(x.endpoints, s)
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
			i := slices.IndexFunc(x.flows, func(p *flow) bool { return p.from == from && p.to == to })
			if i < 0 {
				i = len(x.flows)
				x.flows = append(x.flows, &flow{from: from, to: to})
			}
			p := x.flows[i]
			if s.Producer {
				p.items += c.Items
				p.dropped += c.Dropped
				x.dropped += c.Dropped
				p.producerReplaced += c.Replaced
			} else {
				p.consumerReplaced += c.Replaced
			}
			p.waiting += uint64(c.Waiting)
			x.waiting += uint64(c.Waiting)
		}
	}
	return out
}
