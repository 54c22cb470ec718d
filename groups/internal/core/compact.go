package core

import (
	"cmp"
	"sort"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// compactInterval is how often a member checks whether its log can be compacted. A log above its limits is checked at
// every tick.
const compactInterval = time.Second

// compactor compacts the log. See logStats for the rules.
type compactor struct {
	component
	lastCheck     time.Duration // time of the last check
	reportedIndex uint64        // last log index at the time of the last status update
	memory        Memory
	bytesWhenFull int64 // size of the log when the memory became full
}

// Memory describes the memory of a node that has a limit.
type Memory struct {
	// Full reports that the node cannot hold more data. The member announces that to its peers.
	Full bool
	// LogShare is the size in bytes to which a log in memory is compacted. The log may exceed it while other members need its
	// entries; see [compactor.applyShare]. Zero means no limit.
	LogShare int64
}

// SetMemory implements Engine.
func (r *Replica) SetMemory(now time.Duration, m Memory) {
	r.advance(now)
	changed := m.Full != r.compactor.memory.Full
	r.compactor.memory, r.quiescer.busyAt = m, r.now
	if changed {
		r.compactor.bytesWhenFull = r.log.Size()
		r.statusChanged()
	}
}

// MergeNeedsLog reports whether the log is complete, and is kept for a merge with another history.
func (s *Status) MergeNeedsLog() bool { return s.Voters < minVotersToCompact && !s.LogCompacted }

// logStats is the input for a compaction decision.
//
// Applied entries can be compacted as long as a member that lacks them can fetch a snapshot instead. Sending entries is
// cheaper than sending a snapshot, so the log keeps the entries that a reachable member still lacks, and at least the
// last KeepEntries, unless that exceeds its limits. While members fetch a snapshot, the log also keeps the entries
// after its marker, because those members need them next. The same applies while a slow link carries those entries to a
// learner.
type logStats struct {
	first, last uint64 // range of the log; last is first-1 if it is empty
	bytes       int64
	excess      uint64 // the entries after this index fit into MaxLogBytes; zero if all do
	applied     uint64 // last index that both the state machine and raft consider applied
	minMatch    uint64 // a reachable member still needs the entries after this index
	released    uint64 // the store needs the entries up to this index compacted, and no healthy member needs them
	forced      uint64 // the entries up to this index are compacted even if a member needs them
	pinned      uint64 // oldest marker whose snapshot is being fetched, or position of such a learner or of a merge, or zero
	snapshot    uint64 // index of the newest durable snapshot, if persistent is set
	persistent  bool
	fewVoters   bool // fewer than minVotersToCompact voters, so a merge may need the whole log
}

// pinFactor is the factor by which a log may exceed its limits while members are fetching a snapshot.
const pinFactor = 4

// minVotersToCompact is the number of voters from which compaction does not endanger a later merge of histories.
const minVotersToCompact = 3

// minCompactionDivisor batches compactions: each must remove at least an eighth of the entries, unless the log exceeds MaxLogBytes or has
// released or forced entries.
const minCompactionDivisor = 8

// maxGrowthWhenFull is how far a log may grow after the memory has become full. It allows for the writes that were in flight.
const maxGrowthWhenFull = 2 * raftCommittedBytes

// enabled reports whether the log may be compacted. The merge of a frozen history needs the whole log. A seeded history that
// has accepted no commands must lose a merge, which a compacted history would win.
func (c *compactor) enabled() bool {
	if !c.takesEntries() || !c.cfg.Snapshots {
		return false
	}
	return c.mergeState.Phase == genesis.Active && !c.awaitingMembers()
}

// due reports whether the log must be checked in this tick.
func (c *compactor) due() bool {
	if c.now-c.lastCheck >= compactInterval {
		return true
	}
	// Within one interval, fast writers could take the log far beyond its share of the memory or its size limit.
	return c.memory.LogShare != 0 || (c.cfg.Snapshots && c.log.Size() > c.cfg.MaxLogBytes)
}

// tick compacts the log periodically.
func (c *compactor) tick() {
	if !c.inHistory() || !c.due() {
		return
	}
	c.lastCheck = c.now
	if c.cfg.SnapshotBytes != nil && c.r.snapshots.persistent {
		c.cfg.MaxLogBytes = max(c.r.minLogBytes, c.cfg.SnapshotBytes())
	}
	first, err := c.log.FirstIndex()
	if err != nil {
		return
	}
	last, err := c.log.LastIndex()
	if err != nil || last < first {
		return
	}
	// Log positions change with every command, so they cause a new status only at this check.
	behindChanged := c.r.reporter.status != nil && c.r.reporter.status.Behind != c.r.reporter.behind()
	if last != c.reportedIndex || behindChanged {
		c.reportedIndex = last
		c.r.reporter.positionChanged()
	}
	if !c.enabled() {
		return
	}
	if c.memory.Full && !c.r.markers.wanted { // snapshots hold memory, but a member that waits for one could not catch up without it
		c.r.snapshots.dropUnused(c.isLeader() && c.r.sender.stalled())
	}
	s := logStats{
		first: first, last: last, bytes: c.log.Size(), excess: excess(c.log, first, last, c.cfg.MaxLogBytes),
		applied:    min(c.applied, c.rn.BasicStatus().Applied),
		persistent: c.r.snapshots.persistent,
		fewVoters:  c.table.Voters() < minVotersToCompact,
	}
	s.minMatch, s.released = s.applied, c.r.reclaimer.releasable(first, last)
	s.pinned, s.snapshot = c.r.snapshots.pins()
	if pin := c.r.merger.tracker.pin(); pin != 0 {
		s.pinned = min(cmp.Or(s.pinned, pin), pin)
	}
	c.applyShare(&s)
	if c.isLeader() {
		c.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
			row := c.table.Get(m)
			if m == c.self || row == nil {
				return
			}
			if c.keepsEntriesFor(row) {
				c.applyProgress(&s, row, &p)
			}
		})
	}
	// A full memory should stop the writers. If a log in memory keeps growing nevertheless, the pin would exhaust the memory.
	if c.memory.Full && c.memory.LogShare != 0 && s.bytes > c.bytesWhenFull+maxGrowthWhenFull {
		s.pinned = 0
	}
	switch upTo := c.cfg.compactionIndex(s); {
	case upTo != 0 && c.r.markers.awaitsTrial(), c.r.markers.retriesTrial():
		c.r.markers.startTrial()
	case upTo != 0:
		if err := c.log.Compact(upTo); err != nil {
			c.abort(err)
		}
		c.r.reporter.positionChanged()
	}
}

// keepsEntriesFor reports whether the leader keeps the entries that another member lacks. A disconnected member relies on KeepEntries.
func (c *compactor) keepsEntriesFor(row *member.Row) bool {
	p := c.peers[row.Peer]
	// A node that has restarted without its log has another nonce, and its old member will never acknowledge an entry.
	return p.introduced() && p.hello.Nonce == row.Nonce
}

// applyProgress adjusts s to the entries that another member needs.
func (c *compactor) applyProgress(s *logStats, row *member.Row, p *tracker.Progress) {
	s.minMatch, s.forced = min(s.minMatch, p.Match), max(s.forced, c.peers[row.Peer].unusableIndex(p))
	// A member that makes no progress must not keep the store from freeing space.
	if p.State != tracker.StateReplicate || c.r.monitor.logStalled(row.ID) {
		return
	}
	s.released = min(s.released, p.Match)
	// A learner on a slow link would otherwise need another snapshot before it has received the entries after the previous one.
	hasNextEntry := p.Match+1 >= s.first
	// If its next entry is already compacted, it needs that snapshot anyway.
	if p.IsLearner && hasNextEntry && c.r.monitor.receiving(row.ID) {
		s.pinned = min(cmp.Or(s.pinned, p.Match), p.Match)
	}
}

// applyShare releases the entries that exceed the share of a log in memory. For a healthy member that lags, the log may grow to
// twice its share. For one that fetches a snapshot, it may fill the memory, which stops the writers until that member has caught up.
func (c *compactor) applyShare(s *logStats) {
	if c.memory.LogShare == 0 {
		return
	}
	limit := max(2*c.memory.LogShare, raftCommittedBytes)
	s.released = max(s.released, excess(c.log, s.first, s.last, c.memory.LogShare))
	s.forced = excess(c.log, s.first, s.last, limit)
}

// compactionIndex returns the index up to which the log should be compacted, or zero to leave it alone.
func (c *Config) compactionIndex(s logStats) uint64 {
	maxIndex := s.applied
	if s.persistent {
		maxIndex = min(maxIndex, s.snapshot)
	}
	count := s.last + 1 - s.first
	if s.pinned != 0 && c.mayPin(count, s.bytes) {
		maxIndex = min(maxIndex, s.pinned)
	}
	upTo := uint64(0)
	// A snapshot that lets a new member skip the log must not cause a compaction before a snapshot is due.
	snapshotDue := count > uint64(c.MaxLogEntries) || s.bytes > c.MaxLogBytes/2
	// Such snapshots exist only with MaxReplayBytes, and a compaction depends on a snapshot only if snapshots are persistent.
	early := c.MaxReplayBytes != nil && s.persistent && !snapshotDue
	if keep := uint64(c.KeepEntries); !s.fewVoters && !early && s.last > keep {
		upTo = min(s.last-keep, s.minMatch)
	}
	// Beyond the limits, lagging members have to fetch a snapshot.
	if limit := uint64(c.MaxLogEntries); count > limit {
		upTo = max(upTo, s.last-limit)
	}
	upTo = min(max(upTo, s.excess, s.released, s.forced), maxIndex)
	if upTo < s.first {
		return 0
	}
	urgent := s.bytes > c.MaxLogBytes || max(s.released, s.forced) >= s.first
	if !urgent && upTo+1-s.first < count/minCompactionDivisor {
		return 0 // too few entries to be worth it
	}
	return upTo
}

// mayPin reports whether a log of this size may still grow for members that fetch a snapshot.
func (c *Config) mayPin(entries uint64, bytes int64) bool {
	return entries/pinFactor <= uint64(c.MaxLogEntries) && bytes/pinFactor <= c.MaxLogBytes
}

// excess returns the index up to which a log that is not empty must be compacted so that the rest fits into limit bytes.
// It returns zero if the whole log fits.
func excess(log logstore.Log, first, last uint64, limit int64) uint64 {
	size, count := log.Size(), last+1-first
	if size <= limit {
		return 0
	}
	sizer, ok := log.(logstore.Sizer)
	if !ok { // assume that all entries have the same size
		return last - min(count, uint64(limit/max(size/int64(count), 1)))
	}
	return first - 1 + uint64(sort.Search(int(count), func(i int) bool { return sizer.SizeFrom(first+uint64(i)) <= limit }))
}
