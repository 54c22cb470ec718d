package core

import (
	"encoding/hex"
	"reflect"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Records written by v0.1 can still be read. The policy that they lack comes from the group ID and is not written back.
func TestRecordsOfFormat1(t *testing.T) {
	t.Parallel()
	settings := Policy{Expect: 3, MaxVoters: 7, Merge: MergeSurface}
	marked := settings
	marked.Change = idPolicyChange
	ancestry := wire.Ancestry{
		HistoryID: wire.HistoryID{1, 2}, Policy: marked, Forced: 1,
		Founders: []wire.Member{{ID: 300, Peer: id.PeerID{7}, Nonce: 400, Preference: 1, Durable: true}},
		Parents:  []wire.Parent{{HistoryID: wire.HistoryID{3}, Raft: 5, Last: 6, Term: 2, Commands: 4, Reason: wire.Ordered, Lossy: true}},
	}
	for _, c := range []struct {
		name, record string
		former       bool
		gone         []wire.Gone
		ancestry     wire.Ancestry
		inherited    inheritedSnapshot
		ballot       genesis.Ballot
	}{
		{
			name: "a member of a forked history",
			record: "0206000000000000012c00000000000001900208000000000000000000000000000000090000000000000000000000000000000a010a000000000000000000000000000000" +
				"090000000000000000000000000000000000010200000000000000000000000000000101ac0207000000000000000000000000000000000000000000000000000000000000" +
				"00900301010103000000000000000000000000000000050602040201030000000000000000000000000000003c",
			gone:     []wire.Gone{{From: wire.HistoryID{8}, Into: wire.HistoryID{9}, Round: 10, Lost: true}, {From: wire.HistoryID{10}, Into: wire.HistoryID{9}}},
			ancestry: ancestry, inherited: inheritedSnapshot{wire.HistoryID{3}, 60},
		}, {
			name: "a removed member that has voted in a bootstrap",
			record: "0209000000000000012c0000000000000190000c0d0b0e010200000000000000000000000000000101ac02070000000000000000000000000000000000000000000000000000" +
				"0000000000900301010103000000000000000000000000000000050602040201",
			former: true,
			ballot: genesis.Ballot{Promised: wire.Ballot{Round: 12, Who: 13}, Voted: wire.Ballot{Round: 11, Who: 14}, Value: ancestry},
		},
	} {
		b, err := hex.DecodeString(c.record)
		if err != nil {
			t.Fatal(err)
		}
		for _, format := range []string{"original", "rewritten"} {
			r := new(Replica)
			r.cfg.IDPolicy = settings
			h, err := r.loadRecord(b)
			if err != nil {
				t.Fatalf("%s, %s: %v", c.name, format, err)
			}
			if r.self != 300 || r.cfg.BootNonce != 400 || r.joiner.removed != c.former || !reflect.DeepEqual(r.endedHistories, c.gone) ||
				!reflect.DeepEqual(r.ancestry, c.ancestry) || h != c.inherited || !reflect.DeepEqual(r.bootstrapper.ballot, c.ballot) {
				t.Errorf("%s, %s: %+v, %+v", c.name, format, r, h)
			}
			if h.index != 0 {
				r.snapshots.all = []*snapshot{{index: h.index, inheritedFrom: h.history, written: true}}
			}
			b = r.record()
		}
	}
}

// The encoding of states must not change between releases, because members compare their hashes.
func TestStateBytes(t *testing.T) {
	t.Parallel()
	voter := wire.Member{ID: 300, Peer: id.PeerID{7}, Nonce: 400, Preference: 1, Durable: true}
	policy := Policy{Expect: 3, MaxVoters: 7, Merge: MergeSurface, Available: time.Minute, Revision: 2, Change: 9}
	table := tableOf(voter)
	table.Apply(member.Op{Kind: member.Add, Member: wire.Member{ID: 301, Peer: id.PeerID{8}, Nonce: 401}})
	table.Apply(member.Op{Kind: member.Add, Member: wire.Member{ID: 302, Peer: id.PeerID{9}, Nonce: 402}})
	table.Apply(member.Op{Kind: member.Remove, Member: wire.Member{ID: 302}})
	table.Sessions.Accept(400, 1)
	s := State{
		Ancestry: wire.Ancestry{
			HistoryID: wire.HistoryID{1, 2}, Policy: policy, Forced: 1, Founders: []wire.Member{voter},
			Parents: []wire.Parent{{HistoryID: wire.HistoryID{3}, Raft: 5, Last: 6, Term: 2, Commands: 4, Reason: wire.Ordered, Lossy: true}},
		},
		MergeState: genesis.MergeState{
			Phase: genesis.Frozen, Attempt: 5, Into: wire.HistoryID{6}, Key: genesis.Key{Forced: 1, Commands: 8, ID: wire.HistoryID{4}},
			Absorbed: []genesis.Absorption{{From: wire.HistoryID{5}, Attempt: 2, Finalized: true, Commands: 5}},
		},
		Policy: policy, Index: 600, Term: 3, Conf: &raftpb.ConfState{Voters: []uint64{300}, Learners: []uint64{301}}, UserIndex: 700, Time: 5 * clock.Resolution, Table: table,
	}
	timeless, first := s, s
	timeless.Time = 0
	first.Time, first.Policy.Change = 0, idPolicyChange
	first.Ancestry.Policy = first.Policy
	for _, c := range []struct {
		name string
		s    *State
		want string
	}{
		{"with a time", &s, "03010200000000000000000000000000000101ac0207000000000000000000000000000000000000000000000000000000000000009003010103070180b09dc2df" +
			"0102090103000000000000000000000000000000050602040201011505060000000000000000000000000000000001080004000000000000000000000000000000" +
			"011502050000000000000000000000000000000200000503070180b09dc2df010209d8040301ac0201ad02000000bc05c096b1020201000000000000012c070000" +
			"0000000000000000000000000000000000000000000000000000000000000000000000019001010101000000000000012d08000000000000000000000000000000" +
			"00000000000000000000000000000000000000000000019100000001ae0201900301"},
		{"without a time", &timeless, "02010200000000000000000000000000000101ac0207000000000000000000000000000000000000000000000000000000000000009003010103070180b09dc2df" +
			"0102090103000000000000000000000000000000050602040201011505060000000000000000000000000000000001080004000000000000000000000000000000" +
			"011502050000000000000000000000000000000200000503070180b09dc2df010209d8040301ac0201ad02000000bc050201000000000000012c07000000000000" +
			"00000000000000000000000000000000000000000000000000000000000000019001010101000000000000012d0800000000000000000000000000000000000000" +
			"000000000000000000000000000000000000019100000001ae0201900301"},
		{"in format 1", &first, "01010200000000000000000000000000000101ac020700000000000000000000000000000000000000000000000000000000000000900301010103000000000000" +
			"0000000000000000000506020402010115050600000000000000000000000000000000010800040000000000000000000000000000000115020500000000000000" +
			"000000000000000002000005d8040301ac0201ad02000000bc050201000000000000012c0700000000000000000000000000000000000000000000000000000000" +
			"000000000000000000019001010101000000000000012d080000000000000000000000000000000000000000000000000000000000000000000000000001910000" +
			"0001ae0201900301"},
	} {
		raw := c.s.Encode()
		if got := hex.EncodeToString(raw); got != c.want {
			t.Errorf("a state %s is written as\n%s, want\n%s", c.name, got, c.want)
		}
		got, err := DecodeState(raw)
		if err != nil {
			t.Fatalf("a state %s: %v", c.name, err)
		}
		got.fillPolicy(c.s.Policy)
		if !reflect.DeepEqual(got.Ancestry, c.s.Ancestry) || !reflect.DeepEqual(got.MergeState, c.s.MergeState) || got.Policy != c.s.Policy || got.Index != 600 || got.UserIndex != 700 || got.Time != c.s.Time {
			t.Errorf("a state %s is read as %+v", c.name, got)
		}
	}
}

// The encoding of records must not change between releases.
func TestRecordBytes(t *testing.T) {
	t.Parallel()
	ancestry := wire.Ancestry{
		HistoryID: wire.HistoryID{1, 2}, Policy: Policy{Expect: 3, MaxVoters: 7, Merge: MergeSurface, Revision: 2, Change: 9}, Forced: 1,
		Founders: []wire.Member{{ID: 300, Peer: id.PeerID{7}, Nonce: 400, Preference: 1, Durable: true}},
	}
	joined, unjoined := new(Replica), new(Replica)
	for _, r := range []*Replica{joined, unjoined} {
		r.self, r.cfg.BootNonce = 300, 400
		r.endedHistories = []wire.Gone{{From: wire.HistoryID{8}, Into: wire.HistoryID{9}, Round: 10, Lost: true, Surfaced: true}}
	}
	joined.historyID, joined.ancestry, joined.leases.promise.recorded = ancestry.HistoryID, ancestry, true
	joined.snapshots.all = []*snapshot{{index: 600, inheritedFrom: wire.HistoryID{3}, written: true}}
	unjoined.joiner.removed = true
	unjoined.bootstrapper.ballot = genesis.Ballot{Promised: wire.Ballot{Round: 12, Who: 13}, Voted: wire.Ballot{Round: 11, Who: 14}, Value: ancestry}
	for _, c := range []struct {
		name string
		r    *Replica
		want string
	}{
		{"of a member that has promised a lease, and inherited a snapshot", joined, "0316000000000000012c00000000000001900108000000000000000000000000000000090000000000000000000000000000000a01010102000000000000000000" +
			"00000000000101ac020700000000000000000000000000000000000000000000000000000000000000900301010307010002090003000000000000000000000000" +
			"000000d804"},
		{"of a former member that has voted", unjoined, "0309000000000000012c00000000000001900108000000000000000000000000000000090000000000000000000000000000000a01010c0d0b0e01020000000000" +
			"0000000000000000000101ac0207000000000000000000000000000000000000000000000000000000000000009003010103070100020900"},
	} {
		if got := hex.EncodeToString(c.r.record()); got != c.want {
			t.Errorf("the record %s is\n%s, want\n%s", c.name, got, c.want)
		}
	}
}
