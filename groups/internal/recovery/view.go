// Package recovery decides about a history that may have lost the majority of its voters: whether it has, whether that
// is for good, which of the remaining members continues the group, and whether a command that was acknowledged can be
// missing afterwards. It is pure: the engine says what it sees of the members and what they report of their logs.
package recovery

import (
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Member is a member of the history, as one node sees it.
type Member struct {
	ID      uint64 // of this incarnation
	Peer    id.PeerID
	Voter   bool
	Durable bool // has a durable log

	Reachable   bool          // it is the node that looks, or is connected to it and not dead
	Confirmed   bool          // the same, and it has said itself that it is this member
	Dead        string        // why it will never act again under its ID; empty while that is not proven
	LastContact time.Duration // clock of the last contact, zero if there was none
}

// View is all members of the history.
type View []Member

// Missing is a voter that is not here.
type Missing struct {
	Peer        id.PeerID
	Reason      string
	Dead        bool          // it will not come back as the member it was
	LastContact time.Duration // clock of the last contact, zero if there was none
	Durable     bool          // it has a durable log
}

// NotReachable is why a voter is missing that may come back.
const NotReachable = "not reachable"

// Majority reports whether more than half of the voters are here, and returns those that are not.
func (v View) HasQuorum() (ok bool, missing []Missing) {
	voters := 0
	for i := range v {
		m := &v[i]
		if !m.Voter {
			continue
		}
		voters++
		if m.Reachable {
			continue
		}
		x := Missing{Peer: m.Peer, Reason: NotReachable, LastContact: m.LastContact, Durable: m.Durable}
		if m.Dead != "" {
			x.Reason, x.Dead = m.Dead, true
		}
		missing = append(missing, x)
	}
	return voters-len(missing) >= quorum(voters), missing
}

// Able reports whether more than half of the voters are here and known, so that they can elect a leader.
func (v View) CanElect() bool {
	voters, known := 0, 0
	for i := range v {
		if v[i].Voter {
			voters++
			if v[i].Confirmed {
				known++
			}
		}
	}
	return known >= quorum(voters)
}

// Lost reports whether so many voters are dead that these voters will never have a majority again. Other members may
// know of later voters, so all must be asked.
func (v View) QuorumLost() bool {
	voters, dead := 0, 0
	for i := range v {
		if v[i].Voter {
			voters++
			if v[i].Dead != "" {
				dead++
			}
		}
	}
	return voters-dead < quorum(voters)
}

// Complete reports whether every member is here and known, except for those that are dead.
func (v View) Complete() bool {
	for i := range v {
		if !v[i].Confirmed && v[i].Dead == "" {
			return false
		}
	}
	return true
}

func quorum(voters int) int { return voters/2 + 1 }
