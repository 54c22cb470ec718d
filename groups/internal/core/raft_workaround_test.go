package core

import (
	"encoding/binary"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// These tests pin the behaviors of etcd/raft that this package works around. If one fails after an upgrade, review the
// workaround that its comment names.

// node is a plain raft node with in-memory storage.
type node struct {
	*raft.RawNode
	store *raft.MemoryStorage
}

func newNode(t *testing.T, voters ...uint64) *node {
	t.Helper()
	n := &node{store: raft.NewMemoryStorage()}
	if err := n.store.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(uint64(1)), Term: new(uint64(1)), ConfState: &raftpb.ConfState{Voters: voters},
	}}); err != nil {
		t.Fatal(err)
	}
	return n.start(t, 1)
}

// start starts or restarts the node.
func (n *node) start(t *testing.T, applied uint64) *node {
	t.Helper()
	rn, err := raft.NewRawNode(&raft.Config{
		ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: n.store, Applied: applied, MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 16,
		CheckQuorum: true, PreVote: true, DisableProposalForwarding: true, Logger: raftLogger{},
	})
	if err != nil {
		t.Fatal(err)
	}
	n.RawNode = rn
	return n
}

// ready processes one Ready and returns it.
func (n *node) ready(t *testing.T) raft.Ready {
	t.Helper()
	rd := n.Ready()
	if rd.HardState != nil {
		if err := n.store.SetHardState(rd.HardState); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.store.Append(rd.Entries); err != nil {
		t.Fatal(err)
	}
	for _, e := range rd.CommittedEntries {
		if e.GetType() == raftpb.EntryConfChangeV2 {
			op, err := changeOf(e)
			if err != nil {
				t.Fatal(err)
			}
			n.ApplyConfChange(raftChange(op))
		}
	}
	n.Advance(rd)
	return rd
}

func (n *node) settle(t *testing.T) (out []raft.Ready) {
	for n.HasReady() {
		out = append(out, n.ready(t))
	}
	return out
}

// lead makes the node the leader with the vote of member 2.
func (n *node) lead(t *testing.T) {
	t.Helper()
	if err := n.Campaign(); err != nil {
		t.Fatal(err)
	}
	n.settle(t)
	term := n.BasicStatus().GetTerm()
	n.receive(2, raftpb.MsgPreVoteResp, term+1, nil)
	n.settle(t)
	n.receive(2, raftpb.MsgVoteResp, term+1, nil)
	n.settle(t)
	if n.BasicStatus().RaftState != raft.StateLeader {
		t.Fatal("not elected")
	}
}

func (n *node) receive(member uint64, typ raftpb.MessageType, term uint64, more func(*raftpb.Message)) {
	m := &raftpb.Message{Type: &typ, To: new(uint64(1)), From: &member, Term: &term}
	if more != nil {
		more(m)
	}
	_ = n.Step(m)
}

func didPanic(f func()) (did bool) {
	defer func() { did = recover() != nil }()
	f()
	return false
}

// A sole voter responds to ReadIndex before it has committed an entry of its term, with an index that may precede
// acknowledged entries (raft#105, etcd#7331). The engine waits for that commit (ownTermCommitted).
func TestRaftReadsBeforeOwnTerm(t *testing.T) {
	n := newNode(t, 1)
	if err := n.Campaign(); err != nil {
		t.Fatal(err)
	}
	n.settle(t)
	if err := n.Propose([]byte("acknowledged")); err != nil {
		t.Fatal(err)
	}
	n.settle(t)
	acknowledged := n.BasicStatus().GetCommit()
	// Restart the node with its log, but with an outdated commit index.
	state, _, err := n.store.InitialState()
	if err != nil {
		t.Fatal(err)
	}
	if err := n.store.SetHardState(&raftpb.HardState{Term: state.Term, Vote: state.Vote, Commit: new(acknowledged - 1)}); err != nil {
		t.Fatal(err)
	}
	n.start(t, 1)
	if err := n.Campaign(); err != nil {
		t.Fatal(err)
	}
	for n.BasicStatus().RaftState != raft.StateLeader {
		n.ready(t)
	}
	n.ReadIndex([]byte("read"))
	var reads []raft.ReadState
	for _, rd := range n.settle(t) {
		reads = append(reads, rd.ReadStates...)
	}
	if len(reads) != 1 || reads[0].Index >= acknowledged {
		t.Errorf("raft returned %v with index %d acknowledged; the engine's workaround may be obsolete", reads, acknowledged)
	}
}

// The leader reads eight bytes from a heartbeat's context regardless of its length, and trusts the round number in
// them. The engine validates both (acceptable).
func TestRaftPanicsOnHeartbeatContext(t *testing.T) {
	for name, context := range map[string][]byte{"too short": {1}, "too high": binary.LittleEndian.AppendUint64(nil, 99)} {
		n := newNode(t, 1, 2, 3)
		n.lead(t)
		term := n.BasicStatus().GetTerm()
		n.receive(2, raftpb.MsgAppResp, term, func(m *raftpb.Message) { m.Index = new(uint64(2)) })
		n.settle(t)
		n.ReadIndex([]byte("read"))
		n.settle(t)
		if !didPanic(func() {
			for _, voter := range []uint64{2, 3} {
				n.receive(voter, raftpb.MsgHeartbeatResp, term, func(m *raftpb.Message) { m.Context = context })
			}
		}) {
			t.Errorf("raft did not panic on a context that is %s", name)
		}
	}
}

// A member that restarts empty under its old ID panics on the leader's heartbeat (etcd#12483). The engine never reuses
// IDs and validates the commit index (hasIndex).
//
// defects: 6
func TestRaftPanicsOnCommitBeyondLog(t *testing.T) {
	n := newNode(t, 1, 2)
	if !didPanic(func() { n.receive(2, raftpb.MsgHeartbeat, 2, func(m *raftpb.Message) { m.Commit = new(uint64(9)) }) }) {
		t.Error("raft did not panic on a commit index beyond the log")
	}
}

// A configuration change that is proposed while another is pending silently becomes an empty entry (raft#354, raft#80).
// The engine proposes one change at a time and recognizes the empty entry by its index (onEmptyEntry).
func TestRaftDropsConfChangesSilently(t *testing.T) {
	n := newNode(t, 1, 2)
	n.lead(t)
	propose := func(id uint64) error {
		return n.ProposeConfChange(encodeChange(addOp(id)))
	}
	for _, member := range []uint64{3, 4} {
		if err := propose(member); err != nil {
			t.Errorf("raft reported the dropped change: %v", err)
		}
	}
	n.settle(t)
	last, err := n.store.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	entries, err := n.store.Entries(last, last+1, 1<<20)
	if err != nil || len(entries) != 1 {
		t.Fatal(entries, err)
	}
	if entries[0].GetType() != raftpb.EntryNormal || len(entries[0].Data) > 0 {
		t.Errorf("the change became %v", entries[0])
	}
}

// During a leadership transfer, raft drops proposals for up to an election timeout. The engine keeps the calls queued
// (proposeQueued) and transfers only to healthy members (transferLeadership).
func TestRaftDropsProposalsDuringTransfer(t *testing.T) {
	n := newNode(t, 1, 2)
	n.lead(t)
	n.TransferLeader(2)
	if err := n.Propose([]byte("x")); err != raft.ErrProposalDropped {
		t.Errorf("proposal during a transfer: %v", err)
	}
	for range 10 {
		// Keep the other member responsive, so that only the transfer times out.
		n.receive(2, raftpb.MsgHeartbeatResp, n.BasicStatus().GetTerm(), nil)
		n.Tick()
	}
	if err := n.Propose([]byte("x")); err != nil {
		t.Errorf("proposal after a transfer that failed: %v", err)
	}
}
