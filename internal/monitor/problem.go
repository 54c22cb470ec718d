package monitor

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/status"
)

// Times after which something counts that passes by itself in a healthy network.
const (
	briefly = 3 * time.Second
	starts  = 12 * time.Second // a program that joins its groups
)

// findings returns all that is wrong.
func (v *view) findings() []finding {
	return slices.Concat(v.silentNodes(), v.nodeNotes(), v.apart(), v.groupFindings(), v.unproduced(), v.streamFindings(), v.functionFindings())
}

// silentNodes finds the nodes that do not answer, with what they did and what that means for groups.
func (v *view) silentNodes() (out []finding) {
	member := make(map[id.PeerID][]*Group)
	for i := range v.Groups {
		for _, m := range v.Groups[i].Members {
			if !m.Answered && !v.Groups[i].Replaced {
				member[m.ID] = append(member[m.ID], &v.Groups[i])
			}
		}
	}
	for i := range v.Nodes {
		n := &v.Nodes[i]
		if n.Answered || n.Problem == NotAsked {
			continue
		}
		if len(member[n.ID]) == 0 && v.replaced(n) {
			continue
		}
		f := finding{who: v.node(n.ID, ""), many: "nodes do not answer"}
		f.Kind, f.Level, f.About = "node-silent", Warn, []string{aboutNode(n.ID)}
		f.Text, f.Why, f.Todo = f.who+" does not answer", n.Problem, v.silenceTodo(n.Problem)
		if at := transport.Endpoints(n.Addrs); at != "" && !strings.Contains(n.Problem, ProcessEnded) {
			f.Todo += " The node listens at " + at + "."
		}
		f.over, f.manyOver, f.of = f.who+" answers again", "nodes answer again", n.ID
		var groups, thin []string
		for _, g := range member[n.ID] {
			groups = append(groups, v.group(g))
			f.About = append(f.About, aboutGroup(g.ID))
			if g.Online && g.Voters >= 3 && v.spare(g) == 0 && votes(g, n.ID) {
				thin = append(thin, v.group(g))
			}
		}
		v.addWork(&f, v.lives[n.ID].said, groups)
		if len(thin) > 0 {
			f.Why += fmt.Sprintf(". Without it %s will stop if one more voter fails", list(thin))
		}
		out = append(out, f)
	}
	return out
}

// addWork adds to the finding of a lost node what it produced, served and was a member of, according to its last answer.
// groups are those that still list it.
func (v *view) addWork(f *finding, last *status.Node, groups []string) {
	var produced, served []string
	if last != nil {
		for _, s := range last.Streams {
			if s.Producer {
				produced, f.About = append(produced, s.Label()), append(f.About, aboutStream(s.ID))
			}
		}
		for _, fn := range last.Functions {
			if fn.Serves {
				served, f.About = append(served, cmp.Or(fn.Name, fn.ID.Short())), append(f.About, aboutFunction(fn.ID))
			}
		}
		for _, g := range last.Groups {
			if !g.Replaced {
				groups = append(groups, v.group(&Group{Group: g}))
			}
		}
	}
	f.About = unique(f.About)
	say := func(did string, names []string) {
		if len(names) > 0 {
			f.Why += ". It " + did + " " + list(unique(names))
		}
	}
	say("produced", produced)
	say("served", served)
	say("was a member of", groups)
}

// replaced reports whether a process with the name of a node has come since the node was lost, and so taken its place.
// Processes of one program on one machine have the same name, and those that ran beside it replace nothing.
func (v *view) replaced(n *status.Peer) bool {
	return n.Name != "" && slices.ContainsFunc(v.Nodes, func(x status.Peer) bool {
		return x.Answered && x.Name == n.Name && v.lives[x.ID].came.After(v.lives[n.ID].answered)
	})
}

func (v *view) silenceTodo(problem string) string {
	switch {
	case strings.Contains(problem, ProcessEnded):
		return "Start the program again. If the node is not needed any more, there is nothing to do: the others forget it after some minutes."
	case strings.Contains(problem, "no status"):
		return "Update the program on this node to see more of it."
	default:
		return v.fill("Check that the machine and the program run. " + doctorTodo)
	}
}

// spare returns how many voters of a group can fail before it stops.
func (v *view) spare(g *Group) int {
	here := 0
	for _, m := range g.Members {
		if m.Voter && (m.Answered && m.Online || !m.Answered && m.Reachable) && m.Stalled.IsZero() {
			here++
		}
	}
	return max(0, here-(g.Voters/2+1))
}

func votes(g *Group, p id.PeerID) bool {
	return slices.ContainsFunc(g.Members, func(m status.Member) bool { return m.ID == p && m.Voter })
}

// nodeNotes finds what nodes say is wrong with themselves, once for each kind.
func (v *view) nodeNotes() (out []finding) {
	for i := range v.answers {
		a := &v.answers[i]
		for _, note := range a.Notes {
			out = v.add(out, remarkOn(nodeRemarks, note), note, a.ID, nil)
		}
	}
	return out
}

// apart finds the nodes that answer here, and that others cannot reach.
func (v *view) apart() (out []finding) {
	type gap struct {
		names, about []string // of those that cannot reach the node
		since        time.Time
	}
	gaps := make(map[id.PeerID]*gap)
	for i := range v.answers {
		a := &v.answers[i]
		name, about := v.node(a.ID, ""), aboutNode(a.ID)
		for _, p := range a.Peers {
			if n := v.nodes[p.ID]; p.Lost.IsZero() || n == nil || !n.Answered {
				continue
			}
			g := gaps[p.ID]
			if g == nil {
				g = &gap{since: p.Lost}
				gaps[p.ID] = g
			}
			g.names = append(g.names, name)
			if len(g.about) < aboutMost {
				g.about = append(g.about, about)
			}
		}
	}
	for i := range v.Nodes {
		g := gaps[v.Nodes[i].ID]
		if g == nil {
			continue
		}
		f := finding{who: v.node(v.Nodes[i].ID, ""), many: "nodes are out of reach for others", patience: briefly, linger: briefly}
		f.Kind, f.Level, f.About, f.apart = "apart", Warn, g.about, aboutNode(v.Nodes[i].ID)
		f.Text = list(g.names) + " cannot reach " + f.who
		f.Why = "the connection broke, and could not be made again since " + humanize.Moment(g.since)
		f.Todo = v.fill(doctorTodo)
		out = append(out, f)
	}
	return out
}

// add adds what a node says of itself, or of its part in a group. Nodes that say the same share a finding.
func (v *view) add(out []finding, r remark, note string, from id.PeerID, g *Group) []finding {
	f := finding{patience: briefly, linger: briefly, apart: r.text}
	f.Kind, f.Level, f.Why, f.Todo = r.kind, r.level, note, v.fill(r.todo)
	if r.kind == "note" {
		f.apart = note
	}
	if g != nil {
		f.About = []string{aboutGroup(g.ID)}
		f.apart += f.About[0]
		r.text = strings.ReplaceAll(r.text, "{group}", v.group(g))
	}
	f.About = append(f.About, aboutNode(from))
	who := v.node(from, "")
	f.Text, f.who = strings.ReplaceAll(r.text, "{who}", who), who
	for i := range out {
		x := &out[i]
		if x.key() == f.key() {
			if !slices.Contains(x.About, aboutNode(from)) {
				x.About = append(x.About, aboutNode(from))
				x.who += ", " + who
				x.Text = strings.ReplaceAll(r.text, "{who}", list(strings.Split(x.who, ", ")))
			}
			return out
		}
	}
	return append(out, f)
}

// unproduced finds the streams that have consumers and no producer. A consumer with an online condition reports that itself,
// see streamFindings.
func (v *view) unproduced() (out []finding) {
	produced := make(map[id.ID]bool)
	for _, s := range v.Streams {
		produced[s.ID] = produced[s.ID] || s.Producer || len(s.Channels) > 0 // then its producer only does not answer here
	}
	var streams []id.ID
	consumers := make(map[id.ID][]*Stream)
	for i := range v.Streams {
		if s := &v.Streams[i]; !produced[s.ID] && s.Reason == "" {
			if consumers[s.ID] == nil {
				streams = append(streams, s.ID)
			}
			consumers[s.ID] = append(consumers[s.ID], s)
		}
	}
	for _, stream := range streams {
		all := consumers[stream]
		f := finding{who: all[0].Label(), many: "streams have no producer", patience: 2 * briefly, linger: briefly}
		f.Kind, f.Level, f.About = "stream-no-producer", Warn, []string{aboutStream(stream)}
		var nodes []string
		for _, s := range all {
			nodes = append(nodes, v.node(s.Node, ""))
		}
		slices.Sort(nodes)
		f.Text, f.Why = f.who+" has no producer", "its consumers on "+list(unique(nodes))+" receive no items"
		if len(all) == 1 {
			f.Why = "its consumer on " + nodes[0] + " receives no items"
		}
		f.Todo = v.fill("Start a node that produces the stream. If one runs, compare the names with “mosaik streams {network}”. If the stream is not needed any more, stop its consumers.")
		out = append(out, f)
	}
	return out
}

// follower reports whether a consumer belongs to the command "mosaik web" that serves this page, and waits for a producer.
// Its clients get the reason themselves.
func (v *view) follower(s *Stream) bool {
	n := v.nodes[s.Node]
	return !s.Producer && s.Reason != "" && s.Node == v.Asker && n != nil && path.Base(n.Name) == "web"
}

func (v *view) streamFindings() (out []finding) {
	type refusal struct {
		stream             id.ID
		producer, consumer string
	}
	reported := make(map[refusal]bool) // by consumers
	for _, s := range v.Streams {
		for _, why := range s.Refused {
			if n := v.nodes[s.Node]; n != nil && !s.Producer {
				reported[refusal{s.ID, before(why, ": "), n.Label()}] = true
			}
		}
	}
	for i := range v.Streams {
		s := &v.Streams[i]
		name, node := s.Label(), v.node(s.Node, "")
		f := finding{who: name + " on " + node, of: s.Node, patience: 2 * briefly, linger: briefly}
		f.About, f.Level = []string{aboutStream(s.ID), aboutNode(s.Node)}, Warn
		end := "consumer"
		if s.Producer {
			end = "producer"
		}
		f.apart = f.About[0] + f.About[1] + end
		if s.Reason != "" && !v.follower(s) {
			w := f
			w.Kind, w.many = "stream-waits", "producers and consumers wait"
			w.Text = fmt.Sprintf("the %s of %s on %s waits", end, name, node)
			w.Why, w.Todo = s.Reason, v.todoOf(streamAdvice, s.Reason)
			w.over = fmt.Sprintf("the %s of %s on %s waits no more", end, name, node)
			out = append(out, w)
		}
		if s.Producer && s.DropRate > 0 {
			w := f
			var slow []string
			for _, c := range s.Channels {
				if c.DropRate > 0 {
					slow = append(slow, v.node(c.Peer, c.Name))
				}
			}
			w.Kind, w.many, w.patience, w.linger = "stream-drops", "streams drop items", 0, 2*briefly
			w.Text = fmt.Sprintf("%s drops %s items a second", name, rateText(s.DropRate))
			w.Why = "it is sent on " + node + " faster than consumers take it"
			if len(slow) > 0 {
				w.Why = list(slow) + " take it more slowly than " + node + " sends it"
			}
			w.Todo = "Make the consumers faster, or start more with different keys. With OnLag(streams.Block) the producer waits for them."
			w.over = name + " drops no items any more"
			out = append(out, w)
		}
		for _, why := range s.Refused {
			peer, own := before(why, ": "), ""
			if n := v.nodes[s.Node]; n != nil {
				own = n.Label()
			}
			if v.silent[peer] || s.Producer && reported[refusal{s.ID, own, peer}] {
				continue // which is a problem of its own
			}
			w := f
			if strings.Contains(why, notAllowed) && v.settled[own] && v.settled[peer] {
				w.patience = 0 // both nodes have had time to get their tickets
			}
			w.Kind, w.many, w.apart = "stream-refused", "subscriptions are refused", f.apart+peer
			w.Text = fmt.Sprintf("the %s of %s on %s has no connection to %s", end, name, node, peer)
			w.Why, w.Todo = why, v.todoOf(streamAdvice, why)
			out = append(out, w)
		}
	}
	return out
}

// failsOften is the share of calls that fail from which it is a problem.
const failsOften = 0.05

func (v *view) functionFindings() (out []finding) {
	for i := range v.Functions {
		fn := &v.Functions[i]
		name, node := fn.Name, v.node(fn.Node, "")
		if name == "" {
			name = fn.ID.Short()
		}
		f := finding{who: name + " on " + node, of: fn.Node, patience: briefly, linger: 2 * briefly}
		f.About, f.Level = []string{aboutFunction(fn.ID), aboutNode(fn.Node)}, Warn
		f.apart = f.About[0] + f.About[1]
		if fn.Reason != "" {
			w := f
			w.Kind, w.many, w.Level = "function-waits", "callers wait", Error
			w.Text = fmt.Sprintf("calls of %s by %s wait", name, node)
			w.Why, w.Todo, w.over = fn.Reason, v.todoOf(functionAdvice, fn.Reason), fmt.Sprintf("calls of %s by %s wait no more", name, node)
			out = append(out, w)
		}
		if fn.Serves && fn.FailRate > failsOften*fn.Rate {
			w := f
			w.Kind, w.many = "function-fails", "functions fail often"
			w.Text = fmt.Sprintf("%s fails in %.0f %% of the calls on %s", name, 100*fn.FailRate/fn.Rate, node)
			w.Why = "the function returned errors, " + rateText(fn.FailRate) + " a second"
			w.Todo = "The callers have the errors: look at their logs, or call the function with “" + v.fill("mosaik call {network} ") + quote(name) + "”."
			w.over = name + " on " + node + " fails no more than usual"
			out = append(out, w)
		}
		if fn.Serves && fn.Waiting > 0 {
			w := f
			w.Kind, w.many, w.patience = "function-busy", "functions have more calls than they can run", 2*briefly
			w.Text = fmt.Sprintf("%s of %s wait on %s", humanize.Count(fn.Waiting, "call"), name, node)
			w.Why = "it runs as many as it may: " + humanize.Number(fn.Running)
			w.Todo = "Start more nodes that serve it, or raise its Concurrency."
			w.over = "no calls of " + name + " wait on " + node + " any more"
			out = append(out, w)
		}
		for why := range strings.Lines(fn.Refusals) {
			if v.silent[before(why, ": ")] {
				continue
			}
			w := f
			why = strings.TrimSpace(why)
			w.Kind, w.many, w.apart = "function-refused", "calls are refused", f.apart+before(why, ": ")
			w.Text = fmt.Sprintf("%s refuses %s", node, before(why, ": "))
			if !fn.Serves {
				w.Text = fmt.Sprintf("%s does not serve %s for %s", before(why, ": "), name, node)
			}
			w.Why, w.Todo = why, v.todoOf(functionAdvice, why)
			out = append(out, w)
		}
	}
	return out
}

func before(text, sep string) string {
	first, _, _ := strings.Cut(text, sep)
	return first
}

// rateText returns a rate with as many digits as say something.
func rateText(r float64) string {
	if r < 10 {
		return fmt.Sprintf("%.1f", r)
	}
	return humanize.Number(uint64(r))
}
