package sim

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A violation of these rules loses a command only together with several faults at the right moments, so the simulator checks the rules
// themselves.
var (
	errAnnouncedUnsynced = errors.New("the leader has announced an entry that is not durable")
	errAnnouncedChange   = errors.New("the leader has announced a configuration change")
	errCommittedUnsynced = errors.New("a follower has committed an entry that only the leader may have stored")
)

// drawEarlyCommit chooses a node's Config.EarlyCommit. A quarter of the seeds has the defaults, half have the
// option, and the rest mix both, again at each start. It does not use World.Rng, so a seed has the same faults in
// each mode.
func (n *Node) drawEarlyCommit(cfg *core.Config) {
	switch rand.New(rand.NewPCG(n.w.seed, 0xea71)).IntN(4) {
	case 1, 2:
		cfg.EarlyCommit = true
	case 3:
		choice := rand.New(rand.NewPCG(cfg.Seed, cfg.BootNonce)).IntN(5)
		cfg.EarlyCommit = choice > 1
	}
}

// announcedIndex returns the index that a message announces, or zero.
func announcedIndex(m wire.Message) uint64 {
	switch m := m.(type) {
	case *wire.Stored:
		return m.Index
	case *wire.Raft:
		return m.Stored
	case *wire.ReadIndex:
		if m.Term != 0 {
			return m.Index
		}
	}
	return 0
}

// violate reports a broken rule like a failure of the engine.
func (n *Node) violate(rule error, index uint64) {
	n.Fatal = fmt.Errorf("index %d at %v: %w", index, n.w.now, rule)
	if n.w.OnStatus != nil {
		n.w.OnStatus(n)
	}
}

func (n *Node) commitIndex() uint64 {
	state, _, _ := n.log.InitialState()
	return state.GetCommit()
}

// durableIndex returns the last index of the log at the start of its latest completed sync.
func (n *Node) durableIndex() uint64 {
	if l, ok := n.log.(*diskLog); ok && l.syncing {
		return l.syncedIndex
	}
	return math.MaxUint64
}

// checkSent checks a message that this node sends.
func (n *Node) checkSent(m wire.Message) {
	if m, ok := m.(*wire.Raft); ok { // a leader can commit and leave its history in one flush
		n.w.committed[m.HistoryID] = max(n.w.committed[m.HistoryID], m.Msg.GetCommit())
	}
	index := announcedIndex(m)
	if _, repeats := m.(*wire.ReadIndex); index == 0 || repeats {
		return
	}
	n.w.announcements++
	if index > n.durableIndex() {
		n.violate(errAnnouncedUnsynced, index)
	}
	last, _ := n.log.LastIndex()
	entries, _ := n.log.Entries(n.commitIndex()+1, last+1, math.MaxUint64)
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal {
			n.violate(errAnnouncedChange, e.GetIndex())
		}
	}
}

// checkCommit checks that the first member to commit an index of a history is the leader or has stored the entry.
func (n *Node) checkCommit(wasLeader bool) {
	if n.Status == nil {
		return
	}
	index, known := n.commitIndex(), n.w.committed[n.Status.HistoryID]
	if index <= known {
		return
	}
	n.w.committed[n.Status.HistoryID] = index
	if hasLeader := !n.Status.Leader.IsZero(); hasLeader && n.Status.Role != core.RoleLeader && !wasLeader && index > n.durableIndex() {
		n.violate(errCommittedUnsynced, index)
	}
}
