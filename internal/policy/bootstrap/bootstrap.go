// Package bootstrap decides whether a group is new, and why a member that has not joined it must not bootstrap it. The
// consensus engine, its driver and the storage nodes collect the evidence, and [Judge] interprets it.
package bootstrap

import (
	"slices"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// Kind is the kind of an [Obstacle]. A member is a peer that advertises the group. Any other peer may know of further members.
type Kind uint8

const (
	SilentPeer     Kind = iota // a seed has not responded
	SilentMember               // a member is unreachable
	RejectedPeer               // this node and a peer reject each other, so the configuration has to change
	RejectedMember             // the same for a member
	RejectedTicket             // this node needs another ticket, without which no member could join a group that it bootstraps
	Discovery                  // the first round of discovery is in progress, so members may not be listed yet
	SilentHosts                // Obstacle.Hosts seed hosts have not responded
	SilentPool                 // the same, but one name resolves to them and to a host that has responded
	NoList                     // the member needs a roll call but has no list of all hosts, so it only joins
	Namesake                   // the member's store has another group of this name, whose data the bootstrap would hide
)

// NoListAdvice names the two remedies for [NoList].
const NoListAdvice = "to create the group, set the number of members with MOSAIK_MEMBERS, --members or ExpectMembers, " +
	"or list all hosts as peers, including the member's own"

// Rejected reports whether the obstacle needs a change of the configuration.
func (k Kind) Rejected() bool {
	return k == RejectedPeer || k == RejectedMember || k == RejectedTicket || k == Namesake
}

// OfMember reports whether the obstacle concerns a known member, as opposed to a peer that may lead to members.
func (k Kind) OfMember() bool { return k == SilentMember || k == RejectedMember || k == RejectedTicket }

// Obstacle is a possible reason not to bootstrap a group: either a disconnected peer that may already be a member, or a
// local problem that keeps other members from connecting.
type Obstacle struct {
	Kind Kind
	Text string      // describes the problem and its remedy
	Code status.Code // set only if the configuration has to change
	Peer id.PeerID   // the member of a SilentMember, or zero

	// Hosts is the number of hosts of SilentHosts and SilentPool. Recent means that the node has only just started.
	Hosts  int
	Recent bool
}

// Evidence is what a node knows about a group that it has not joined.
type Evidence struct {
	Obstacles []Obstacle
	Removed   bool // the node's durable log was part of the group
	Known     bool // the node or a connected peer has seen a sign of a history

	// The following fields do not affect Verdict.New.
	Durable    bool // the member has a durable log
	Alone      bool // the member ignores all obstacles except a Namesake
	Restored   bool // an operator has restored or recovered the member, and so has declared the earlier members lost
	Overridden bool // an operator has allowed a bootstrap although the group may exist
	Created    bool // a quorum of another group has just committed the creation of this group
	RollCall   bool // the member has no number of members, so no quorum replaces the response of a peer
	Connected  int  // the connected members that can vote in a bootstrap, including this member
	Expected   int  // the members that a bootstrap expects
	Quorum     int  // the votes that a bootstrap needs
}

// Wait is the reason why a member must neither bootstrap a group nor vote in a bootstrap.
type Wait uint8

const (
	NoWait        Wait = iota
	WaitAdmission      // the member was removed, and must be admitted again
	WaitHistory        // a history exists, and its members are unreachable
	WaitObstacles      // see Verdict.Blocking
)

// Verdict is the result of [Judge].
type Verdict struct {
	// New reports that discovery has finished, and that nothing suggests that a peer has the group. Silent seeds suggest
	// nothing, but a new group may still wait for them.
	New      bool
	Wait     Wait
	Blocking []Obstacle // the obstacles that prevent a bootstrap, in their original order
}

// Judge returns the verdict for the evidence.
func Judge(e Evidence) Verdict {
	suggestsGroup := func(o Obstacle) bool { return o.Kind.OfMember() || o.Kind.Rejected() || o.Kind == Discovery }
	v := Verdict{New: !e.Removed && !e.Known && !slices.ContainsFunc(e.Obstacles, suggestsGroup)}
	for _, o := range e.Obstacles {
		if e.blockedBy(o) {
			v.Blocking = append(v.Blocking, o)
		}
	}
	switch {
	case e.Removed:
		v.Wait = WaitAdmission
	case e.Known && !e.Overridden:
		v.Wait = WaitHistory
	case len(v.Blocking) > 0:
		v.Wait = WaitObstacles
	}
	return v
}

// blockedBy reports whether an obstacle prevents a bootstrap. A quorum of several members can proceed without a silent peer.
func (e *Evidence) blockedBy(o Obstacle) bool {
	needsAll := e.Quorum == 1 || e.RollCall
	switch {
	case e.Alone:
		return o.Kind == Namesake
	case o.Kind.Rejected() || o.Kind == Discovery || o.Kind == NoList:
		return true
	case o.Kind == SilentMember:
		return needsAll && !e.Restored
	case e.Created:
		return false
	case o.Kind == SilentPeer:
		return needsAll
	default:
		return e.outnumberedBy(o)
	}
}

// outnumberedBy reports whether a durable member must wait for silent seed hosts, although a quorum of the expected members is
// connected. That quorum proves nothing if the fleet has more hosts than expected members, because the silent hosts can then
// run the group by themselves. They may also be stale addresses, so the wait depends on the evidence:
//
//	kind           expected members are missing    all are connected
//	SilentPool     until they respond              while Recent is set
//	SilentHosts    while Recent is set             no wait
func (e *Evidence) outnumberedBy(o Obstacle) bool {
	if !e.Durable || e.Connected < e.Quorum || o.Hosts < min(e.Connected, e.Expected) || e.Overridden {
		return false
	}
	pooled, missing := o.Kind == SilentPool, e.Connected < e.Expected
	return (pooled && missing) || ((pooled || missing) && o.Recent)
}
