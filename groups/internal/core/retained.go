package core

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// The log of a removed member may be the last copy of the data, because the members that removed it can fail before they admit
// it again. A durable member therefore leaves its log and its snapshots on the disk until it is admitted to a related history.
// Its record keeps the ancestry and gains the flag recordRemoved. With that record, the member restarts unjoined, and an
// operator can recover the log; see offline.go.

// retainedLog describes the log that a removed member keeps. The engine writes nothing to it.
type retainedLog struct {
	ancestry  wire.Ancestry
	snapshots []uint64 // marker IDs
	// lastCommand is the raft index of the last committed entry that may hold commands.
	lastCommand uint64
}

// retainLog keeps the log of the history that this member is about to leave. It returns false if the log has no commands that
// are worth keeping.
func (r *Replica) retainLog() bool {
	mayHaveCommands := r.userIndex != 0 || r.replaying() // userIndex counts only the delivered commands
	if !r.cfg.Durable || !mayHaveCommands || r.cfg.Bugs.EraseWhenRemoved {
		return false
	}
	r.saveRecord(func() {})
	r.joiner.retained = &retainedLog{ancestry: r.ancestry, lastCommand: r.lastCommandUpTo(r.commitIndex)}
	for _, sn := range r.snapshots.all {
		r.joiner.retained.snapshots = append(r.joiner.retained.snapshots, sn.id)
	}
	r.snapshots.all = nil
	return true
}

// lastCommandUpTo returns the raft index of the last entry up to commit that may hold commands.
func (ms *membership) lastCommandUpTo(commit uint64) uint64 {
	first, err := ms.log.FirstIndex()
	if err != nil {
		return commit
	}
	last := first - 1
	err = ms.eachEntry(first, commit, func(e *raftpb.Entry) error {
		if !isControl(e.Data) {
			last = e.GetIndex()
		}
		return nil
	})
	if err != nil {
		return commit
	}
	return last
}

// resumeRemoved restarts a removed member as a new member that keeps the log of its record's history.
func (r *Replica) resumeRemoved(saved []SavedSnapshot) {
	state, _, _ := r.log.InitialState() // an unreadable log has nothing to protect
	r.joiner.retained = &retainedLog{ancestry: r.ancestry, lastCommand: r.lastCommandUpTo(state.GetCommit())}
	r.joiner.lastHistory = r.historyID
	for _, sn := range saved {
		r.joiner.retained.snapshots = append(r.joiner.retained.snapshots, sn.Marker)
	}
	r.enter(wire.Ancestry{})
	r.self = r.newID()
}

// eraseRetained erases the retained log. The member enters no history until that is durable, because the snapshots of the next
// history may have the same names.
func (j *joiner) eraseRetained() {
	j.out.Drop = append(j.out.Drop, j.retained.snapshots...)
	j.retained, j.erasing = nil, true
	j.r.disk.afterSync(j.r.forgetHistory(), func() {
		j.erasing = false
		j.joinBest()
	})
}

// replacesRetained reports whether the history of a peer makes the retained log obsolete. It is true if there is no such log.
func (j *joiner) replacesRetained(h *wire.Hello) bool {
	if j.retained == nil {
		return true
	}
	own := &j.retained.ancestry
	// A related history continues the data, unless it was recovered from a shorter log. Any other replaces the data only if a user has
	// given it up, by a deletion or an option.
	fork := genesis.BranchOf(helloAncestry(h), own)
	acceptsLoss := fork.Reason == wire.Availability || j.cfg.Transient
	lacksCommands := fork.Base.HistoryID == own.HistoryID && fork.Base.Last < j.retained.lastCommand && !j.hasEnded(own.HistoryID) && !acceptsLoss
	return (j.related(h, own.HistoryID, own.Parents) && !lacksCommands) || j.isDeleted(own.HistoryID) || j.cfg.BootstrapAlone
}

// whyRetainedBlocks explains why a removed member joins none of its peers' histories. It returns an empty string if the
// retained log is not the cause.
func (j *joiner) whyRetainedBlocks() string {
	inHistory := func(p *peer) bool { return p.introduced() && !p.unjoined() }
	others := j.bondedIf(inHistory)
	joinable := func(p *peer) bool { return inHistory(p) && j.replacesRetained(p.hello) }
	if len(others) == 0 || len(j.bondedIf(joinable)) > 0 {
		return ""
	}
	// A history that has a quorum during a recovery takes that recovery for a mistake, and wins the merge.
	return fmt.Sprintf("cannot join: history conflict: this removed member keeps a copy of history %x, with writes that the history on %s lacks; "+
		"stop this node, and then save the copy with %s and discard it with %s, or stop the nodes of that history too, and continue the copy with %s",
		j.retained.ancestry.HistoryID[:5], listPeers(others, j.cfg.PeerName), j.cfg.Target.Command("store backup DIR GROUP "+j.cfg.Group.Short()+".backup"),
		j.cfg.Target.Command("store delete DIR GROUP --yes"), j.cfg.Target.Command("store recover DIR GROUP --yes"))
}

// removedText explains why a removed durable member waits.
func (j *joiner) removedText() string {
	text := "removed from the group; waiting for another member in order to rejoin, because bootstrapping a second history would put the first at risk"
	if mostAreRemoved := 2*(len(j.witnesses())+1) > j.r.bootstrapper.expected(); j.retained != nil && mostAreRemoved {
		text += "; if no other member is left, as after a rollback of all data directories, stop this node, run " +
			j.cfg.Target.Command("store recover DIR GROUP --yes") + ", and start it again; do that on one host only"
	}
	return text
}

// rollbackAdvice returns the end of a message about a history without a quorum that has removed this member, or an empty string.
func (j *joiner) rollbackAdvice() string {
	if j.retained == nil {
		return ""
	}
	return "; if you have rolled back the data directories, recover nothing yet, but stop " +
		listPeers(j.bondedIf(func(p *peer) bool { return p.introduced() && !p.unjoined() }), j.cfg.PeerName) +
		", whose state has the later writes, and then follow this status"
}
