package monitor

import (
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/status"
)

func (v *view) groupFindings() (out []finding) {
	histories, conflict := make(map[string]int), make(map[string]bool)
	for i := range v.Groups {
		key := aboutGroup(v.Groups[i].ID)
		histories[key]++
		conflict[key] = conflict[key] || len(v.Groups[i].Conflicts) > 0
	}
	said := make(map[string][]finding) // notes of members, by group
	groups := make(map[id.ID]*Group)
	for i := range v.Groups {
		g := &v.Groups[i]
		if groups[g.ID] == nil {
			groups[g.ID] = g
		}
		if g.Replaced {
			continue
		}
		if !g.Online {
			out = append(out, v.offline(g))
		}
		if g.Online && g.Voters < g.VotersExpected {
			out = append(out, v.fewVoters(g))
		}
		if n := histories[aboutGroup(g.ID)]; n > 1 && !conflict[aboutGroup(g.ID)] { // members report a conflict themselves
			f := v.about(g, "histories", Warn)
			f.Text = fmt.Sprintf("%s has %d separate histories", f.who, n)
			f.Why = "the members were apart, and each side took commands or was founded again"
			f.Todo = "Wait: they merge when their members see each other and each has a majority."
			f.over, f.patience = f.who+" has one history again", briefly
			out = append(out, f)
			histories[aboutGroup(g.ID)] = 0 // told
		}
		for j := range g.Members {
			out = append(out, v.member(g, &g.Members[j])...)
		}
	}
	for i := range v.answers {
		a := &v.answers[i]
		for _, x := range a.Groups {
			if x.Replaced {
				continue
			}
			for _, note := range x.Notes {
				key := aboutGroup(x.ID)
				said[key] = v.add(said[key], remarkOn(groupRemarks, note), note, a.ID, groups[x.ID])
			}
		}
	}
	for i := range v.Groups { // in their order
		key := aboutGroup(v.Groups[i].ID)
		out = append(out, said[key]...)
		delete(said, key)
	}
	return out
}

// about returns a finding about a group without what is found.
func (v *view) about(g *Group, kind string, level Level) finding {
	f := finding{who: v.group(g)}
	f.Kind, f.Level, f.About = kind, level, []string{aboutGroup(g.ID)}
	return f
}

// offline is for a group that takes no commands. One that begins, or elects, has some time for it.
func (v *view) offline(g *Group) finding {
	f := v.about(g, "group-offline", Error)
	f.many = "groups take no commands"
	f.Text, f.Why, f.Todo = f.who+" takes no commands", g.Reason, v.todoOf(reasons, g.Reason)
	f.over, f.manyOver = f.who+" takes commands again", "groups take commands again"
	f.apart = f.About[0] + g.History
	switch {
	case g.History == "":
		f.Text, f.over = f.who+" has not begun yet", f.who+" takes commands"
		f.patience = starts
	case strings.HasPrefix(f.Todo, "Wait"): // for an election, most of the time
		f.Level = Warn
	}
	for _, m := range g.Members {
		if !m.Answered && !m.Reachable {
			f.About = append(f.About, aboutNode(m.ID))
		}
	}
	return f
}

// fewVoters is for a group that has removed a lost voter, or has begun without all of its members.
func (v *view) fewVoters(g *Group) finding {
	f := v.about(g, "voters-missing", Warn)
	f.many, f.patience, f.linger = "groups have fewer voters than expected", starts, briefly
	f.Text = fmt.Sprintf("%s has %d of %d expected voters", f.who, g.Voters, g.VotersExpected)
	f.Why = "the next failure of a voter can stop the group"
	if n := v.spare(g); n > 0 {
		f.Why = fmt.Sprintf("the group tolerates %s instead of %d", humanize.Count(n, "failure"), (g.VotersExpected-1)/2)
	}
	f.Todo = fmt.Sprintf("Start %s: a member that was removed joins as a new one. If the group is to stay smaller, lower ExpectMembers with Group.Configure.",
		humanize.Count(g.VotersExpected-g.Voters, "more member"))
	return f
}

// lagMost is how many seconds a member may be behind the leader.
const lagMost = 1

// member finds what is wrong with a member.
func (v *view) member(g *Group, m *status.Member) (out []finding) {
	who, group := v.node(m.ID, m.Name), v.group(g)
	find := func(kind string, level Level, patience time.Duration, text, why, todo, over string) {
		f := v.about(g, kind, level)
		f.About = append(f.About, aboutNode(m.ID))
		f.Text, f.Why, f.Todo, f.over, f.patience, f.linger = text, why, v.fill(todo), over, patience, briefly
		f.who, f.of, f.apart = who+" in "+group, m.ID, f.About[0]+f.About[1]
		f.many = map[string]string{
			"member-failed": "members have stopped", "member-offline": "members are offline", "member-behind": "members lag", "disk-stalled": "disks confirm no writes",
		}[kind]
		out = append(out, f)
	}
	node := v.nodes[m.ID]
	switch {
	case m.Answered && m.Role == "failed":
		find("member-failed", Error, 0, who+" has stopped in "+group, m.Reason, v.todoOf(reasons, m.Reason), who+" takes part in "+group+" again")
	case m.Answered && !m.Online && g.Online:
		patience := briefly
		if m.Role == "joining" || m.Role == "learner" {
			patience = starts
		}
		find("member-offline", Warn, patience, who+" is offline in "+group, m.Reason, v.todoOf(reasons, m.Reason), who+" is online in "+group)
	case m.Answered && m.Online && g.Online && float64(m.Behind) > lagMost*g.Rate && m.Behind > 0:
		why := "the leader applies " + rateText(g.Rate) + " commands a second"
		if g.Rate > 0 {
			why += fmt.Sprintf(", so this is %s", humanize.Span(time.Duration(float64(m.Behind)/g.Rate*float64(time.Second))))
		}
		if rtt := v.roundTrip(g, m); rtt != "" {
			why += "; " + rtt
		}
		find("member-behind", Warn, 2*briefly, fmt.Sprintf("%s is %s behind in %s", who, humanize.Count(m.Behind, "command"), group), why,
			"Look at the processor, the disk and the network of its machine. Until it has caught up, reads on this node show old data.", who+" has caught up in "+group)
	case !m.Answered && node != nil && node.Answered:
		find("member-absent", Warn, starts, who+" has not joined "+group, "its program runs, and has not opened the group since it was started",
			"Have the program join the group, or remove the member with Group.RemoveMember.", who+" takes part in "+group+" again")
	case !m.Answered && node == nil && !m.Reachable:
		why := "it is not in the network any more"
		if !m.Seen.IsZero() {
			why += ", and was last seen at " + humanize.Moment(m.Seen)
		}
		find("member-gone", Warn, 2*briefly, who+", a member of "+group+", is gone", why,
			"Start it again with its key and data. If it is lost for good, start a node on another machine: the group replaces the member by itself, on disk after 5 minutes.", "")
	}
	if !m.Stalled.IsZero() && (m.Answered || m.Reachable) {
		find("disk-stalled", Error, 0, "the disk of "+who+" confirms no writes", "since "+humanize.Moment(m.Stalled)+", in "+group, diskTodo, "the disk of "+who+" works again")
	}
	return out
}

// roundTrip says how far a member is from the leader, if that is far.
func (v *view) roundTrip(g *Group, m *status.Member) string {
	const far = 50 // milliseconds
	if n := v.nodes[m.ID]; n != nil {
		for _, c := range n.Connections {
			if c.Peer == g.Leader && c.RTT >= far {
				return fmt.Sprintf("the round trip to the leader takes %.0f ms", c.RTT)
			}
		}
	}
	return ""
}
