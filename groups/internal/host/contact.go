package host

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
)

// QuorumSilence implements bridge.Groups.QuorumSilence. It does not wake a quiescent group.
//
// A voter is in contact with another voter if their link has returned an echo. If one of the two is the leader, the group's
// heartbeats must also arrive on their bond. A voter that is in contact with a quorum can be elected if the leader is not.
// That does not hold for other members, so they have no result.
func (g *Group) QuorumSilence() (_ time.Duration, known bool) {
	s, self := g.State(), g.svc.node.ID()
	voters, leader, votes := make([]time.Duration, 0, 8), bond.Never, false
	for _, m := range s.Members {
		if !m.Voter {
			continue
		}
		silence := bond.Never
		if m.Peer == self {
			silence, votes = 0, true
		} else if i := slices.IndexFunc(s.Bonds, func(b BondInfo) bool { return b.Peer == m.Peer }); i >= 0 {
			b := s.Bonds[i].bond
			silence = b.Echo()
			if s.Leader == self || s.Leader == m.Peer {
				silence = max(silence, time.Duration(b.SilentTicks()+1)*Tick)
			}
		}
		if m.Peer == s.Leader {
			leader = silence
		}
		voters = append(voters, silence)
	}
	if !s.Online || !votes {
		return 0, false
	}
	slices.Sort(voters)
	silence := max(leader, voters[len(voters)/2])
	return silence, silence != bond.Never
}
