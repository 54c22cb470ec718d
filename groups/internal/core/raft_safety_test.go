package core

import (
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// These tests pin the safety properties of etcd/raft that the engine relies on.

// Entries of earlier terms are committed together with the first entry of the leader's term, not by counting replicas,
// because an old entry on a quorum can still be overwritten (figure 8 of the Raft paper). A leader therefore appends an
// entry as soon as it is elected.
//
// defects: 8
func TestRaftCommitsOnlyWithOwnTerm(t *testing.T) {
	n := newNode(t, 1, 2, 3)
	old := &raftpb.Entry{Index: new(uint64(2)), Term: new(uint64(2)), Type: new(raftpb.EntryNormal), Data: []byte("old")}
	if err := n.store.Append([]*raftpb.Entry{old}); err != nil {
		t.Fatal(err)
	}
	if err := n.store.SetHardState(&raftpb.HardState{Term: new(uint64(3)), Vote: new(uint64(3)), Commit: new(uint64(1))}); err != nil {
		t.Fatal(err)
	}
	n.start(t, 1)
	n.lead(t)
	term := n.BasicStatus().GetTerm()
	if last, err := n.store.LastIndex(); err != nil || last != 3 {
		t.Fatalf("the log ends at %d, %v, want an entry of the new term at 3", last, err)
	}
	has := func(index uint64) uint64 {
		n.receive(2, raftpb.MsgAppResp, term, func(m *raftpb.Message) { m.Index = &index })
		n.settle(t)
		return n.BasicStatus().GetCommit()
	}
	if c := has(2); c != 1 {
		t.Errorf("an entry of a former term was committed by counting: commit index %d", c)
	}
	if c := has(3); c != 3 {
		t.Errorf("commit index %d after a quorum has the entry of the new term", c)
	}
}

// A leader of an earlier term is sent the current term, so that it steps down.
//
// defects: 16
func TestRaftRespondsToFormerLeaders(t *testing.T) {
	for _, typ := range []raftpb.MessageType{raftpb.MsgHeartbeat, raftpb.MsgApp} {
		n := newNode(t, 1, 2, 3)
		n.receive(3, raftpb.MsgHeartbeat, 7, nil)
		n.settle(t)
		n.receive(2, typ, 5, nil)
		notified := false
		for _, rd := range n.settle(t) {
			for _, m := range rd.Messages {
				notified = notified || m.GetTo() == 2 && m.GetTerm() == 7
			}
		}
		if !notified {
			t.Errorf("%v of term 5 got no response from a member in term 7", typ)
		}
	}
}

// A member votes at most once per term. It responds to rejected requests too, so that the candidate can count every
// voter.
//
// defects: 7
func TestRaftVotesOncePerTerm(t *testing.T) {
	n := newNode(t, 1, 2, 3, 4, 5)
	vote := func(from uint64, term uint64) (granted, responded bool) {
		n.receive(from, raftpb.MsgVote, term, func(m *raftpb.Message) { m.Index, m.LogTerm = new(uint64(1)), new(uint64(1)) })
		for _, rd := range n.settle(t) {
			for _, m := range rd.Messages {
				if m.GetTo() == from && m.GetType() == raftpb.MsgVoteResp {
					granted, responded = !m.GetReject(), true
				}
			}
		}
		return granted, responded
	}
	if granted, _ := vote(2, 5); !granted {
		t.Error("the first candidate did not get the vote")
	}
	if granted, responded := vote(3, 5); granted || !responded {
		t.Errorf("second candidate of the term: granted %v, responded %v", granted, responded)
	}
	// The vote is persisted, so the member does not vote again after a restart.
	if state, _, err := n.store.InitialState(); err != nil || state.GetVote() != 2 || state.GetTerm() != 5 {
		t.Errorf("stored %v, %v", state, err)
	}
	n.start(t, 1)
	if granted, _ := vote(3, 5); granted {
		t.Error("the member voted again in the same term after a restart")
	}
	if n.BasicStatus().RaftState != raft.StateFollower {
		t.Error("not a follower")
	}
}
