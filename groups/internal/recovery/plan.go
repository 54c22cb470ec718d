package recovery

import (
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Plan describes the outcome of a recovery.
type Plan struct {
	HistoryID wire.HistoryID
	Survivors []Survivor // members that have reported, including the coordinator
	Missing   []Missing  // unreachable voters
	Forker    id.PeerID  // the survivor that forks the new history from its log
	Lossless  bool       // the new history is guaranteed to contain every acknowledged command
	Needed    bool       // there is no quorum, and the coordinator is offline
}

// Survivor is a member's report on its log.
type Survivor struct {
	Peer     id.PeerID
	Member   uint64
	Voter    bool
	Term     uint64 // term of the last log entry
	Last     uint64 // raft index of the last log entry
	Commands uint64 // number of applied commands
}

// moreUpToDate reports whether the log of s is more up to date than the log of o. The lower member ID wins a tie, so
// that all members reach the same decision.
func (s *Survivor) moreUpToDate(o *Survivor) bool {
	switch {
	case s.Term != o.Term:
		return s.Term > o.Term
	case s.Last != o.Last:
		return s.Last > o.Last
	default:
		return s.Member < o.Member
	}
}

// Change is a change of voters that is in the log but is not known to be committed.
type Change struct {
	Member uint64
	Votes  bool // the member is a voter after the change
}

// Decide plans a recovery. pending lists the changes of voters in the coordinator's log, oldest first. all means that
// pending is complete and that every member that was asked has reported.
func Decide(v View, pending []Change, reports []Survivor, all bool) Plan {
	ok, missing := v.HasQuorum()
	p := Plan{Survivors: reports, Missing: missing, Needed: !ok}
	voters, reported := make(map[uint64]bool), make(map[uint64]bool)
	for _, m := range v {
		if m.Voter {
			voters[m.ID] = true
		}
	}
	var best *Survivor
	for i := range reports {
		s := &reports[i]
		s.Voter, reported[s.Member] = voters[s.Member], true
		if best == nil || s.moreUpToDate(best) {
			best, p.Forker = s, s.Peer
		}
	}
	p.Lossless = all && !missingMayBeQuorum(voters, reported, pending)
	return p
}

// missingMayBeQuorum reports whether the voters that have not reported could form a quorum. If so, they may have
// acknowledged a command that no survivor holds. Any prefix of pending may be committed, so each prefix is checked. The
// function modifies voters.
func missingMayBeQuorum(voters, reported map[uint64]bool, pending []Change) bool {
	isQuorum := func() bool {
		missing := 0
		for m := range voters {
			if !reported[m] {
				missing++
			}
		}
		return missing >= quorum(len(voters))
	}
	if isQuorum() {
		return true
	}
	for _, c := range pending {
		if c.Votes {
			voters[c.Member] = true
		} else {
			delete(voters, c.Member)
		}
		if isQuorum() {
			return true
		}
	}
	return false
}
