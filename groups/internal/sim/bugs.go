package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Bugs selects deliberate bugs that the checks must detect. The bugs in Core are in the engine, and the others are in
// the simulated driver, disks and clocks.
type Bugs struct {
	Core core.InjectedBugs

	DoubleApply bool // an item is occasionally applied twice
	LoseApply   bool // an item is occasionally skipped
	SwapApply   bool // adjacent items are applied in the wrong order
	LocalRead   bool // a strong read contacts no other member
	EarlyAck    bool // a call is occasionally acknowledged as soon as it is sent
	AckAppended bool // a call is acknowledged as soon as the leader has appended it

	VoteTwice         bool // a member grants its vote to a second candidate
	AckUnstored       bool // a follower occasionally acknowledges entries that it has not stored
	StaleHeartbeats   bool // a member confirms read rounds of previous leaders
	UnconfirmedDirect bool // a leader serves the reads of a direct round without a response
	StoppedClock      bool // the lease clock stops while the host is suspended
	WrongClocks       bool // clock drift exceeds the configured bound
	TrustClocks       bool // leaders allow for a clock error of 10 ms, but the real error is ten times as large
	SameID            bool // a member restarts with an empty log under its previous ID
	DurableTooEarly   bool // a disk reports a write as durable before it is synced
	LoseSynced        bool // a disk loses writes that it reported as durable

	SnapshotIndex      bool // the user index of snapshots is too low by one
	SnapshotSessions   bool // snapshots omit the session table
	SnapshotVotes      bool // snapshots omit the voter flags
	UncheckedState     bool // a snapshot is corrupted in transit, and its hash is not verified
	DivergentSnapshots bool // one node's snapshots differ from the others; an application bug that must do no harm
}

// apply returns the items that a buggy applier would apply.
func (b *Bugs) apply(n *Node, items []core.Item) []core.Item {
	if !b.DoubleApply && !b.LoseApply && !b.SwapApply {
		return items
	}
	items = slices.Clone(items)
	rarely := func() bool { return n.w.Rng.IntN(50) == 0 }
	for i := 0; i < len(items); i++ {
		switch {
		case b.DoubleApply && rarely():
			again := items[i]
			again.Call = nil
			items = slices.Insert(items, i, again)
			i++
		case b.LoseApply && rarely():
			items = slices.Delete(items, i, i+1)
			i--
		case b.SwapApply && i > 0:
			items[i-1], items[i] = items[i], items[i-1]
		}
	}
	return items
}

// receive returns the message that a buggy member would pass to its engine, or nil if it would drop the message.
func (b *Bugs) receive(n, from *Node, m wire.Message) wire.Message {
	raft, ok := m.(*wire.Raft)
	if !ok {
		return m
	}
	msg := raft.Msg
	switch {
	case b.VoteTwice && msg.GetType() == raftpb.MsgVoteResp && msg.GetReject():
		msg.Reject = new(false)
	case b.AckUnstored && msg.GetType() == raftpb.MsgApp && len(msg.Entries) > 0 && n.w.Rng.IntN(50) == 0:
		last := msg.Entries[len(msg.Entries)-1].GetIndex()
		n.post(core.Envelope{To: from.Peer, Message: &wire.Raft{HistoryID: raft.HistoryID, Msg: &raftpb.Message{
			Type: raftpb.MsgAppResp.Enum(), To: msg.From, From: msg.To, Term: msg.Term, Index: &last,
		}}})
		return nil
	}
	return m
}
