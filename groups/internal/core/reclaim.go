package core

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
)

// A durable member compacts its log before the group's own limits require it in two cases: the log exceeds its share of
// the store's budget, or the driver has requested a purge. Both need a recent snapshot. The leader gets one with a marker,
// which serves all members. A follower waits briefly for such a marker, and then forces a snapshot of its own, because the
// leader's disk may not have the same problem.

const (
	ownSnapshotDelay   = 3 * time.Second  // how long a follower waits for a marker
	snapshotRetryDelay = 10 * time.Second // after a snapshot has failed
)

// Disk describes the store of a durable member.
type Disk struct {
	// Full reports that the store is below its reserve of free space. The member announces that to its peers.
	Full bool
	// LogShare is the size in bytes to which the log is compacted, as far as no healthy member needs its entries. Zero means
	// no limit.
	LogShare int64
}

// reclaimer decides which snapshots and compactions the store needs.
type reclaimer struct {
	component
	disk      Disk
	requested bool          // a purge starts as soon as possible
	purge     purge         // the purge in progress, or the zero value
	wantedAt  time.Duration // time since which a new snapshot has been needed, or zero
	retryAt   time.Duration // time before which no snapshot is requested
}

// purge identifies the data that a purge removes.
type purge struct {
	index    uint64 // the entries up to this raft index
	snapshot uint64 // the snapshots up to this ID
}

// SetDisk implements Engine.
func (r *Replica) SetDisk(now time.Duration, d Disk) {
	r.advance(now)
	r.reclaimer.disk, r.quiescer.busyAt = d, r.now
	r.statusChanged()
}

// Purge implements Engine.
func (r *Replica) Purge(now time.Duration) {
	r.advance(now)
	r.reclaimer.requested = true
}

// enabled reports whether the log is on disk and may be compacted.
func (rc *reclaimer) enabled() bool { return rc.r.snapshots.persistent && rc.r.compactor.enabled() }

// mustReplaceLog reports whether a snapshot must replace entries whatever the size of the log: a purge is requested or in progress.
func (rc *reclaimer) mustReplaceLog() bool {
	return rc.requested || rc.purge != (purge{})
}

// idle reports whether the reclaimer needs no ticks. Unlike tick, it ignores LogShare, because the log of an idle group does not
// grow, and SetDisk wakes the group.
func (rc *reclaimer) idle() bool {
	return !rc.enabled() || (!rc.mustReplaceLog() && rc.wantedAt == 0)
}

// restart abandons the purge in progress, whose entries have been replaced, and requests another.
func (rc *reclaimer) restart() {
	rc.requested = rc.requested || rc.purge != (purge{})
	rc.purge, rc.wantedAt = purge{}, 0
}

// snapshotDue reports whether the leader should propose a marker.
func (rc *reclaimer) snapshotDue() bool { return rc.wantedAt != 0 && rc.now >= rc.retryAt }

// tick advances the purge, and requests the snapshots that are needed. It must run before invalid snapshots are dropped.
func (rc *reclaimer) tick() {
	hasGoal := rc.mustReplaceLog() || rc.disk.LogShare != 0
	// An offline member may be behind the group, or its history may be about to be replaced, so its snapshot would soon be outdated.
	if !hasGoal || !rc.enabled() || !rc.r.online() {
		rc.wantedAt = 0
		return
	}
	first, _ := rc.log.FirstIndex()
	last, err := rc.log.LastIndex()
	if err != nil {
		return
	}
	rc.advancePurge(first, last)
	if slices.ContainsFunc(rc.r.snapshots.all, func(sn *snapshot) bool { return sn.invalid }) {
		rc.retryAt = rc.now + snapshotRetryDelay
	}
	switch {
	case !rc.needsSnapshot(first, last):
		rc.wantedAt = 0
	case rc.wantedAt == 0:
		rc.wantedAt = rc.now
	case rc.isLeader(): // it proposes a marker; see snapshotDue
	case rc.joining(): // a restart may discard a snapshot that does not list this member
	case rc.snapshotDue() && rc.now-rc.wantedAt >= ownSnapshotDelay:
		rc.r.markers.takeForced()
		rc.wantedAt = 0
	}
}

// advancePurge ends the purge in progress if it is complete, and starts a requested one.
func (rc *reclaimer) advancePurge(first, last uint64) {
	isOld := func(sn *snapshot) bool { return sn.id <= rc.purge.snapshot }
	switch {
	case rc.purge.index > last:
		rc.restart()
	case rc.purge.index < first && !slices.ContainsFunc(rc.r.snapshots.all, isOld): // both may hold the removed data
		rc.purge = purge{}
	}
	if !rc.requested || rc.purge != (purge{}) {
		return
	}
	rc.requested, rc.purge = false, purge{last, rc.r.snapshots.lastID}
	if p, ok := rc.log.(logstore.Purger); ok {
		if err := p.Purge(last); err != nil {
			rc.abort(err)
		}
	}
}

// needsSnapshot reports whether the purge or the share needs a newer snapshot than those that exist or are being written.
func (rc *reclaimer) needsSnapshot(first, last uint64) bool {
	var newest snapshot
	for _, sn := range rc.r.snapshots.all {
		if !sn.written {
			return false
		}
		if sn.replacesLog() {
			newest = *sn
		}
	}
	canAdvance := newest.index < rc.delivered // otherwise another snapshot would cover the same entries
	// A purge needs a snapshot that was taken after its start and covers its entries, which must be delivered first.
	p := rc.purge
	coversPurge := newest.id > p.snapshot && newest.index >= p.index
	if p.index != 0 && rc.delivered >= p.index && !coversPurge {
		return true
	}
	limit := rc.disk.LogShare
	if rc.isLeader() {
		limit /= 2 // so that the followers rarely need snapshots of their own
	}
	// A log that exceeds its limit needs no new snapshot if compaction up to the newest one is enough.
	return limit > 0 && canAdvance && excess(rc.log, first, last, limit) > newest.index
}

// releasable returns the index up to which the store needs the log to be compacted, or zero.
func (rc *reclaimer) releasable(first, last uint64) uint64 {
	if rc.disk.LogShare == 0 {
		return rc.purge.index
	}
	return max(rc.purge.index, excess(rc.log, first, last, rc.disk.LogShare))
}
