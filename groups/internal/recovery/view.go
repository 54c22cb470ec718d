// Package recovery makes the decisions for a history that may have lost its quorum: whether the quorum is lost, whether
// the loss is permanent, which survivor forks the history, and whether acknowledged commands can be lost. The package
// does no I/O. The engine passes in its view of the members and their log reports.
package recovery

import (
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Member is the local view of a member of the history.
type Member struct {
	ID      uint64 // member ID of this incarnation
	Peer    id.PeerID
	Voter   bool
	Durable bool // the member has a durable log

	Reachable   bool          // the member is the local node, or is connected and not dead
	Confirmed   bool          // the member is reachable and has confirmed its ID in a hello
	Dead        string        // the proof that the member will never act under its ID again; empty if there is none
	LastContact time.Duration // engine time of the last contact; zero if there was no contact
}

// View is the local view of all members of the history.
type View []Member

// Missing is an unreachable voter.
type Missing struct {
	Peer        id.PeerID
	Reason      string
	Dead        bool          // the voter will never return under its member ID
	LastContact time.Duration // engine time of the last contact; zero if there was no contact
	Durable     bool          // the voter has a durable log
}

// NotReachable is the Reason of a missing voter that may return.
const NotReachable = "not reachable"

// HasQuorum reports whether a quorum is reachable, and returns the unreachable voters.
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

// CanElect reports whether a quorum is confirmed, so that a leader election can succeed.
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

// QuorumLost reports whether too many voters are dead for this configuration to ever regain a quorum. Other members may
// know a later configuration, so the caller must still ask all of them.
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

// Complete reports whether every member is either confirmed or dead.
func (v View) Complete() bool {
	for i := range v {
		if !v[i].Confirmed && v[i].Dead == "" {
			return false
		}
	}
	return true
}

func quorum(voters int) int { return voters/2 + 1 }
