package core

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// A new observer with Config.SkipsLog skips a log that is larger than Config.MaxReplayBytes, and fetches a snapshot instead.
// A member that may vote does not, because a merge needs the log of the leader. Neither does a member that has entries, because
// a snapshot would replace its state machine. The transfer is the same as for a compacted log; see snapshots.go.

// maxSkipDelay is how long a new member waits for a snapshot before it gets the log after all.
const maxSkipDelay = 10 * time.Second

// Entries implements raft.Storage. It reports the start of the log as compacted if a new member should skip the log.
func (s raftStorage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	r := s.r
	// Raft reads the entries that it has applied only to send them, and only a new member needs the first one.
	forNewMember := lo == firstIndex+1 && r.isLeader() && r.rn.BasicStatus().Applied >= lo
	if forNewMember && r.sender.skipsLogAfter(firstIndex) {
		return nil, raft.ErrCompacted
	}
	// All groups of a node replay their logs at once after a restart, so full batches could exceed its memory limit.
	forDelivery := lo == r.delivered+1
	if r.cfg.ReplayBatchBytes != 0 && forDelivery && !r.online() {
		maxSize = min(maxSize, r.cfg.ReplayBatchBytes)
	}
	return s.Storage.Entries(lo, hi, maxSize)
}

// skipsLogAfter reports whether a new member should get a newer snapshot instead of the entries after index.
func (s *snapshotSender) skipsLogAfter(index uint64) bool {
	if s.cfg.MaxReplayBytes == nil || !s.r.compactor.enabled() {
		return false
	}
	if s.r.leader.stuck() || s.r.markers.wantedFor() > maxSkipDelay {
		return false // the leader cannot commit a marker, or the snapshot takes too long
	}
	// Raft does not report for which member it reads entries, so all new members must want the snapshot.
	return sizeAfter(s.log, index) > s.cfg.MaxReplayBytes() && s.onlyObserversAreNew()
}

// skipsLog reports whether this member asks for a snapshot instead of a large log. It gives up after two consecutive failures.
func (f *fetcher) skipsLog() bool { return f.cfg.SkipsLog && f.backoff <= minFetchBackoff }

// fallBackToLog sends the log to the new members whose snapshot has failed, unless they should still skip it. Raft assumes that such
// a member lacks even the first index, at which all logs match, and would send it nothing but snapshots. The leader
// therefore acknowledges that index on the member's behalf.
func (s *snapshotSender) fallBackToLog() {
	startCompacted := s.compactedIndex() > firstIndex // only a snapshot can help then
	if startCompacted || s.skipsLogAfter(firstIndex) {
		return
	}
	var members []uint64
	s.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		probesBeforeLog := p.State == tracker.StateProbe && p.Next <= firstIndex // raft can send it only a snapshot
		if probesBeforeLog && id != s.self {
			members = append(members, id)
		}
	})
	for _, id := range members {
		s.rn.Step(&raftpb.Message{Type: new(raftpb.MsgAppResp), From: &id, To: new(s.self), Term: new(s.term), Index: new(uint64(firstIndex))})
	}
}

// onlyObserversAreNew reports whether there are members without known entries, and all of them are observers that skip the log.
func (s *snapshotSender) onlyObserversAreNew() bool {
	observers, others := 0, 0
	s.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		switch row := s.table.Get(id); {
		case p.Match > firstIndex || id == s.self: // not new
		case row == nil || row.Voter: // a voter may lead, even if it has become an observer since
			others++
		case s.r.monitor.preference(row) == member.Observer && s.peers[row.Peer].announces(wire.SkipsLog):
			observers++
		default:
			others++
		}
	})
	return observers > 0 && others == 0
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
