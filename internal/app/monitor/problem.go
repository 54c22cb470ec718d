package monitor

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// These are the grace periods for conditions that also occur, briefly, in a healthy network.
const (
	shortGrace   = 3 * time.Second
	startupGrace = 12 * time.Second // for a program that is joining its groups
)

// These are the kinds of the problems that report missing nodes.
const (
	kindNodeSilent    = "node-silent"
	kindVotersMissing = "voters-missing"
)

// findings returns all faults of the current round.
func (v *view) findings() []finding {
	lags, unresponsive := v.lags(), v.unresponsiveNodes()
	return slices.Concat(unresponsive, v.nodeNotes(lags), v.partitions(), v.groupFindings(), v.lagFindings(lags), v.queueFindings(),
		v.jobFindings(), v.logFindings(), v.streamsWithoutProducer(), v.streamFindings(), v.functionFindings())
}

// unresponsiveNodes returns a finding for each node that does not respond, with its roles and the effect on its groups.
func (v *view) unresponsiveNodes() (out []finding) {
	member := make(map[id.PeerID][]*Group)
	for i := range v.Groups {
		for _, m := range v.Groups[i].Members {
			if !m.Answered && !v.Groups[i].Replaced {
				member[m.ID] = append(member[m.ID], &v.Groups[i])
			}
		}
	}
	v.removedVoters = make(map[id.ID]int)
	for i := range v.Nodes {
		n := &v.Nodes[i]
		if n.Answered || n.ProblemCode == status.CodeNotPolled {
			continue
		}
		if len(member[n.ID]) == 0 && v.replaced(n) {
			continue
		}
		f := finding{subject: v.nodeName(n.ID, ""), plural: "nodes do not respond"}
		f.Kind, f.Level, f.About = kindNodeSilent, diagnose.Warn, []string{aboutNode(n.ID)}
		f.Text = f.subject + " does not respond"
		v.setCause(&f, n.ProblemCode, n.Problem)
		switch at := transport.Endpoints(n.Addrs); {
		case isGone(n):
			f.delay = 2 * shortGrace // A node that shuts down can leave the catalog before its groups.
		case at != "" && n.ProblemCode != status.CodeProcessExited:
			f.Todo += " The node listens at " + at + "."
		}
		f.resolved, f.resolvedPlural, f.node = f.subject+" responds again", "nodes respond again", n.ID
		var groups, atRisk []string
		for _, g := range member[n.ID] {
			groups = append(groups, v.groupName(g))
			f.About = append(f.About, aboutGroup(g.ID))
			if g.Online && g.Voters >= 3 && v.faultTolerance(g) == 0 && isVoter(&g.Group, n.ID) {
				atRisk = append(atRisk, v.groupName(g))
			}
		}
		for _, g := range v.groupsLackingVote(n.ID) {
			v.removedVoters[g.ID]++
			f.About = append(f.About, aboutGroup(g.ID))
			if v.faultTolerance(g) == 0 {
				atRisk = append(atRisk, v.groupName(g))
			}
		}
		v.addRoles(&f, v.histories[n.ID].response, groups)
		if len(atRisk) > 0 {
			f.Why += fmt.Sprintf(". Without it, %s will stop if one more voter fails", joinNames(atRisk))
		}
		out = append(out, f)
	}
	return out
}

// groupsLackingVote returns the online groups that have taken the vote of a lost node, and have not replaced it.
func (v *view) groupsLackingVote(node id.PeerID) (lacking []*Group) {
	last := v.histories[node].response
	if last == nil {
		return nil
	}
	voted := make(map[id.ID]bool)
	for i := range last.Groups {
		voted[last.Groups[i].ID] = isVoter(&last.Groups[i], node)
	}
	for i := range v.Groups {
		if g := &v.Groups[i]; voted[g.ID] && g.Online && g.Voters < g.VotersExpected && !isVoter(&g.Group, node) {
			lacking = append(lacking, g)
		}
	}
	return lacking
}

// addRoles adds to the finding of a lost node what the node produced, served and was a member of, according to its last
// response. groups names the groups that still list the node.
func (v *view) addRoles(f *finding, last *status.Node, groups []string) {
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
				groups = append(groups, v.groupName(&Group{Group: g}))
			}
		}
	}
	f.About = unique(f.About)
	describe := func(verb string, names []string) {
		if len(names) > 0 {
			f.Why += ". It " + verb + " " + joinNames(unique(names))
		}
	}
	describe("produced", produced)
	describe("served", served)
	describe("was a member of", groups)
}

// replaced reports whether a process with the same name has joined since node n was lost. Processes of one program on
// one host share a name, so a process that ran alongside n does not replace it.
func (v *view) replaced(n *status.Peer) bool {
	return n.Name != "" && slices.ContainsFunc(v.Nodes, func(x status.Peer) bool {
		return x.Answered && x.Name == n.Name && v.histories[x.ID].joined.After(v.histories[n.ID].responded)
	})
}

// faultTolerance returns how many more voters can fail before the group loses its quorum.
func (v *view) faultTolerance(g *Group) int {
	healthy := 0
	for _, m := range g.Members {
		if m.Voter && (m.Answered && m.Online || !m.Answered && m.Reachable) && m.Stalled.IsZero() {
			healthy++
		}
	}
	return max(0, healthy-(g.Voters/2+1))
}

func isVoter(g *status.Group, p id.PeerID) bool {
	return slices.ContainsFunc(g.Members, func(m status.Member) bool { return m.ID == p && m.Voter })
}

// nodeNotes returns the findings for the notes of nodes. Nodes with the same note share a finding.
func (v *view) nodeNotes(lags diagnose.Lags) (out []finding) {
	for i := range v.responses {
		resp := &v.responses[i]
		for j, note := range resp.Notes {
			if !lags.Covers(resp.ID, note) && !v.incidents.Covers(resp.ID, note) {
				out = v.addNote(out, diagnose.CodeAt(resp.NoteCodes, j), note, resp.ID, nil)
			}
		}
	}
	return out
}

// partitions returns a finding for each node that responds to this node but is unreachable for other nodes.
func (v *view) partitions() (out []finding) {
	type gap struct {
		names, about []string // the nodes that cannot reach it
		since        time.Time
	}
	gaps := make(map[id.PeerID]*gap)
	for i := range v.responses {
		resp := &v.responses[i]
		name, about := v.nodeName(resp.ID, ""), aboutNode(resp.ID)
		for _, p := range resp.Peers {
			if n := v.nodes[p.ID]; p.Lost.IsZero() || n == nil || !n.Answered {
				continue
			}
			g := gaps[p.ID]
			if g == nil {
				g = &gap{since: p.Lost}
				gaps[p.ID] = g
			}
			g.names = append(g.names, name)
			if len(g.about) < maxAbout {
				g.about = append(g.about, about)
			}
		}
	}
	for i := range v.Nodes {
		g := gaps[v.Nodes[i].ID]
		if g == nil {
			continue
		}
		f := finding{subject: v.nodeName(v.Nodes[i].ID, ""), plural: "nodes are unreachable for other nodes", delay: shortGrace, resolveDelay: shortGrace}
		f.Kind, f.Level, f.About, f.discriminator = "apart", diagnose.Warn, g.about, aboutNode(v.Nodes[i].ID)
		f.Text = joinNames(g.names) + " cannot reach " + f.subject
		v.setCause(&f, status.CodeUnreachable, "the connection has been down since "+humanize.Timestamp(g.since))
		out = append(out, f)
	}
	return out
}

// addNote appends the finding for a note of a node, or of a member if g is not nil. Nodes with the same note share a
// finding.
func (v *view) addNote(out []finding, code status.Code, note string, from id.PeerID, g *Group) []finding {
	r := diagnose.ForNote(code)
	f := finding{delay: shortGrace, resolveDelay: shortGrace, discriminator: r.Title}
	f.Kind, f.Level = r.Kind, r.Level
	if r.Kind == diagnose.OtherKind {
		f.discriminator = note
	}
	if g == nil {
		v.setCause(&f, code, note)
	} else {
		v.setCollectionCause(&f, code, note, g.Collection, nil)
		f.About = []string{aboutGroup(g.ID)}
		f.discriminator += f.About[0]
		f.incident = v.incidents.Explaining(&g.Group, code)
		r.Title = strings.ReplaceAll(r.Title, "{group}", v.groupName(g))
	}
	f.About = append(f.About, aboutNode(from))
	name := v.nodeName(from, "")
	f.Text, f.subject = strings.ReplaceAll(r.Title, "{who}", name), name
	for i := range out {
		x := &out[i]
		if x.key() == f.key() {
			if !slices.Contains(x.About, aboutNode(from)) {
				x.About = append(x.About, aboutNode(from))
				x.subject += ", " + name
				x.Text = strings.ReplaceAll(r.PluralTitle(), "{who}", joinNames(strings.Split(x.subject, ", ")))
			}
			return out
		}
	}
	return append(out, f)
}

// streamsWithoutProducer returns a finding for each stream that has consumers but no producer. A consumer with an
// online condition reports that itself; see streamFindings.
func (v *view) streamsWithoutProducer() (out []finding) {
	produced := make(map[id.ID]bool)
	for _, s := range v.Streams {
		// A channel shows that there is a producer, even if it does not respond here.
		produced[s.ID] = produced[s.ID] || s.Producer || len(s.Channels) > 0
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
		f := finding{subject: all[0].Label(), plural: "streams have no producer", delay: 2 * shortGrace, resolveDelay: shortGrace}
		f.Kind, f.Level, f.About = "stream-no-producer", diagnose.Warn, []string{aboutStream(stream)}
		var nodes []string
		for _, s := range all {
			nodes = append(nodes, v.nodeName(s.Node, ""))
		}
		slices.Sort(nodes)
		f.Text = f.subject + " has no producer"
		reason := "its consumers on " + joinNames(unique(nodes)) + " receive no items"
		if len(all) == 1 {
			reason = "its consumer on " + nodes[0] + " receives no items"
		}
		v.setCause(&f, status.CodeNoProducer, reason)
		out = append(out, f)
	}
	return out
}

// isSubscriber reports whether s is a consumer that this "mosaik web" process runs for an HTTP subscriber, and that is
// waiting for a producer. The subscriber receives the reason directly.
func (v *view) isSubscriber(s *Stream) bool {
	n := v.nodes[s.Node]
	return !s.Producer && s.Reason != "" && s.Node == v.Asker && n != nil && path.Base(n.Name) == "web"
}

func (v *view) streamFindings() (out []finding) {
	type rejection struct {
		stream             id.ID
		producer, consumer string
	}
	reported := make(map[rejection]bool) // rejections that consumers report
	for _, s := range v.Streams {
		for _, reason := range s.Refused {
			if n := v.nodes[s.Node]; n != nil && !s.Producer {
				reported[rejection{s.ID, cutBefore(reason, ": "), n.Label()}] = true
			}
		}
	}
	selected := v.findSelection()
	for i := range v.Streams {
		s := &v.Streams[i]
		end := v.endOf(s)
		standby := selected.isStandby(end)
		name, node := s.Label(), v.nodeName(s.Node, "")
		f := finding{subject: name + " on " + node, node: s.Node, delay: 2 * shortGrace, resolveDelay: shortGrace}
		f.About, f.Level = []string{aboutStream(s.ID), aboutNode(s.Node)}, diagnose.Warn
		role := "consumer"
		if s.Producer {
			role = "producer"
		}
		f.discriminator = f.About[0] + f.About[1] + role
		if s.Reason != "" && !v.isSubscriber(s) && !(standby && lacksPeers(s)) {
			w := f
			w.Kind, w.plural = "stream-waits", "producers and consumers are blocked"
			w.Text = fmt.Sprintf("the %s of %s on %s is blocked", role, name, node)
			v.setCause(&w, s.Code, s.Reason)
			w.resolved = fmt.Sprintf("the %s of %s on %s is unblocked", role, name, node)
			out = append(out, w)
		}
		if s.Producer && s.DropRate > 0 {
			w := f
			var slow []string
			for _, c := range s.Channels {
				if c.DropRate > 0 {
					slow = append(slow, v.nodeName(c.Peer, c.Name))
				}
			}
			w.Kind, w.plural, w.delay, w.resolveDelay = "stream-drops", "streams drop items", 0, 2*shortGrace
			w.Text = fmt.Sprintf("%s drops %s items per second", name, formatRate(s.DropRate))
			w.Why = node + " sends items faster than they are consumed"
			if len(slow) > 0 {
				w.Why = node + " sends items faster than " + joinNames(slow) + " can consume them"
			}
			w.Todo = "Make the consumers faster, or start more with different keys. With OnLag(streams.Block), the producer waits for them."
			w.resolved = name + " has stopped dropping items"
			out = append(out, w)
		}
		for j, reason := range s.Refused {
			code := diagnose.CodeAt(s.RefusedCodes, j)
			unmet := diagnose.IsUnmetRequirement(code, reason)
			if unmet && (standby || len(s.Channels) > 0) {
				continue
			}
			peer, own := cutBefore(reason, ": "), end.node
			if v.unresponsive[peer] || s.Producer && reported[rejection{s.ID, own, peer}] {
				continue // Another finding covers this.
			}
			w := f
			if code == status.CodeNotAllowed && !unmet && v.settled[own] && v.settled[peer] {
				w.delay = 0 // Both nodes have had time to get their tickets.
			}
			w.Kind, w.plural, w.discriminator = "stream-refused", "subscriptions are rejected", f.discriminator+peer
			w.Text = fmt.Sprintf("the %s of %s on %s has no connection to %s", role, name, node, peer)
			v.setCause(&w, code, reason)
			out = append(out, w)
		}
	}
	return out
}

// maxFailureRatio is the share of failed calls above which a function has a problem.
const maxFailureRatio = 0.05

func (v *view) functionFindings() (out []finding) {
	for i := range v.Functions {
		fn := &v.Functions[i]
		name, node := fn.Name, v.nodeName(fn.Node, "")
		if name == "" {
			name = fn.ID.Short()
		}
		f := finding{subject: name + " on " + node, node: fn.Node, delay: shortGrace, resolveDelay: 2 * shortGrace}
		f.About, f.Level = []string{aboutFunction(fn.ID), aboutNode(fn.Node)}, diagnose.Warn
		f.discriminator = f.About[0] + f.About[1]
		if fn.Reason != "" {
			w := f
			w.Kind, w.plural, w.Level = "function-waits", "callers are blocked", diagnose.Error
			w.Text = fmt.Sprintf("calls of %s by %s are blocked", name, node)
			v.setCause(&w, fn.Code, fn.Reason)
			w.resolved = fmt.Sprintf("calls of %s by %s are unblocked", name, node)
			out = append(out, w)
		}
		if fn.Serves && fn.FailRate > maxFailureRatio*fn.Rate {
			w := f
			w.Kind, w.plural = "function-fails", "functions fail often"
			w.Text = fmt.Sprintf("%s fails in %.0f %% of the calls on %s", name, 100*fn.FailRate/fn.Rate, node)
			w.Why = "the function returns " + formatRate(fn.FailRate) + " errors per second"
			w.Todo = "Check the errors in the callers' logs, or call the function with " + diagnose.Command("call %s %s", v.network, name) + "."
			w.resolved = "the error rate of " + name + " on " + node + " is back to normal"
			out = append(out, w)
		}
		if fn.Serves && fn.Waiting > 0 {
			w := f
			w.Kind, w.plural, w.delay = "function-busy", "functions have more calls than they can run", 2*shortGrace
			w.Text = fmt.Sprintf("%s has %s queued on %s", name, humanize.Count(fn.Waiting, "call"), node)
			v.setCause(&w, status.CodeHandlersBusy, "it has reached its concurrency limit of "+humanize.Number(fn.Running))
			w.resolved = name + " has no queued calls on " + node
			out = append(out, w)
		}
		codes := diagnose.RefusalCodes(&fn.Function)
		for j, reason := range slices.Collect(strings.Lines(fn.Refusals)) {
			if v.unresponsive[cutBefore(reason, ": ")] {
				continue
			}
			if diagnose.IsUnmetRequirement(diagnose.CodeAt(codes, j), reason) {
				continue // A caller that no handler accepts is reported as blocked.
			}
			w := f
			reason = strings.TrimSpace(reason)
			w.Kind, w.plural, w.discriminator = "function-refused", "calls are rejected", f.discriminator+cutBefore(reason, ": ")
			w.Text = fmt.Sprintf("%s rejects %s", node, cutBefore(reason, ": "))
			if !fn.Serves {
				w.Text = fmt.Sprintf("%s does not serve %s for %s", cutBefore(reason, ": "), name, node)
			}
			if diagnose.CodeAt(codes, j) == status.CodeHandlerFailing {
				w.Text = fmt.Sprintf("%s avoids %s for calls of %s", node, cutBefore(reason, ": "), name)
			}
			v.setCause(&w, diagnose.CodeAt(codes, j), reason)
			out = append(out, w)
		}
	}
	return out
}

func cutBefore(text, sep string) string {
	first, _, _ := strings.Cut(text, sep)
	return first
}

// formatRate formats a rate, with one decimal if it is below 10.
func formatRate(r float64) string {
	if r < 10 {
		return fmt.Sprintf("%.1f", r)
	}
	return humanize.Number(uint64(r))
}
