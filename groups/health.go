package groups

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// denials implements bridge.Groups.Denials.
func (g *handle) denials() map[PeerID]string {
	reasons := make(map[PeerID]string)
	for _, r := range g.host.Rejections() {
		if r.Remote && r.Code == link.CodeGroupNotAllowed {
			reasons[r.Peer] = r.String()
		}
	}
	return reasons
}

// awaitHealthChange implements bridge.Groups.AwaitHealthChange.
func (g *handle) awaitHealthChange(ctx context.Context, online, lagging bool) error {
	_, err := g.When().wait(ctx, "the status changes", func(s *host.State) bool {
		return s.Online != online || (s.Online && s.Lag != core.NotLagging) != lagging
	})
	return err
}

// delay adds the round trips to the leader and to the nearest quorum. The second stands for the leader's round trip to
// its quorum, which a follower cannot measure.
func (g *handle) delay() grouphealth.Delay {
	s := g.host.State()
	d := grouphealth.Delay{Transferring: g.host.State().Transferring(), Sync: g.host.SyncDelay()}
	d.QuorumSync = min(d.Sync, 2*s.QuorumSync) // the announced latencies are rounded down by up to a half
	voters := make([]time.Duration, 0, 8)
	for _, m := range s.Members {
		if !m.Voter {
			continue
		}
		rtt, connected := g.host.RTT(m.Peer)
		if connected || m.Peer == g.self {
			voters = append(voters, rtt)
		}
		if m.Peer == s.Leader {
			d.RoundTrip = rtt
		}
	}
	if len(voters) > s.Voters/2 {
		slices.Sort(voters)
		d.RoundTrip += voters[s.Voters/2]
	}
	return d
}
