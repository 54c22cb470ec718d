package core

import (
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A disk can accept writes and never confirm them. Its member still sends and responds to heartbeats, but its log does not
// advance: it cannot acknowledge entries or vote, and as a leader it cannot apply committed entries. Each member
// monitors its own disk, and the leader monitors the logs of the others. A stalled leader transfers leadership, a
// stalled member does not campaign, and package member moves its vote to a spare.
//
// Stalls are measured in ticks instead of clock time. A paused process gets no ticks, so the pause is not blamed on its
// disk or on other members.

// maxMissedHeartbeats is the number of heartbeat intervals without a response after which a member is unhealthy.
const maxMissedHeartbeats = 3

// minTolerantVoters is the smallest number of voters that tolerates a failure.
const minTolerantVoters = 3

// minStall is the shortest time without progress that counts as a stall. A healthy disk may take a second or two to
// sync under load.
const minStall = 3 * time.Second

// maxLeaderApplyLag is the lag at which a leader with a slow state machine transfers leadership. Until then, it delays only snapshots
// and changes of the members.
const maxLeaderApplyLag = 30 * time.Second

// healthMonitor tracks stalled disks and, on the leader, the health of the members. The view that every member has is
// in view.go.
type healthMonitor struct {
	component
	blocked   stalledQuorum       // whether stalled disks prevent commits
	behind    map[uint64]progress // members that have not acknowledged the whole log; nil on a follower
	yieldedAt time.Duration       // time of the last leadership transfer by tickLogs
	better    time.Duration       // time for which this follower has reached a working quorum while the leader has not
}

// stall measures a period without progress while work is pending. The zero value means that no work is pending.
type stall struct {
	since time.Duration // time of the last progress; zero if no work is pending
	ticks int           // ticks since then
}

func (s *stall) restart(now time.Duration) { *s = stall{since: max(now, 1)} }

// duration returns how long the stall has lasted.
func (s *stall) duration(cfg *Config) time.Duration { return time.Duration(s.ticks) * cfg.Tick }

// exceeded reports whether the stall has reached stallLimit.
func (s *stall) exceeded(cfg *Config, usual time.Duration) bool {
	return s.duration(cfg) >= stallLimit(cfg, usual)
}

// stallLimit returns the time without progress after which a disk is stalled, given the usual duration of its writes.
func stallLimit(cfg *Config, usual time.Duration) time.Duration {
	return max(minStall, 3*cfg.ElectionTimeout/2) + delayFactor*usual
}

// progress is the leader's view of a lagging member's log.
type progress struct {
	stall
	match uint64
}

// stalledQuorum describes the connected voters whose disks are stalled, according to their hellos.
type stalledQuorum struct {
	since time.Duration // time since which the remaining voters have been less than a quorum, or zero
	disks int           // number of stalled disks, if they prevent a quorum
}

// states returns the leader's view of all members. Members that have sent no message since the given time count as
// unhealthy.
func (hm *healthMonitor) states(since time.Duration) []member.State {
	l := &hm.r.leader
	logs := make(map[uint64]tracker.Progress)
	hm.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) { logs[m] = p })
	var out []member.State
	for _, row := range hm.table.All() {
		log, preference := logs[row.ID], hm.preference(row)
		// Until the leader has sampled its commit index, even an empty log would match.
		matches := l.caughtUpIndex > 0 && log.Match >= l.caughtUpIndex
		s := member.State{
			ID: row.ID, Voter: row.Voter, Observer: preference == member.Observer, Willing: preference == member.Normal,
			Leader: row.ID == hm.self, Leaving: hm.r.departure.departing(row), Durable: row.Durable, Volatile: hm.isVolatile(row),
			CaughtUp: matches && !hm.r.confChanger.onProbation(row.Peer),
			Zone:     hm.zoneOf(row), Lagging: hm.isLagging(row),
			SnapshotsFail: hm.cannotSnapshot(row) && !hm.r.snapshots.failing(),
		}
		if log.RecentActive {
			s.Match = log.Match
		}
		if s.Leader {
			s.Closing = hm.r.departure.isShuttingDown()
		} else {
			s.Healthy, s.Dead = hm.health(row)
			s.Closing = hm.isClosing(row)
			// A silent voter may be demoted while another voter departs. An unhealthy voter that still responds is not silent.
			s.Silent = !s.Healthy && hm.silent(row) && !hm.cfg.Bugs.KeepSilentVoters
			// A member that has announced its shutdown will not respond soon, so a spare need not wait for the timeout.
			s.Away = !s.Healthy && (hm.away(row) || s.Closing)
			s.Healthy = s.Healthy && hm.peers[row.Peer].lastSeen >= since
		}
		// A member that stays away for longer than a restart takes is no longer expected back. The leader has no silence to measure.
		s.Restarting = s.Closing && (s.Leader || !hm.away(row))
		out = append(out, s)
	}
	if !hm.cfg.Bugs.AllVote {
		member.PreferDurable(out)
	}
	hm.r.candidacy.setRanks(out)
	return out
}

// health reports whether a member is healthy, and whether it should be treated as dead.
func (hm *healthMonitor) health(row *member.Row) (healthy, dead bool) {
	p := hm.peers[row.Peer]
	if hm.provenDead(row) != "" {
		return false, true
	}
	if p.isUp() {
		h := p.hello
		switch {
		case h == nil:
			return false, false
		case h.HistoryID != hm.historyID:
			return false, false // about to enter the history
		case hm.stalledSince(row) != 0:
			return false, hm.r.confChanger.isExpelled(row.Peer) // a connected member can be expelled only if its disk is stalled
		default:
			return !hm.responseOverdue(row.Peer, p.lastSeen, maxMissedHeartbeats*hm.cfg.Heartbeat) && !hm.logStalled(row.ID), false
		}
	}
	switch {
	case hm.departed[row.ID]: // it has left without waiting for its removal
		return false, true
	case hm.timedOut(row) && !hm.irreplaceable(row), hm.blocksDeparture(row):
		return false, true
	default:
		return false, hm.r.confChanger.isExpelled(row.Peer) // an operator does not have to wait for the timeout
	}
}

// disconnected reports whether row is another member to which there is no bond. A member never has a bond to itself.
func (hm *healthMonitor) disconnected(row *member.Row) bool {
	return row.ID != hm.self && !hm.bondedWith(row.Peer)
}

// timedOut reports whether a member has had no bond for its removal timeout.
func (hm *healthMonitor) timedOut(row *member.Row) bool {
	return hm.disconnected(row) && hm.silence(row) >= hm.removalTimeout(row)
}

// irreplaceable reports whether a member is a durable voter that must stay however long it is silent. Two voters tolerate no
// failure, while three tolerate one as soon as the silent voter returns, so it stays until a spare has caught up to replace it.
func (hm *healthMonitor) irreplaceable(row *member.Row) bool {
	// A volatile voter loses its log in a restart and returns as a new member, so it is not worth waiting for.
	return row.Voter && row.Durable && hm.table.Voters() <= minTolerantVoters
}

// blocksDeparture reports whether a voter is lost while another voter gives up its vote. The remaining voters would
// have no quorum, so the lost voter is removed first.
func (hm *healthMonitor) blocksDeparture(row *member.Row) bool {
	givesUpVote := func(other *member.Row) bool {
		if other == row || !other.Voter {
			return false
		}
		return hm.r.departure.departing(other) || hm.preference(other) == member.Observer
	}
	lost := hm.disconnected(row) && hm.now >= hm.lostAt(row)
	// Any other lost member is removed by its timeout.
	return lost && hm.irreplaceable(row) && slices.ContainsFunc(hm.table.All(), givesUpVote)
}

// lostAt returns the time at which a member has been disconnected from this member for DurableRemoval, whichever member led.
func (hm *healthMonitor) lostAt(row *member.Row) time.Duration {
	if p := hm.peers[row.Peer]; p != nil {
		return p.lastSeen + hm.cfg.DurableRemoval
	}
	return max(hm.grownAt, hm.r.joiner.unjoinedSince) + hm.cfg.DurableRemoval
}

// removalTimeout returns the silence after which a member without a bond is treated as dead.
func (hm *healthMonitor) removalTimeout(row *member.Row) time.Duration {
	if row.Durable {
		return hm.cfg.DurableRemoval
	}
	return hm.cfg.VolatileRemoval
}

// absent reports whether another member has no bond and is not dead yet.
func (hm *healthMonitor) absent(row *member.Row) bool {
	if !hm.disconnected(row) {
		return false
	}
	_, dead := hm.health(row)
	return !dead
}

// untilNextPlan returns the time until the silence of an absent member can change the plan, because the member becomes
// away or dead. It is negative if the member has become away since the last plan.
func (hm *healthMonitor) untilNextPlan(row *member.Row) time.Duration {
	silence := hm.silence(row)
	if atLastPlan := silence - (hm.now - hm.r.confChanger.lastPlan); atLastPlan < hm.cfg.VolatileRemoval {
		return hm.cfg.VolatileRemoval - silence
	}
	if silence >= hm.removalTimeout(row) && hm.irreplaceable(row) {
		return math.MaxInt64 // further silence does not remove it
	}
	return hm.removalTimeout(row) - silence
}

// silence returns the time since the leader last heard from a member.
func (hm *healthMonitor) silence(row *member.Row) time.Duration {
	seen := hm.r.leader.since
	if p := hm.peers[row.Peer]; p != nil {
		seen = max(seen, p.lastSeen)
	}
	return hm.now - seen
}

// silent reports whether a member is disconnected or has missed the heartbeats of this leader.
func (hm *healthMonitor) silent(row *member.Row) bool {
	return !hm.bondedWith(row.Peer) || hm.responseOverdue(row.Peer, hm.now-hm.silence(row), maxMissedHeartbeats*hm.cfg.Heartbeat)
}

// away reports whether a member has been silent or stalled for so long that a spare may take its vote. The limit is
// VolatileRemoval, even for a durable member, which keeps its membership for longer.
func (hm *healthMonitor) away(row *member.Row) bool {
	x := hm.behind[row.ID]
	if hm.silence(row) >= hm.cfg.VolatileRemoval {
		return true
	}
	// VolatileRemoval may be shorter than the limit for a stall, and a disk that is only slow must not cost the vote.
	return hm.logStalled(row.ID) && x.duration(&hm.cfg) >= hm.cfg.VolatileRemoval
}

// responsive reports whether a member responds to heartbeats. If it does not, its lag is not evidence of a stalled
// disk.
func (hm *healthMonitor) responsive(m uint64) bool {
	row := hm.table.Get(m)
	if row == nil {
		return false
	}
	p := hm.peers[row.Peer]
	return p.isUp() && hm.now-p.lastSeen < 2*hm.cfg.Heartbeat
}

// receiving reports whether a member lags because entries are still in transit.
func (hm *healthMonitor) receiving(m uint64) bool {
	return hm.responsive(m) && hm.transferring(hm.table.Get(m).Peer)
}

// tickLogs monitors the logs of the other members, and transfers leadership if this member holds up the group.
func (hm *healthMonitor) tickLogs() {
	last, err := hm.log.LastIndex()
	if err != nil {
		return
	}
	hm.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		if m == hm.self {
			return
		}
		x, behind := hm.behind[m]
		was := hm.logStalled(m)
		switch {
		// A learner acknowledges nothing while it fetches a snapshot, which is not a stall.
		case p.Match >= last, p.IsLearner && p.State == tracker.StateSnapshot:
			x = progress{}
			delete(hm.behind, m)
		case !behind || p.Match > x.match || hm.receiving(m):
			// The member has just fallen behind, has made progress, or is still receiving the entries. Its disk is not at fault.
			x.match = p.Match
			x.restart(hm.now)
			hm.behind[m] = x
		case hm.responsive(m) && hm.responseOverdue(hm.table.Get(m).Peer, x.since, 0):
			// Only the time in which an acknowledgment could have arrived counts against the disk.
			x.ticks++
			hm.behind[m] = x
		}
		if hm.logStalled(m) != was {
			hm.statusChanged()
		}
	})
	// Raft aborts a transfer after an election timeout and rejects proposals until then, so the attempts are spaced out.
	if hm.transferHelps(last) && hm.now-hm.yieldedAt >= 2*hm.r.election.timeout() {
		hm.yieldedAt = hm.now
		hm.r.departure.transferLeadership()
	}
}

// transferHelps reports whether this leader is stalled or far behind while the other voters can do better. They have shown that
// if they have committed entries without it. last is the last index of the log.
func (hm *healthMonitor) transferHelps(last uint64) bool {
	switch {
	case hm.r.disk.stalled():
		// If the others commit nothing either, their disks may be just as slow, and a transfer would only add an election.
		othersCommit := hm.commitIndex > hm.delivered || hm.commitIndex == last
		return othersCommit && member.HasQuorumWithoutLeader(hm.states(0))
	case hm.r.lag.cause == NotLagging || hm.cfg.Bugs.IgnoreStalledDisks:
		return false
	}
	successor, willing := member.Successor(hm.states(0))
	limit := stallLimit(&hm.cfg, 0)
	if hm.r.lag.cause == LagApply {
		limit = maxLeaderApplyLag
	}
	// A reluctant successor would pass the role back to a willing leader.
	keepsRole := willing || hm.cfg.Preference != Normal
	// Raft rejects proposals while the leader has not applied Config.MaxUncommitted bytes, which stops the whole group.
	due := hm.r.leader.rejected || (hm.r.lag.lag() >= limit && keepsRole)
	// A successor that is lagging too would not help.
	return due && successor != 0 && !hm.isLagging(hm.table.Get(successor))
}

// tickTakeover asks for the leadership if stalled disks block the leader, while this member reaches enough other voters. Such a
// leader would never step down, because stalled members respond to its heartbeats.
func (hm *healthMonitor) tickTakeover() {
	leaderBlocked := hm.following() && hm.peers[hm.leaderPeer()].announces(wire.Blocked)
	if !leaderBlocked || !hm.r.reachesQuorum(0) {
		hm.better = 0
		return
	}
	hm.better += hm.cfg.Tick
	if hm.better >= hm.r.election.timeout() { // by now, the hellos of all stalled members have arrived
		hm.better = 0
		hm.send(hm.leaderPeer(), &wire.Transfer{HistoryID: hm.historyID, Member: hm.self})
	}
}

// reachesQuorum reports whether this member and the voters that have been connected for the given time are a quorum with working disks.
func (r *Replica) reachesQuorum(uptime time.Duration) bool {
	voters := 1
	for p := range r.workingVoters {
		if r.now-p.upSince >= uptime {
			voters++
		}
	}
	return r.isVoter() && !r.disk.stalled() && voters > len(r.conf.Voters)/2
}

// isLagging reports whether another member has announced that it stays behind.
func (hm *healthMonitor) isLagging(row *member.Row) bool {
	return hm.bondedWith(row.Peer) && hm.peers[row.Peer].announces(wire.Lagging)
}

// forget drops the state of a removed member.
func (hm *healthMonitor) forget(m uint64) { delete(hm.behind, m) }

// logStalled reports whether a lagging member has acknowledged no entry for stallLimit.
func (hm *healthMonitor) logStalled(m uint64) bool {
	x := hm.behind[m]
	peerID, _ := hm.peerOf(m)
	return x.exceeded(&hm.cfg, hm.peers[peerID].syncLatency()) && !hm.cfg.Bugs.IgnoreStalledDisks
}

// tickDisks announces when the local disk stalls or recovers, and checks whether a quorum of disks is working.
func (hm *healthMonitor) tickDisks() {
	hm.r.disk.tick()
	if hm.r.hellos.condition() != hm.r.hellos.announced {
		hm.r.hellos.announce()
		hm.statusChanged()
	}
	if !hm.inHistory() {
		return
	}
	hm.tickTakeover()
	working, stalled := 0, 0
	for _, m := range hm.conf.Voters {
		row := hm.table.Get(m)
		switch p := hm.peers[row.Peer]; {
		case m == hm.self && hm.r.disk.stalled():
			stalled++
		case m == hm.self:
			working++
		case !p.isUp(): // a disconnected voter is missing, whatever it last announced about its disk
		case p.announces(wire.Stalled):
			stalled++
		default:
			working++
		}
	}
	// The disks are the cause only if the working voters are not a quorum, but would be one together with the stalled voters.
	if half := len(hm.conf.Voters) / 2; working > half || working+stalled <= half {
		stalled = 0
	}
	since := hm.blocked.since
	switch {
	case stalled == hm.blocked.disks:
		return
	case stalled == 0:
		since = 0
	case since == 0:
		since = max(hm.now-stallLimit(&hm.cfg, 0), 1)
	}
	hm.blocked = stalledQuorum{since, stalled}
	hm.statusChanged()
}

// stalledSince returns the time since which the disk of another connected member has been stalled, or zero.
func (hm *healthMonitor) stalledSince(row *member.Row) time.Duration {
	if p := hm.peers[row.Peer]; row.ID != hm.self && p.introduced() {
		return p.stalledSince
	}
	return 0
}
