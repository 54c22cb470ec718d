package core

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A disk can accept writes and never confirm them. Its member still sends and answers heartbeats, but its log does not
// advance: it cannot acknowledge entries or give a vote, and as a leader it cannot apply what the others have
// committed. Each member watches its own disk, and a leader watches the logs of the others. A stalled leader hands
// over, a stalled member does not stand for election, and the policy (package member) gives its vote to a spare.
//
// Stalls are counted in ticks, not by the clock: a process that was paused gets none, and neither its disk nor the
// other members can be blamed for that time.

// silentBeats is after how many heartbeats without an answer a member is not healthy.
const silentBeats = 3

// stallLeast is the shortest time without progress that counts as a stall. Disks that work may take a second or two for
// a sync under load.
const stallLeast = 3 * time.Second

// watching is what this member sees of the disks and logs of the others, and, while it leads, how it judges them. What
// all members see is in view.go.
type watching struct {
	part
	blocked   blocked             // by stalled disks
	lagging   map[uint64]progress // members that have not acknowledged the whole log; nil while this member does not lead
	yieldedAt time.Duration       // last try to hand over since this member's own disk is stalled
}

// stall is a time without progress while there is something to do. The zero value is no stall.
type stall struct {
	since time.Duration // clock of the last progress, zero if there is nothing to do
	ticks int           // since then
}

func (s *stall) begin(now time.Duration) { *s = stall{since: max(now, 1)} }

// lasted returns how long the stall has lasted.
func (s *stall) lasted(cfg *Config) time.Duration { return time.Duration(s.ticks) * cfg.Tick }

// is reports whether it counts.
func (s *stall) is(cfg *Config) bool { return s.lasted(cfg) >= stallLimit(cfg) }

func stallLimit(cfg *Config) time.Duration { return max(stallLeast, 3*cfg.ElectionTimeout/2) }

// progress is how far a member's log is, as its leader sees it.
type progress struct {
	stall
	match uint64
}

// blocked is what a member knows of voters that are connected and whose disks are stalled, as they say in their hellos.
type blocked struct {
	since time.Duration // the other voters are no majority, so that nothing is committed; zero if they are one
	disks int           // that are stalled
}

// states is what the leader knows of the members. Those that were not heard from since the given time are not
// healthy.
func (w *watching) states(since time.Duration) []member.State {
	l := &w.r.leading
	logs := make(map[uint64]tracker.Progress)
	w.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) { logs[m] = p })
	var out []member.State
	for _, row := range w.table.All() {
		log, preference := logs[row.ID], w.preference(row)
		s := member.State{
			ID: row.ID, Voter: row.Voter, Observer: preference == member.Observer, Willing: preference == member.Normal,
			Leader: row.ID == w.self, Leaving: w.r.leaving.departing(row), Durable: row.Durable, Volatile: w.volatile(row),
			CaughtUp: log.Match >= l.commit && l.commit > 0 && !w.r.changes.onProbation(row.Peer),
		}
		if log.RecentActive {
			s.Match = log.Match
		}
		if s.Leader {
			s.Closing = w.r.leaving.closes()
		} else {
			s.Healthy, s.Dead = w.health(row)
			s.Closing = w.closing(row)
			s.Away = !s.Healthy && (w.away(row) || s.Closing)
			s.Healthy = s.Healthy && w.peers[row.Peer].seen >= since
		}
		out = append(out, s)
	}
	if !w.cfg.Bugs.AllVote {
		member.FavorDisks(out)
	}
	return out
}

// health judges a member: whether it is there, and whether it is gone for good.
func (w *watching) health(row *member.Row) (healthy, dead bool) {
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
			return false, false // about to begin
		case w.stalledSince(row) != 0:
			return false, w.r.changes.unwanted(row.Peer)
		default:
			return w.now-p.seen < silentBeats*w.cfg.Heartbeat && !w.logStalled(row.ID), false
		}
	}
	limit := w.cfg.VolatileRemoval
	if row.Durable {
		limit = w.cfg.DurableRemoval
	}
	return false, w.leavers[row.ID] || w.silence(row) >= limit || w.r.changes.unwanted(row.Peer)
}

// silence returns for how long the leader has not heard from a member.
func (w *watching) silence(row *member.Row) time.Duration {
	seen := w.r.leading.since
	if p := w.peers[row.Peer]; p != nil {
		seen = max(seen, p.seen)
	}
	return w.now - seen
}

// away reports whether a member was silent, or its log stalled, for so long that a spare may take its vote. That is the
// time after which a member without a durable log is taken out. One with a durable log stays a member for longer.
func (w *watching) away(row *member.Row) bool {
	x := w.lagging[row.ID]
	return w.silence(row) >= w.cfg.VolatileRemoval || w.logStalled(row.ID) && x.lasted(&w.cfg) >= w.cfg.VolatileRemoval
}

// heardLately reports whether a member answers heartbeats. If it does not, that says nothing about its disk.
func (w *watching) heardLately(m uint64) bool {
	row := w.table.Get(m)
	if row == nil {
		return false
	}
	p := w.peers[row.Peer]
	return p != nil && p.up && w.now-p.seen < 2*w.cfg.Heartbeat
}

// tickLogs watches the logs of the other members, and hands leadership over if this member's own does not advance.
func (w *watching) tickLogs() {
	last, err := w.log.LastIndex()
	if err != nil {
		return
	}
	w.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		if m == w.self {
			return
		}
		x, behind := w.lagging[m]
		was := x.is(&w.cfg)
		switch {
		case p.Match >= last, p.IsLearner && p.State == tracker.StateSnapshot: // a learner may take its time for the state
			x = progress{}
			delete(w.lagging, m)
		case !behind || p.Match > x.match:
			x.match = p.Match
			x.begin(w.now)
			w.lagging[m] = x
		case w.heardLately(m):
			x.ticks++
			w.lagging[m] = x
		}
		if x.is(&w.cfg) != was {
			w.statusChanged()
		}
	})
	if w.r.disk.stalled() && w.now-w.yieldedAt >= 2*w.cfg.ElectionTimeout && member.SparesLeader(w.states(0)) {
		w.yieldedAt = w.now
		w.r.leaving.handOver()
	}
}

// forget drops what is known of the log of a member that was taken out.
func (w *watching) forget(m uint64) { delete(w.lagging, m) }

// logStalled reports whether a member has acknowledged no entry for long though it lacks some.
func (w *watching) logStalled(m uint64) bool {
	x := w.lagging[m]
	return x.is(&w.cfg) && !w.cfg.Bugs.IgnoreStalledDisks
}

// tickDisks tells the others when this member's disk stalls and when it works again, and notes whether enough disks
// work.
func (w *watching) tickDisks() {
	if w.r.disk.tick(); w.r.hellos.condition() != w.r.hellos.said {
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
	if most := len(w.conf.Voters) / 2; working > most || working+stalled <= most {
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
	w.blocked = blocked{since, stalled}
	w.statusChanged()
}

// stalledSince returns since when the disk of another member has confirmed no writes though the member is connected,
// zero if it does. A program of v0.2 does not say it; then its leader goes by its log.
func (w *watching) stalledSince(row *member.Row) time.Duration {
	switch p := w.peers[row.Peer]; {
	case row.ID == w.self || p == nil || !p.up || p.hello == nil:
		return 0
	case p.condition == 0 && w.logStalled(row.ID):
		return w.lagging[row.ID].since
	default:
		return p.stalled
	}
}
