package histories

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups"
)

// The oracle judges each bootstrap by what the voters could know. It derives that from the faults, and not from the nodes' own
// view. Each of the following times leaves the nodes a margin, so a bootstrap that the oracle rejects is certainly wrong.
const (
	discoveryTime = 5 * time.Second  // two nodes have exchanged their entries, once one has dialed the other
	redialTime    = 50 * time.Second // a node has dialed a seed again
	responseTime  = 10 * time.Second // a lost peer no longer counts as connected
	startupTime   = 40 * time.Second // a node still treats silent seeds as it does just after its start
	entryTime     = 4 * time.Minute  // the entry of a lost peer has not expired
	ballotTime    = time.Second      // a vote has had its effect
)

// origin is a bootstrap. A history shares it with its recoveries.
type origin struct {
	observed      time.Time
	severalVoters bool // one of its histories has had them
}

// view is what one process can know about the other hosts.
type view struct {
	host      *host
	started   time.Time
	contacts  map[*host]*contact  // the hosts that it could reach at some time
	permitted map[group]time.Time // the last time at which it may have voted in a bootstrap
}

// contact is the connection of a process to another host.
type contact struct {
	process *process       // the latest one that was reachable
	since   time.Time      // zero while the host is unreachable
	last    time.Time      // when it was last reachable
	member  map[group]bool // it was then known as a member of a history, and has not departed since
	left    bool           // it was reachable when it announced its departure
}

// observeContacts updates the views of the running processes.
func (o *oracle) observeContacts() {
	now, up := time.Now(), o.up()
	for _, h := range up {
		v := o.views[h.process]
		if v == nil {
			v = &view{host: h, started: now, contacts: map[*host]*contact{}, permitted: map[group]time.Time{}}
			o.views[h.process] = v
		}
		reachable := filter(up, func(peer *host) bool { return peer != h && peer.side == h.side })
		for peer, c := range v.contacts {
			if !slices.Contains(reachable, peer) {
				c.since = time.Time{}
			}
		}
		for _, peer := range reachable {
			c := v.contacts[peer]
			if c == nil || c.since.IsZero() || c.process != peer.process {
				c = &contact{process: peer.process, since: now, member: map[group]bool{}}
				v.contacts[peer] = c
			}
			c.last = now
			known := peer.isMember() && now.Sub(c.since) >= discoveryTime && o.isConnected(h, peer, now)
			for _, g := range allGroups {
				// The history is from the previous observation, so the peer has announced the group.
				c.member[g] = known && o.attached[peer].replicas[g].history != ""
			}
		}
	}
}

// departs records that a host is about to notify its peers that it leaves the groups.
func (o *oracle) departs(h *host) {
	for _, v := range o.views {
		if c := v.contacts[h]; c != nil {
			clear(c.member)
			c.left = !c.since.IsZero()
		}
	}
}

// awaitsRetiredHost reports whether a group that has never had a history waits for a host on disk whose departure a node has missed.
// That node cannot know that the store lacks the group, so only an operator can declare the host lost.
func (o *oracle) awaitsRetiredHost(g group) bool {
	if len(o.origins[g]) > 0 {
		return false
	}
	for _, v := range o.views {
		for peer, c := range v.contacts {
			namesPeer := func(h *host) bool { return h.isMember() && strings.Contains(h.advice(g), "member "+peer.String()+" ") }
			if peer.dir != "" && !peer.running() && !c.left && slices.ContainsFunc(o.hosts, namesPeer) {
				return true
			}
		}
	}
	return false
}

// seedsOf returns the other hosts that a running host has dialed since its start.
func (o *oracle) seedsOf(h *host) []*host {
	if !h.named {
		return filter(h.seeds, func(seed *host) bool { return seed != h })
	}
	return filter(o.up(), func(seed *host) bool {
		v := o.views[seed.process]
		return seed != h && v != nil && !v.started.After(o.views[h.process].started)
	})
}

// isConnected reports whether a host must have found a peer by some time, and can still reach it.
func (o *oracle) isConnected(h, peer *host, by time.Time) bool {
	v := o.views[h.process]
	switch c := v.contacts[peer]; {
	case c == nil || c.since.IsZero():
		return false
	case o.multicast:
		return c.since.Equal(v.started) || by.Sub(c.since) >= discoveryTime
	default:
		return slices.Contains(o.seedsOf(h), peer) && (c.since.Equal(v.started) || by.Sub(c.since) >= redialTime)
	}
}

// obstacle returns a rule that has forbidden a member to vote in a bootstrap ever since the previous observation, or an empty string.
func (o *oracle) obstacle(h *host, g group) string {
	v, now := o.views[h.process], time.Now()
	hasHistory := func(h *host) bool {
		// A host in memory may have dropped this group seconds before it has finished closing the others.
		return (h.dir != "" || h.isMember()) && o.origins[g][o.attached[h].replicas[g].history] != nil
	}
	if hasHistory(h) {
		return "it has the group"
	}
	if holders := filter(o.up(), func(peer *host) bool { return hasHistory(peer) && o.isConnected(h, peer, o.observed) }); len(holders) > 0 {
		return fmt.Sprintf("the connected peers %v have the group", holders)
	}
	if h.local {
		return ""
	}
	connected, lostMembers := []*host{h}, 0
	for peer, c := range v.contacts {
		if c.since.IsZero() && c.member[g] && now.Sub(c.last) < entryTime {
			lostMembers++
		} else if o.observed.Sub(c.last) < responseTime {
			connected = append(connected, peer)
		}
	}
	if h.members == 0 {
		if !slices.Contains(h.seeds, h) || !all(h.seeds, func(seed *host) bool { return slices.Contains(connected, seed) }) {
			return "it has no number, and no complete list of which all hosts respond"
		}
		return ""
	}
	voters := min(len(connected), h.members)
	silent := filter(o.seedsOf(h), func(seed *host) bool { return v.contacts[seed] == nil })
	switch {
	case lostMembers >= voters:
		return fmt.Sprintf("%d members are unreachable, and at most %d voters count", lostMembers, voters)
	case len(silent) > len(v.contacts):
		return fmt.Sprintf("the seeds %v are silent, and at most %d hosts lack the group", silent, len(v.contacts)+1)
	case len(silent) >= voters && now.Sub(v.started) < startupTime:
		return fmt.Sprintf("it has just started, the seeds %v are silent, and at most %d voters count", silent, voters)
	}
	return ""
}

// checkBootstraps checks that a quorum was permitted to bootstrap each history that has appeared since the previous observation.
func (o *oracle) checkBootstraps(g group, members []*host, statuses map[*host]groups.Status) {
	now, obstacles := time.Now(), map[*host]string{}
	for _, h := range members {
		obstacles[h] = o.obstacle(h, g)
		if obstacles[h] == "" {
			o.views[h.process].permitted[g] = now
		}
	}
	for _, h := range members {
		s := statuses[h]
		if s.History == "" {
			continue
		}
		for _, a := range s.Lineage {
			if from := o.origins[g][a.History]; from != nil && a.How != groups.MergedInto {
				o.origins[g][s.History] = from
			}
		}
		if o.origins[g][s.History] == nil {
			o.judgeBootstrap(h, g, s.History, obstacles)
			o.origins[g][s.History] = &origin{observed: now}
		}
		if s.Voters > 1 {
			o.origins[g][s.History].severalVoters = true
		}
	}
}

// judgeBootstrap judges a new history, of which h is a member.
func (o *oracle) judgeBootstrap(h *host, g group, history string, obstacles map[*host]string) {
	votes := 0
	for _, v := range o.views {
		if v.host.side == h.side && o.observed.Sub(v.permitted[g]) < ballotTime {
			votes++
		}
	}
	switch {
	case votes <= o.servers[0].members/2 && !o.recovered[g]:
		var why strings.Builder
		for _, voter := range filter(o.hosts, func(voter *host) bool { return voter.side == h.side && obstacles[voter] != "" }) {
			fmt.Fprintf(&why, "\n%v must not vote, because %s", voter, obstacles[voter])
		}
		o.Errorf("at %s, %v is in the new history %s of the %s, although only %d hosts could vote for it%s",
			clock(time.Now()), h, history, g, votes, &why)
	case len(o.origins[g]) > 0:
		o.restarts[g]++
	}
}

// isOldest reports whether a history was bootstrapped before the other histories of the running members.
func (o *oracle) isOldest(g group, history string) bool {
	own := o.origins[g][history]
	return own != nil && all(filter(o.hosts, (*host).isMember), func(h *host) bool {
		name := h.status(g).History
		other := o.origins[g][name]
		return name == history || other == nil || own.observed.Before(other.observed)
	})
}
