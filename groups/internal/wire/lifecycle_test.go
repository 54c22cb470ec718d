package wire

import (
	"errors"
	"reflect"
	"testing"

	"github.com/mosaik-go/mosaik/id"
)

var (
	someMember   = Member{ID: 7, Peer: id.PeerID{1}, Nonce: 9, Preference: 1}
	somePolicy   = Policy{Expect: 3, MaxVoters: 5, Merge: MergeSurface, Available: 9, Revision: 6, Change: 7}
	someAncestry = Ancestry{
		HistoryID: HistoryID{1}, Founders: []Member{someMember}, Forced: 2, Policy: somePolicy,
		Parents: []Parent{{HistoryID: HistoryID{2}, Raft: 30, Last: 31, Term: 4, Commands: 20, Reason: Ordered, Lossy: true}},
	}
)

var lifecycleMessages = []Message{
	&Hello{Seq: 1, Heard: 2, Ask: true, HistoryID: HistoryID{1}, Nonce: 3, Member: 4, Leader: id.PeerID{5}, Commands: 6, Forced: 7, Cut: 8, Parents: []Parent{{HistoryID: HistoryID{9}, Raft: 1, Commands: 1, Reason: Ordered}},
		Gone: []Gone{{From: HistoryID{8}, Into: HistoryID{9}, Round: 7, Surfaced: true}}, Expect: 3, Heartbeat: 4},
	&Admitted{Ancestry: someAncestry, Member: 4},
	&Forward{HistoryID: HistoryID{1}, Member: 2, Session: 3, First: 4, Ack: true, Items: []Item{{Count: 1, Payload: []byte("x")}}},
	&Prepare{Ballot: Ballot{1, 2}, Expect: 3, Seeded: true},
	&Promise{Ballot: Ballot{1, 2}, Refused: true, Promised: Ballot{3, 4}, Voter: someMember, Voted: Ballot{5, 6}, Value: someAncestry},
	&Accept{Ballot: Ballot{1, 2}, Expect: 3, Value: someAncestry},
	&Accepted{Ballot: Ballot{1, 2}, Refused: true, Promised: Ballot{3, 4}},
	&Founded{Value: someAncestry},
	&Absorb{HistoryID: HistoryID{1}, From: HistoryID{2}, Attempt: 3, Forced: 4, Commands: 5, Done: true},
	&Verdict{HistoryID: HistoryID{1}, Of: HistoryID{2}, Attempt: 3, Verdict: Moved, Forced: 4, Commands: 5, Into: HistoryID{6}, Surfaced: true, Parents: someAncestry.Parents},
	&Repropose{HistoryID: HistoryID{1}, From: HistoryID{2}, Attempt: 3, At: 4, Items: []ReproposedCall{{Session: 5, Number: 6, Count: 7, Payload: []byte("y")}}},
	&Reproposed{HistoryID: HistoryID{1}, Of: HistoryID{2}, Attempt: 3, At: 4},
	&RecoveryRound{HistoryID: HistoryID{1}, Round: 2, Reason: Availability, Peek: true, Known: 4, Ended: []uint64{5, 6}},
	&RecoveryAbort{HistoryID: HistoryID{1}, Round: 2},
	&LogReport{HistoryID: HistoryID{1}, Round: 2, Member: 3, Term: 4, Last: 5, Commands: 6, Refused: true},
	&Farewell{HistoryID: HistoryID{1}, Member: 2},
	&Transfer{HistoryID: HistoryID{1}, Member: 2},
	&SetPolicy{HistoryID: HistoryID{1}, Policy: somePolicy},
	&Fence{HistoryID: HistoryID{1}},
	&Expel{HistoryID: HistoryID{1}, Peer: id.PeerID{2}},
	&Fork{HistoryID: HistoryID{1}, Round: 2, Reason: Ordered, Lossy: true},
}

func TestLifecycleMessagesRoundTrip(t *testing.T) {
	t.Parallel()
	for _, m := range lifecycleMessages {
		b := Append(nil, m)
		got, err := Decode(b)
		if err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("%T: %+v, %v, want %+v", m, got, err, m)
		}
		for n := range b {
			if _, err := Decode(b[:n]); !errors.Is(err, ErrMalformed) {
				t.Errorf("%T truncated to %d bytes: %v", m, n, err)
			}
		}
		if _, err := Decode(append(b, 0)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%T with a trailing byte: %v", m, err)
		}
	}
}

func FuzzDecodeLifecycle(f *testing.F) {
	for _, m := range lifecycleMessages {
		f.Add(Append(nil, m))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Decode(b)
		if err != nil {
			return
		}
		again, err := Decode(Append(nil, m))
		if err != nil || !reflect.DeepEqual(again, m) {
			t.Errorf("%+v became %+v, %v", m, again, err)
		}
	})
}

// Two histories have the same log up to the earliest point at which either was forked from their common ancestor.
func TestCommonPrefix(t *testing.T) {
	t.Parallel()
	root := Ancestry{HistoryID: HistoryID{1}}
	child := root.Fork(HistoryID{2}, someMember, Parent{Raft: 10, Reason: Ordered})
	sibling := root.Fork(HistoryID{3}, someMember, Parent{Raft: 15, Reason: Proven})
	grandchild := child.Fork(HistoryID{4}, someMember, Parent{Raft: 40, Reason: Availability})
	if child.Forced != 1 || sibling.Forced != 0 || grandchild.Forced != 2 {
		t.Errorf("forced %d, %d, %d", child.Forced, sibling.Forced, grandchild.Forced)
	}
	for _, c := range []struct {
		a, b *Ancestry
		want uint64
	}{
		{&root, &child, 10}, {&child, &sibling, 10}, {&grandchild, &sibling, 10}, {&grandchild, &root, 10},
		{&grandchild, &child, 40}, {&sibling, &root, 15}, {&root, &Ancestry{HistoryID: HistoryID{9}}, 0},
	} {
		if got := CommonPrefix(c.a, c.b); got != c.want {
			t.Errorf("%v and %v have %d in common, want %d", c.a.HistoryID[0], c.b.HistoryID[0], got, c.want)
		}
		if got := CommonPrefix(c.b, c.a); got != c.want {
			t.Errorf("%v and %v have %d in common, want %d", c.b.HistoryID[0], c.a.HistoryID[0], got, c.want)
		}
	}
}
