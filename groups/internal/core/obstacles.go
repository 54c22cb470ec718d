package core

import (
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/status"
)

// Obstacle is a reason not to bootstrap a group: either a disconnected peer that may already be a member, or a local
// problem that keeps other members from connecting.
type Obstacle struct {
	Text string // describes the problem and its remedy

	// Code is the status code of an obstacle that needs a change of configuration. It is empty for other obstacles.
	Code status.Code

	// Rejected means that one side rejects the other, so the configuration has to change. Otherwise the peer is silent
	// and may be down, and a quorum of the expected members can bootstrap without it.
	Rejected bool

	// Listed means that the peer advertises itself as a member of the group. Any other peer may know of further
	// members, so the bootstrap delay restarts once that peer is reachable.
	Listed bool

	// Ticket means that this member needs a different ticket. Without it, no other member could join a group that this
	// member bootstraps.
	Ticket bool

	// Discovery means that the first round of discovery is in progress, so members with a history may not be listed
	// yet. This is a normal part of startup, ends by itself, and runs concurrently with the bootstrap delay.
	Discovery bool

	// Hosts, if not zero, is a number of seed hosts that have never responded. Such an obstacle applies only if they
	// outnumber the connected members; see [joiner.outnumbered]. Pooled means that one name resolves to them and to a host
	// that has responded, like the headless service of a fleet. Recent means that the node has only just started.
	Hosts          int
	Pooled, Recent bool
}

// formerText is the status reason of a removed durable member, which does not bootstrap a second history.
const formerText = "removed from the group; waiting for another member in order to rejoin, " +
	"because bootstrapping a second history would put the first at risk"

// SetObstacles implements Engine.
func (r *Replica) SetObstacles(now time.Duration, list []Obstacle) {
	r.advance(now)
	if !slices.Equal(list, r.joiner.obstacles) {
		r.joiner.recordBlocked() // the previous obstacles may have lasted until now
		r.joiner.obstacles = list
		r.statusChanged()
	}
}

// blocks reports whether an obstacle prevents this member from bootstrapping a group or voting in a bootstrap.
func (j *joiner) blocks(o Obstacle) bool {
	switch {
	case j.cfg.BootstrapAlone:
		return false
	case o.Rejected || o.Discovery:
		return true
	case o.Hosts > 0:
		return j.outnumbered(o)
	case o.Listed && j.cfg.Restored: // the peer entry of a lost host
		return false
	default:
		return genesis.Quorum(j.r.bootstrapper.expected()) == 1
	}
}

// outnumbered reports whether a durable member must wait for silent seed hosts, although a quorum of the expected members is
// connected. That quorum proves nothing if the fleet has more hosts than expected members, because the silent hosts can then
// run the group by themselves. They may also be stale addresses, so the wait depends on the evidence:
//
//	silent hosts    expected members are missing    all are connected
//	pooled          until they respond              while Recent is set
//	listed apart    while Recent is set             no wait
func (j *joiner) outnumbered(o Obstacle) bool {
	connected, expected := j.unjoinedVoters(), j.r.bootstrapper.expected()
	if !j.cfg.Durable || connected < genesis.Quorum(expected) || o.Hosts < min(connected, expected) || j.overridden() {
		return false
	}
	missing := connected < expected
	return (o.Pooled && missing) || ((o.Pooled || missing) && o.Recent)
}

// bootstrapBlocked reports whether this member must not bootstrap a group or vote in a bootstrap.
func (j *joiner) bootstrapBlocked() bool {
	return j.wasRemoved() || j.erasing || j.awaitsKnownHistory() || j.awaitsSuccessor() || slices.ContainsFunc(j.obstacles, j.blocks)
}

// wasRemoved reports whether this member's durable log was part of the group, so that it must not bootstrap a second
// history.
func (j *joiner) wasRemoved() bool { return j.removed && j.cfg.Durable && !j.cfg.BootstrapAlone }

// recordBlocked restarts the bootstrap delay if a peer that may lead to other members blocks the bootstrap.
func (j *joiner) recordBlocked() {
	if slices.ContainsFunc(j.obstacles, func(o Obstacle) bool { return j.blocks(o) && !o.Listed && !o.Discovery }) {
		j.lastBlocked = j.now
	}
}

// tickObstacles records when obstacles last blocked the bootstrap. It also updates overdue and blocked for the status.
func (j *joiner) tickObstacles() {
	j.recordBlocked()
	overdue := j.now >= j.unjoinedSince+j.bootstrapDelay()
	if j.pendingDiscovery() != "" {
		j.delayedTo = j.now - j.cfg.BootstrapDelay
		j.r.reads.Postpone(j.delayedTo)
	}
	// The members that slow discovery has just listed get one bootstrap delay to connect before they are reported.
	connecting := j.delayedTo > j.unjoinedSince && j.now < j.delayedTo+2*j.cfg.BootstrapDelay
	persistent := func(o Obstacle) bool { return j.blocks(o) && !o.Discovery && !(connecting && o.Listed && !o.Rejected) }
	j.setBlocked(overdue, overdue && (j.wasRemoved() || j.awaitsKnownHistory() || slices.ContainsFunc(j.obstacles, persistent)))
}

// pendingDiscovery describes what discovery is waiting for, if that keeps this member from bootstrapping the group.
func (j *joiner) pendingDiscovery() string {
	for _, o := range j.obstacles {
		if o.Discovery && j.blocks(o) {
			return o.Text
		}
	}
	return ""
}

func (j *joiner) setBlocked(overdue, blocked bool) {
	if overdue != j.overdue || blocked != j.blocked {
		j.overdue, j.blocked = overdue, blocked
		j.statusChanged()
	}
}

// whyBlocked lists the obstacles for a status reason, each preceded by a semicolon.
func (j *joiner) whyBlocked() string {
	var out strings.Builder
	for _, o := range j.obstacles {
		if o.Hosts > 0 && !j.blocks(o) {
			continue
		}
		if j.blocked || (j.overdue && !o.Rejected) { // otherwise the driver lists the rejected peers
			out.WriteString("; " + o.Text)
		}
	}
	return out.String()
}

// blockedCode returns the status code of a blocked bootstrap: the code of the first obstacle that has one.
func (j *joiner) blockedCode() status.Code {
	for _, o := range j.obstacles {
		if o.Code != "" {
			return o.Code
		}
	}
	return status.CodeBootstrapBlocked
}
