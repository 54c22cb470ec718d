package core

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A disk can accept writes and never confirm them. Its member still sends and answers heartbeats, but its log does not
// advance: it cannot acknowledge entries or vote, and as a leader it cannot apply committed entries. Each member
// monitors its own disk, and the leader monitors the logs of the others. A stalled leader transfers leadership, a
// stalled member does not campaign, and package member moves its vote to a spare.
//
// Stalls are measured in ticks instead of clock time. A paused process gets no ticks, so the pause is not blamed on its
// disk or on other members.

// maxMissedHeartbeats is the number of heartbeat intervals without a response after which a member is unhealthy.
const maxMissedHeartbeats = 3

// minStall is the shortest time without progress that counts as a stall. A healthy disk may take a second or two to
// sync under load.
const minStall = 3 * time.Second

// healthMonitor tracks stalled disks and, on the leader, the health of the members. The view that every member has is
// in view.go.
type healthMonitor struct {
	component
	blocked   stalledQuorum       // whether stalled disks prevent commits
	lagging   map[uint64]progress // members that have not acknowledged the whole log; nil on a follower
	yieldedAt time.Duration       // time of the last leadership transfer caused by a stalled local disk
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
func (s *stall) exceeded(cfg *Config) bool { return s.duration(cfg) >= stallLimit(cfg) }

func stallLimit(cfg *Config) time.Duration { return max(minStall, 3*cfg.ElectionTimeout/2) }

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
func (w *healthMonitor) states(since time.Duration) []member.State {
	l := &w.r.leader
	logs := make(map[uint64]tracker.Progress)
	w.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) { logs[m] = p })
	var out []member.State
	for _, row := range w.table.All() {
		log, preference := logs[row.ID], w.preference(row)
		s := member.State{
			ID: row.ID, Voter: row.Voter, Observer: preference == member.Observer, Willing: preference == member.Normal,
			Leader: row.ID == w.self, Leaving: w.r.departure.departing(row), Durable: row.Durable, Volatile: w.isVolatile(row),
			CaughtUp: log.Match >= l.caughtUpIndex && l.caughtUpIndex > 0 && !w.r.confChanger.onProbation(row.Peer),
		}
		if log.RecentActive {
			s.Match = log.Match
		}
		if s.Leader {
			s.Closing = w.r.departure.isShuttingDown()
		} else {
			s.Healthy, s.Dead = w.health(row)
			s.Closing = w.isClosing(row)
			s.Away = !s.Healthy && (w.away(row) || s.Closing)
			s.Healthy = s.Healthy && w.peers[row.Peer].lastSeen >= since
		}
		out = append(out, s)
	}
	if !w.cfg.Bugs.AllVote {
		member.FavorDisks(out)
	}
	return out
}

// health reports whether a member is healthy, and whether it should be treated as dead.
func (w *healthMonitor) health(row *member.Row) (healthy, dead bool) {
	p := w.peers[row.Peer]
	if w.provenDead(row) != "" {
		return false, true
	}
	if p != nil && p.up {
		h := p.hello
		switch {
		case h == nil:
			return false, false
		case h.HistoryID != w.historyID:
			return false, false // about to enter the history
		case w.stalledSince(row) != 0:
			return false, w.r.confChanger.isExpelled(row.Peer)
		default:
			return w.now-p.lastSeen < maxMissedHeartbeats*w.cfg.Heartbeat && !w.logStalled(row.ID), false
		}
	}
	limit := w.cfg.VolatileRemoval
	if row.Durable {
		limit = w.cfg.DurableRemoval
	}
	return false, w.departed[row.ID] || w.silence(row) >= limit || w.r.confChanger.isExpelled(row.Peer)
}

// silence returns the time since the leader last heard from a member.
func (w *healthMonitor) silence(row *member.Row) time.Duration {
	seen := w.r.leader.since
	if p := w.peers[row.Peer]; p != nil {
		seen = max(seen, p.lastSeen)
	}
	return w.now - seen
}

// away reports whether a member has been silent or stalled for so long that a spare may take its vote. The limit is
// VolatileRemoval, even for a durable member, which keeps its membership for longer.
func (w *healthMonitor) away(row *member.Row) bool {
	x := w.lagging[row.ID]
	return w.silence(row) >= w.cfg.VolatileRemoval || w.logStalled(row.ID) && x.duration(&w.cfg) >= w.cfg.VolatileRemoval
}

// responsive reports whether a member responds to heartbeats. If it does not, its lag is not evidence of a stalled
// disk.
func (w *healthMonitor) responsive(m uint64) bool {
	row := w.table.Get(m)
	if row == nil {
		return false
	}
	p := w.peers[row.Peer]
	return p != nil && p.up && w.now-p.lastSeen < 2*w.cfg.Heartbeat
}

// tickLogs monitors the logs of the other members, and transfers leadership if the local disk is stalled.
func (w *healthMonitor) tickLogs() {
	last, err := w.log.LastIndex()
	if err != nil {
		return
	}
	w.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		if m == w.self {
			return
		}
		x, behind := w.lagging[m]
		was := x.exceeded(&w.cfg)
		switch {
		// a learner's snapshot fetch is not a stall
		case p.Match >= last, p.IsLearner && p.State == tracker.StateSnapshot:
			x = progress{}
			delete(w.lagging, m)
		case !behind || p.Match > x.match:
			x.match = p.Match
			x.restart(w.now)
			w.lagging[m] = x
		case w.responsive(m):
			x.ticks++
			w.lagging[m] = x
		}
		if x.exceeded(&w.cfg) != was {
			w.statusChanged()
		}
	})
	if w.r.disk.stalled() && w.now-w.yieldedAt >= 2*w.cfg.ElectionTimeout && member.SparesLeader(w.states(0)) {
		w.yieldedAt = w.now
		w.r.departure.transferLeadership()
	}
}

// forget drops the state of a removed member.
func (w *healthMonitor) forget(m uint64) { delete(w.lagging, m) }

// logStalled reports whether a lagging member has acknowledged no entry for stallLimit.
func (w *healthMonitor) logStalled(m uint64) bool {
	x := w.lagging[m]
	return x.exceeded(&w.cfg) && !w.cfg.Bugs.IgnoreStalledDisks
}

// tickDisks announces when the local disk stalls or recovers, and checks whether a quorum of disks is working.
func (w *healthMonitor) tickDisks() {
	if w.r.disk.tick(); w.r.hellos.condition() != w.r.hellos.announced {
		w.r.hellos.announce()
	}
	if w.rn == nil {
		return
	}
	working, stalled := 0, 0
	for _, m := range w.conf.Voters {
		row := w.table.Get(m)
		switch p := w.peers[row.Peer]; {
		case m == w.self && w.r.disk.stalled(), m != w.self && p != nil && p.up && p.condition&wire.Stalled != 0:
			stalled++
		case m == w.self, p != nil && p.up:
			working++
		}
	}
	if half := len(w.conf.Voters) / 2; working > half || working+stalled <= half {
		stalled = 0
	}
	since := w.blocked.since
	switch {
	case stalled == w.blocked.disks:
		return
	case stalled == 0:
		since = 0
	case since == 0:
		since = max(w.now-stallLimit(&w.cfg), 1)
	}
	w.blocked = stalledQuorum{since, stalled}
	w.statusChanged()
}

// stalledSince returns the time since which the disk of another connected member has been stalled, or zero. Members
// that run v0.2 do not report stalls, so the leader infers them from the progress of their logs.
func (w *healthMonitor) stalledSince(row *member.Row) time.Duration {
	switch p := w.peers[row.Peer]; {
	case row.ID == w.self || p == nil || !p.up || p.hello == nil:
		return 0
	case p.condition == 0 && w.logStalled(row.ID):
		return w.lagging[row.ID].since
	default:
		return p.stalledSince
	}
}
