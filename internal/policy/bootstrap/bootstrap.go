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
	SilentSeed     Kind = iota // a seed host has not responded
	SilentMember               // a member is unreachable
	Holder                     // a connected peer has the group, open or in its store, or a process on this host may have it
	AbsentHolder               // a peer that had the group only in its store is no longer connected
	RejectedPeer               // this node and a peer reject each other, so the configuration has to change
	RejectedMember             // the same for a member
	RejectedTicket             // this node needs another ticket, without which no member could join a group that it bootstraps
	Discovery                  // the first round of discovery or a request to a peer is in progress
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
func (k Kind) OfMember() bool {
	return k == SilentMember || k == Holder || k == AbsentHolder || k == RejectedMember || k == RejectedTicket
}

// Obstacle is a possible reason not to bootstrap a group: either a disconnected peer that may already be a member, or a
// local problem that keeps other members from connecting.
type Obstacle struct {
	Kind Kind
	Text string      // describes the problem and its remedy
	Code status.Code // set only if the configuration has to change
	Peer id.PeerID   // the member of a SilentMember, or zero
}

// Survey is what the driver of a member has found out about the hosts to which that member has no bond.
type Survey struct {
	Obstacles []Obstacle // at most one for each silent host
	Lacking   int        // the seed hosts that have responded that they lack the group
	Recent    bool       // the node has only just started, so its routes may be late
	Complete  bool       // all peers in the catalog have responded that they lack the group
}

// Evidence is what a node knows about a group that it has not joined.
type Evidence struct {
	Survey
	Removed bool // the node's durable log was part of the group
	Known   bool // the node or a connected peer has seen a sign of a history

	// The following fields do not affect Verdict.New.
	Alone     bool // the member ignores all obstacles except a Namesake
	Restoring bool // an operator is restoring a backup, which replaces a known history
	Lost      bool // an operator has declared the absent hosts lost
	Created   bool // a quorum of another group has just committed the creation of this group
	RollCall  bool // the member has no number of members, so no quorum replaces the response of a peer
	Connected int  // the connected members that can vote in a bootstrap, including this member
	Expected  int  // the members that a bootstrap expects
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
	var count [Namesake + 1]int
	for _, o := range e.Obstacles {
		count[o.Kind]++
	}
	for _, o := range e.Obstacles {
		if e.blockedBy(o.Kind, count[o.Kind]) {
			v.Blocking = append(v.Blocking, o)
		}
	}
	switch {
	case e.Removed:
		v.Wait = WaitAdmission
	case e.Known && !e.Restoring && !e.Alone:
		v.Wait = WaitHistory
	case len(v.Blocking) > 0:
		v.Wait = WaitObstacles
	}
	return v
}

// blockedBy reports whether n obstacles of one kind prevent a bootstrap. Evidence always does, unless an operator overrides it. A
// number of members overrides only the silence of a minority.
func (e *Evidence) blockedBy(k Kind, n int) bool {
	ordered := e.Lost || e.Restoring
	// Without the votes of others, each side of a partition could bootstrap the group, even after a restore.
	needsAll := e.Expected <= 1 || e.RollCall
	// So many hosts could run the group by themselves.
	many := n >= min(e.Connected, e.Expected)
	switch {
	case e.Alone:
		return k == Namesake
	case k == Holder: // it is not absent, but it may only have the backup
		return !e.Restoring
	case k == AbsentHolder:
		return !ordered
	case k == SilentMember:
		return !ordered && (needsAll || (e.hasQuorum() && many))
	case k != SilentSeed:
		return true
	case e.Created:
		return false
	case needsAll:
		return true
	default:
		// New hosts can outnumber the old ones, as in a surge, and then they wait at least until late routes have arrived.
		return !ordered && e.hasQuorum() && (n >= e.Connected+e.Lacking || (many && e.Recent))
	}
}

// hasQuorum reports whether enough members are connected for a bootstrap. Until then, silent hosts are a normal part of a start.
func (e *Evidence) hasQuorum() bool { return 2*e.Connected > e.Expected }
