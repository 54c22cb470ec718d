package host

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// lagNote explains why an online member stays behind its peers. It returns an empty string if the member is current.
// syncLatency is the latency of the member's disk.
func (s *State) lagNote(syncLatency time.Duration) string {
	const prefix = "not ready: this member is seconds behind its peers, because "
	switch s.Lag {
	case core.LagDisk:
		return prefix + describeSlowDisk(syncLatency)
	case core.LagApply:
		return prefix + "Apply of its state machine is slow or blocked"
	case core.LagLink:
		return prefix + "the leader's entries or its snapshot have not arrived"
	default:
		return ""
	}
}

// describeSlowDisk describes a slow disk. latency is zero if no slow write has finished yet.
func describeSlowDisk(latency time.Duration) string {
	if latency == 0 {
		return "its disk is slow"
	}
	return "its disk takes up to " + humanize.Duration(latency) + " to sync a write"
}

// reportLag logs when this member starts and stops lagging.
func (l *loop) reportLag(before, after *State) {
	switch was, is := before.Lag != core.NotLagging, after.Lag != core.NotLagging; {
	case is && !was:
		l.log.Warn("this member is lagging", "reason", after.lagNote(l.store.syncLatency()))
	case was && !is && after.Online:
		l.log.Info("this member has caught up with its peers")
	}
}

// syncLatency returns the duration of the slowest recent write to the local disk, or zero if the disk is fast.
func (gs *groupStore) syncLatency() time.Duration {
	if !gs.cfg.Engine.Durable {
		return 0
	}
	return gs.svc.syncs.Latency(gs.svc.now())
}

// SyncDelay estimates how long a local command waits for the disks of a quorum and of this member.
func (g *Group) SyncDelay() time.Duration { return max(g.State().QuorumSync, g.store.syncLatency()) }
