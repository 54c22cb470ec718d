package groups

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// SetMergeGuard implements grouphistory.WithMergeGuard.
func (o *options) SetMergeGuard(mayMerge func() bool) { o.mayMerge = mayMerge }

// SetDeletedHistories implements grouphistory.WithDeletedHistories.
func (o *options) SetDeletedHistories(deleted func(history string) bool) {
	o.deleted = func(h wire.HistoryID) bool { return deleted(host.HistoryName(h)) }
}

// SetExists implements grouphistory.WithExistingHistory.
func (o *options) SetExists() { o.exists = true }

// SetNew implements grouphistory.WithNewHistory.
func (o *options) SetNew() { o.isNew = true }

// Access implements groupaccess.Of.
func (*options) Access(k Key, signature id.ID, opts []Option) (groupaccess.Access, error) {
	o, err := applyOptions(k, opts)
	if err != nil {
		return groupaccess.Access{}, err
	}
	secret, alternate := k.proofSecrets()
	return groupaccess.Access{
		Group: o.groupID(k, signature), Secrets: [2]id.ID{secret, alternate}, Validators: o.validators, Patience: o.consensus.Patience,
		MergeOption: o.shared&core.PartMerge != 0,
	}, nil
}

// Delay implements grouphealth.DelayOf.
func (*options) Delay(group any) grouphealth.Delay {
	return group.(interface{ delay() grouphealth.Delay }).delay()
}

// IsFull implements grouphealth.IsFull.
func (*options) IsFull(group any) bool { return group.(interface{ isFull() bool }).isFull() }

func (g *handle) isFull() bool { return g.host.Full() }

// Denials implements groupaccess.Denials.
func (*options) Denials(group any) map[PeerID]string {
	return group.(interface{ denials() map[PeerID]string }).denials()
}

func (g *handle) denials() map[PeerID]string {
	reasons := make(map[PeerID]string)
	for _, r := range g.host.Rejections() {
		if r.Remote && r.Code == link.CodeGroupNotAllowed {
			reasons[r.Peer] = r.String()
		}
	}
	return reasons
}

// AwaitChange implements grouphealth.AwaitChange.
func (*options) AwaitChange(ctx context.Context, group any, online, lagging bool) error {
	_, err := group.(interface{ When() *When }).When().wait(ctx, "the status changes", func(s *host.State) bool {
		return s.Online != online || (s.Online && s.Lag != core.NotLagging) != lagging
	})
	return err
}

// QuorumSilence implements grouphealth.QuorumSilence.
func (*options) QuorumSilence(group any) (time.Duration, bool) {
	return group.(interface{ quorumSilence() (time.Duration, bool) }).quorumSilence()
}

func (g *handle) quorumSilence() (time.Duration, bool) { return g.host.QuorumSilence() }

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
