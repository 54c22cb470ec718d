package core

import (
	"math"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// replay determines when a restarted member has the state that it had before the restart. Weak queries wait for that.
//
// The entries up to the stored commit index need no other member. After a crash, that index lags behind what the member had applied
// (see disk.go), and only a leader can tell whether the later entries are committed. Weak queries must also work without a quorum,
// so the member waits for a leader only for a limited time. The same applies to a member that the group has removed.
type replay struct {
	target     uint64        // raft index of the last stored entry that may hold commands
	restoring  bool          // the driver has not restored the stored snapshot yet
	progressAt time.Duration // last time at which the state machine had committed entries to apply
}

// replayElections is the wait for a leader, in election timeouts. It allows for the discovery of the peers and for one election.
const replayElections = 2

// startReplay starts the replay of a log with the given commit index.
func (r *Replica) startReplay(commit uint64) {
	x := &replay{target: commit, restoring: len(r.out.Apply) > 0}
	last, err := r.log.LastIndex()
	if err == nil {
		err = r.eachEntry(commit+1, last, func(e *raftpb.Entry) error {
			if !isControl(e.Data) {
				x.target = e.GetIndex()
			}
			return nil
		})
	}
	if err != nil { // raft fails the member when it reads these entries
		x.target = math.MaxUint64
	}
	r.replay = x
}

// Replays reports whether the member has a stored state to recover. If so, a later Flush sets Output.Replayed.
func (r *Replica) Replays() bool { return r.replay != nil }

// checkReplay sets Output.Replayed if the replay has ended.
func (r *Replica) checkReplay() {
	x := r.replay
	if x == nil || r.halted() { // a failure must reach the waiting queries as an error
		return
	}
	applying := r.inHistory() && r.applied < r.commitIndex
	if x.restoring || applying {
		x.progressAt = r.now
	}
	inStoredHistory := r.inHistory() && r.offset == 0
	complete := inStoredHistory && !x.restoring && r.applied >= x.target
	caughtUp := r.inHistory() && r.catchUp.current // the leader may have replaced the stored entries
	if complete || caughtUp || r.now-x.progressAt >= replayElections*r.cfg.ElectionTimeout {
		r.replay, r.out.Replayed = nil, true
	}
}
