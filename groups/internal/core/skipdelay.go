package core

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
)

// The bootstrap delay gives other members time to appear. It proves nothing once exactly the expected members are
// connected and no other node has the group. The member of the lowest rank then starts its ballot at once. The others
// keep their delays, so they take over if it fails.
//
// With further voters, two proposers could each miss a different member and gather disjoint quorums, so the delay
// remains.

// SkipDelay implements Engine.
func (r *Replica) SkipDelay(now time.Duration) {
	r.advance(now)
	if r.halted() || !r.historyID.IsZero() {
		return
	}
	r.guard(func() {
		if r.joiner.isComplete() {
			r.bootstrapper.startBallot()
		}
	})
}

// isComplete reports whether this member is to propose a new group whose expected members are all connected.
func (j *joiner) isComplete() bool {
	// After a history, or with data to start from, the delay also lets the members with better data appear.
	isNew := j.lastHistory.IsZero() && j.retained == nil && !j.removed && !j.cfg.Exists && !j.cfg.HasSeed
	// A peer that has blocked the bootstrap may lead to members that discovery has not listed yet.
	matters := func(o Obstacle) bool { return o.Kind != bootstrap.SilentSeed || !j.cfg.Created }
	undisturbed := !slices.ContainsFunc(j.survey.Obstacles, matters) && j.lastBlocked == 0 && !j.r.departure.active
	if !isNew || !undisturbed || j.listedPeerMissing() {
		return false
	}
	allUnjoined := len(j.bondedIf((*peer).unjoined)) == len(j.bonded())
	return allUnjoined && j.unjoinedVoters() == j.r.bootstrapper.expected() && j.position() == 0 && j.mayBootstrap()
}
