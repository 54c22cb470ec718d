package recovery

import (
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Plan is what a recovery would do.
type Plan struct {
	HistoryID wire.HistoryID
	Survivors []Survivor // members that have reported, the one that plans too
	Missing   []Missing  // voters that are not here
	Forker    id.PeerID  // the survivor that begins the new history, with its log
	Lossless  bool       // no command that was acknowledged can be missing afterwards
	Needed    bool       // there is no majority, and the member that plans is offline
}

// Survivor is what a member reports of itself.
type Survivor struct {
	Peer     id.PeerID
	Member   uint64
	Voter    bool
	Term     uint64 // of the last entry of its log
	Last     uint64 // raft index of that entry
	Commands uint64 // applied
}

// beyond reports whether the log of s reaches further than that of o. Of equal ones the lower member counts, so that
// all decide alike.
func (s *Survivor) beyond(o *Survivor) bool {
	switch {
	case s.Term != o.Term:
		return s.Term > o.Term
	case s.Last != o.Last:
		return s.Last > o.Last
	default:
		return s.Member < o.Member
	}
}

// Change is a change of voters that is in a log and not known to be committed.
type Change struct {
	Member uint64
	Votes  bool // from then on
}

// Decide plans a recovery. pending is the changes of voters in the log of the member that plans, oldest first. all says
// that these are known, and that every member that was asked has reported.
func Decide(v View, pending []Change, reports []Survivor, all bool) Plan {
	ok, missing := v.HasQuorum()
	p := Plan{Survivors: reports, Missing: missing, Needed: !ok}
	voters, here := make(map[uint64]bool), make(map[uint64]bool)
	for _, m := range v {
		if m.Voter {
			voters[m.ID] = true
		}
	}
	var best *Survivor
	for i := range reports {
		s := &reports[i]
		s.Voter, here[s.Member] = voters[s.Member], true
		if best == nil || s.beyond(best) {
			best, p.Forker = s, s.Peer
		}
	}
	p.Lossless = all && !outvoted(voters, here, pending)
	return p
}

// outvoted reports whether the voters that have not reported may be a majority by themselves, and so may have
// acknowledged a command that no survivor holds. Each pending change counts together with those before it, since it may
// be committed.
func outvoted(voters, here map[uint64]bool, pending []Change) bool {
	majority := func() bool {
		away := 0
		for m := range voters {
			if !here[m] {
				away++
			}
		}
		return away >= quorum(len(voters))
	}
	if majority() {
		return true
	}
	for _, c := range pending {
		if c.Votes {
			voters[c.Member] = true
		} else {
			delete(voters, c.Member)
		}
		if majority() {
			return true
		}
	}
	return false
}
