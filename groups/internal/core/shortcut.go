package core

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// A new member skips a log that is larger than Config.MaxReplayBytes, and fetches a snapshot instead.
// A member that has entries does not, because a snapshot would replace its log and its state machine. The transfer is the
// same as for a compacted log; see snapshots.go.

// maxSkipDelay is how long a new member waits for a snapshot before it gets the log after all.
const maxSkipDelay = 10 * time.Second

// Entries implements raft.Storage. It reports the start of the log as compacted if a new member should skip the log.
func (s raftStorage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	// Raft reads the entries that it has applied only to send them.
	if r := s.r; lo == firstIndex+1 && r.isLeader() && r.rn.BasicStatus().Applied >= lo && r.sender.skipsLogAfter(firstIndex) {
		return nil, raft.ErrCompacted
	}
	return s.Storage.Entries(lo, hi, maxSize)
}

// skipsLogAfter reports whether a new member should get a newer snapshot instead of the entries after index.
func (s *snapshotSender) skipsLogAfter(index uint64) bool {
	if s.cfg.MaxReplayBytes == nil || !s.r.compactor.enabled() {
		return false
	}
	mayMerge := s.table.Voters() < minVotersToCompact || s.policy.Available != 0 || s.r.merger.hasRivals
	unavailable := s.r.leader.stuck() || s.r.markers.wantedFor() > maxSkipDelay
	return !mayMerge && !unavailable && sizeAfter(s.log, index) > s.cfg.MaxReplayBytes()
}

// yieldToLongerLog transfers leadership to a voter whose log reaches back to the raft index common, and reports whether it
// has started a transfer. A leader that has skipped the log calls it before a merge, which would otherwise lose commands.
// It makes one attempt per term.
func (mg *merger) yieldToLongerLog(common uint64) bool {
	if mg.cfg.MaxReplayBytes == nil || mg.tracker.yielded {
		return false
	}
	for _, s := range mg.r.monitor.states(0) {
		suitable := !s.Leader && s.Voter && s.Healthy && !s.Leaving && !s.Closing
		if suitable && !compactedPast(mg.peers[mg.table.Get(s.ID).Peer].hello.Cut, common) {
			mg.tracker.yielded = true
			mg.r.hellos.announce() // the next leader may have compacted its log since its last hello, and must not yield back
			mg.r.leader.transferTo(s.ID)
			return true
		}
	}
	return false
}

// neededForMerge reports whether the leader must keep its role against its preference, because a merge needs its log and
// other voters may have skipped theirs.
func (l *leaderState) neededForMerge() bool {
	return l.cfg.MaxReplayBytes != nil && l.mergeState.Phase == genesis.Frozen
}

// sizeAfter returns the approximate size in bytes of the entries after index. It returns zero if some are compacted.
func sizeAfter(log logstore.Log, index uint64) int64 {
	first, err := log.FirstIndex()
	if err != nil || index+1 < first {
		return 0
	}
	last, err := log.LastIndex()
	if err != nil || index >= last {
		return 0
	}
	if sizer, ok := log.(logstore.Sizer); ok {
		return sizer.SizeFrom(index + 1)
	}
	return log.Size() / int64(last+1-first) * int64(last-index)
}
