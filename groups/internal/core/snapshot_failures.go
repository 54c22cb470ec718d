package core

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Only the leader's snapshot yields the agreed root, without which no member compacts its log. Each marker of a leader whose snapshots
// fail therefore makes the other members write their state in vain. Such a leader backs off, and transfers leadership to a voter that
// has announced no failure. If snapshots fail on all voters, the leadership stays where it is.

const (
	maxMarkerBackoff = 30 * time.Second
	// A transient fault must not move the leadership. The announcement comes first, so that a leader knows of failures that all
	// members share before it considers a transfer.
	failuresBeforeAnnouncement = 2
	failuresBeforeTransfer     = 3
	// snapshotFailureMemory is how long a member announces a failure. Only the next marker could show that it was repaired, and a
	// quiet group may have none for days.
	snapshotFailureMemory = 10 * time.Minute
	// maxCountedFailures bounds the counter. The backoff reaches its limit earlier.
	maxCountedFailures = 8
)

// countResult records whether this member has succeeded in writing a snapshot.
func (s *snapshots) countResult(succeeded bool) {
	if succeeded {
		s.failures = 0
	} else {
		s.failures, s.failedAt = min(s.failures+1, maxCountedFailures), s.now
	}
}

// failing reports whether this member announces that its snapshots fail.
func (s *snapshots) failing() bool {
	return s.failures >= failuresBeforeAnnouncement && s.now-s.failedAt < snapshotFailureMemory
}

// backingOff reports whether a failure is too recent for another marker.
func (s *snapshots) backingOff() bool {
	return s.failures > 0 && s.now-s.failedAt < min(markerInterval<<(s.failures-1), maxMarkerBackoff)
}

// cannotSnapshot reports whether a member, which may be this one, announces that its snapshots fail.
func (hm *healthMonitor) cannotSnapshot(row *member.Row) bool {
	if row.ID == hm.self {
		return hm.r.snapshots.failing()
	}
	return hm.bondedWith(row.Peer) && hm.peers[row.Peer].announces(wire.SnapshotsFail)
}

// yieldIfSnapshotsFail transfers leadership if this member's snapshots keep failing, and another voter has working snapshots.
func (l *leaderState) yieldIfSnapshotsFail() {
	s := &l.r.snapshots
	// A member that has failed only before its election gets another attempt, because an operator may have repaired and chosen it.
	keepsFailing := s.failures >= failuresBeforeTransfer && s.failing() && s.failedAt > l.since
	triedRecently := l.lastTransfer != 0 && l.now-l.lastTransfer < yieldInterval
	if !keepsFailing || triedRecently || !l.ownTermCommitted() {
		return
	}
	states := l.r.monitor.states(0)
	rank := member.Find(states, l.self).Rank
	passesRoleOn := func(m member.State) bool {
		return m.Lagging || m.Rank < rank || l.r.monitor.cannotSnapshot(l.table.Get(m.ID))
	}
	if to, _ := member.Successor(slices.DeleteFunc(states, passesRoleOn)); to != 0 {
		l.transferTo(to)
	}
}
