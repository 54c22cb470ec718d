package monitor

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

func (v *view) groupFindings() (out []finding) {
	histories, conflict := make(map[string]int), make(map[string]bool)
	for i := range v.Groups {
		key := aboutGroup(v.Groups[i].ID)
		histories[key]++
		conflict[key] = conflict[key] || len(v.Groups[i].Conflicts) > 0
	}
	byGroup := make(map[string][]finding) // the findings for the members' notes, by group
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
		// Members report a conflict themselves.
		if n := histories[aboutGroup(g.ID)]; n > 1 && !conflict[aboutGroup(g.ID)] {
			f := v.groupFinding(g, "histories", diagnose.Warn)
			f.Text = fmt.Sprintf("%s has %d separate histories", f.subject, n)
			v.setCause(&f, status.CodeSplitBrain, "the members were partitioned, and each side accepted commands or was bootstrapped again")
			f.resolved, f.delay = f.subject+" has one history again", shortGrace
			out = append(out, f)
			histories[aboutGroup(g.ID)] = 0 // Report the group only once.
		}
		for j := range g.Members {
			out = append(out, v.memberFindings(g, &g.Members[j])...)
		}
	}
	for i := range v.responses {
		resp := &v.responses[i]
		for _, x := range resp.Groups {
			if x.Replaced {
				continue
			}
			for j, note := range x.Notes {
				key, code := aboutGroup(x.ID), diagnose.CodeAt(x.NoteCodes, j)
				if code != status.CodeMemberLagging { // see lagFindings
					byGroup[key] = v.addNote(byGroup[key], code, note, resp.ID, groups[x.ID])
				}
			}
		}
	}
	for i := range v.Groups { // Keep the order of the groups.
		key := aboutGroup(v.Groups[i].ID)
		out = append(out, byGroup[key]...)
		delete(byGroup, key)
	}
	return out
}

// groupFinding returns a finding about a group, without its texts.
func (v *view) groupFinding(g *Group, kind string, level diagnose.Level) finding {
	f := finding{subject: v.groupName(g)}
	f.Kind, f.Level, f.About = kind, level, []string{aboutGroup(g.ID)}
	return f
}

// offline returns the finding for an offline group. A group that is bootstrapping gets a grace period, and a transient
// cause is only a warning.
func (v *view) offline(g *Group) finding {
	f := v.groupFinding(g, "group-offline", diagnose.Error)
	f.plural = "groups are offline"
	f.Text = f.subject + " is offline"
	v.setCause(&f, g.Code, g.Reason)
	f.incident = v.incidents.Explaining(&g.Group, g.Code)
	f.resolved, f.resolvedPlural = f.subject+" is online again", "groups are online again"
	f.discriminator = f.About[0] + g.History
	switch {
	case g.History == "":
		f.Text, f.resolved = f.subject+" has not been bootstrapped yet", f.subject+" is online"
		f.delay = startupGrace
	case diagnose.For(g.Code).Transient: // usually a leader election
		f.Level = diagnose.Warn
	}
	for _, m := range g.Members {
		if !m.Answered && !m.Reachable {
			f.About = append(f.About, aboutNode(m.ID))
		}
	}
	return f
}

// fewVoters returns the finding for a group that has removed a lost voter, or has started without all of its members.
func (v *view) fewVoters(g *Group) finding {
	f := v.groupFinding(g, kindVotersMissing, diagnose.Warn)
	f.plural, f.delay, f.resolveDelay = "groups have fewer voters than expected", startupGrace, shortGrace
	f.Text = fmt.Sprintf("%s has %d of %d expected voters", f.subject, g.Voters, g.VotersExpected)
	reason := "the next failure of a voter can stop the group"
	if n := v.faultTolerance(g); n > 0 {
		reason = fmt.Sprintf("the group tolerates %s instead of %d", humanize.Count(n, "failure"), (g.VotersExpected-1)/2)
	}
	v.setCause(&f, status.CodeVotersMissing, reason+"; it needs "+humanize.Count(g.VotersExpected-g.Voters, "more member"))
	f.incident = v.incidents.Explaining(&g.Group, f.Code)
	f.covered = v.removedVoters[g.ID] >= g.VotersExpected-g.Voters
	return f
}

// maxLagSeconds is how far a member may lag behind the leader before that is a problem.
const maxLagSeconds = 1

// memberFindings returns the faults of one member.
func (v *view) memberFindings(g *Group, m *status.Member) (out []finding) {
	name, group := v.nodeName(m.ID, m.Name), v.groupName(g)
	// add appends a finding about the member. The pointer is valid until the next call.
	add := func(kind string, level diagnose.Level, delay time.Duration, code status.Code, text, reason string) *finding {
		f := v.groupFinding(g, kind, level)
		f.About = append(f.About, aboutNode(m.ID))
		f.Text, f.delay, f.resolveDelay = text, delay, shortGrace
		f.subject, f.node, f.discriminator = name+" in "+group, m.ID, f.About[0]+f.About[1]
		v.setCause(&f, code, reason)
		f.incident = v.incidents.Explaining(&g.Group, code)
		out = append(out, f)
		return &out[len(out)-1]
	}
	node := v.nodes[m.ID]
	switch {
	case m.Answered && m.Role == "failed":
		f := add("member-failed", diagnose.Error, 0, m.Code, name+" has failed in "+group, m.Reason)
		f.plural, f.resolved = "members have failed", name+" has rejoined "+group
	case m.Answered && !m.Online && g.Online:
		delay := shortGrace
		if m.Role == "joining" || m.Role == "learner" {
			delay = startupGrace
		}
		f := add("member-offline", diagnose.Warn, delay, m.Code, name+" is offline in "+group, m.Reason)
		f.plural, f.resolved = "members are offline", name+" is online in "+group
	case diagnose.MemberNote(&g.Group, m, status.CodeMemberLagging) != "": // Another finding names the cause.
	case m.Answered && m.Online && g.Online && float64(m.Behind) > maxLagSeconds*g.Rate && m.Behind > 0:
		reason := "the leader applies " + formatRate(g.Rate) + " commands per second"
		if g.Rate > 0 {
			reason += ", so the lag is " + humanize.Duration(time.Duration(float64(m.Behind)/g.Rate*float64(time.Second)))
		}
		if rtt := v.roundTrip(g, m); rtt != "" {
			reason += "; " + rtt
		}
		text := fmt.Sprintf("%s is %s behind in %s", name, humanize.Count(m.Behind, "command"), group)
		f := add("member-behind", diagnose.Warn, 2*shortGrace, "", text, reason)
		f.Todo = "Check the CPU, disk and network of its host. Weak reads on this node are stale until it has caught up."
		f.plural, f.resolved = "members lag", name+" has caught up in "+group
	case !m.Answered && node != nil && node.Answered:
		f := add("member-absent", diagnose.Warn, startupGrace, status.CodeMemberNotJoined, name+" has not joined "+group,
			"its program is running, but has not opened the group since it started")
		f.resolved = name + " has rejoined " + group
	}
	if !m.Stalled.IsZero() && (m.Answered || m.Reachable) {
		f := add("disk-stalled", diagnose.Error, 0, status.CodeDiskStalled, "the disk of "+name+" is stalled",
			"since "+humanize.Timestamp(m.Stalled)+", in "+group)
		f.plural, f.resolved = "disks are stalled", "the disk of "+name+" has recovered"
	}
	return out
}

// roundTrip describes the round-trip time between a member and the leader. It returns an empty string if that time is
// short or unknown.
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
