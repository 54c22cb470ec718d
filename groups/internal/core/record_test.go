package core

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

func drawPolicy(t *rapid.T) Policy {
	return Policy{
		Expect: rapid.IntRange(1, wire.MaxMembers).Draw(t, "expect"), MaxVoters: rapid.IntRange(1, wire.MaxMembers).Draw(t, "voters"),
		Merge:     MergePolicy(rapid.Uint8Range(0, uint8(MergeResolve)).Draw(t, "merge")),
		Available: time.Duration(rapid.Int64Range(0, int64(wire.MaxAvailable)).Draw(t, "available")),
		Revision:  rapid.Uint64().Draw(t, "revision"), Change: rapid.Uint64().Draw(t, "change"),
	}
}

func drawAncestry(t *rapid.T, label string) wire.Ancestry {
	return wire.Ancestry{
		HistoryID: wire.HistoryID{byte(rapid.IntRange(1, 255).Draw(t, label)), 2},
		Founders:  []wire.Member{drawMember(t)},
		Policy:    drawPolicy(t),
	}
}

// A record survives a round trip, and truncated or extended records are rejected.
func TestRecordEncoding(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		r := new(Replica)
		r.joiner.removed = rapid.Bool().Draw(t, "former")
		r.self = rapid.Uint64Range(1, 1<<60).Draw(t, "self")
		r.cfg.BootNonce = rapid.Uint64().Draw(t, "nonce")
		for i := range rapid.IntRange(0, maxEndedHistories).Draw(t, "gone") {
			r.addEnded(wire.Gone{From: wire.HistoryID{byte(i + 1)}, Into: wire.HistoryID{99}, Round: rapid.Uint64().Draw(t, "round")})
		}
		var h inheritedSnapshot
		switch rapid.IntRange(0, 2).Draw(t, "kind") {
		case 1:
			r.ancestry = drawAncestry(t, "history")
			r.historyID = r.ancestry.HistoryID
			if rapid.Bool().Draw(t, "inherited") {
				h = inheritedSnapshot{wire.HistoryID{7}, rapid.Uint64Range(1, 1<<60).Draw(t, "index")}
				r.snapshots.all = []*snapshot{{index: h.index, inheritedFrom: h.history, written: true}}
			}
		case 2:
			r.bootstrapper.ballot.Promised = wire.Ballot{Round: rapid.Uint64Range(1, 1<<60).Draw(t, "round"), Who: 3}
			if rapid.Bool().Draw(t, "voted") {
				r.bootstrapper.ballot.Voted, r.bootstrapper.ballot.Value = wire.Ballot{Round: 1, Who: 2}, drawAncestry(t, "vote")
			}
		}
		b := r.record()
		var got Replica
		have, err := got.loadRecord(b)
		if err != nil {
			t.Fatal(err)
		}
		if have != h || got.self != r.self || got.cfg.BootNonce != r.cfg.BootNonce || got.joiner.removed != r.joiner.removed || got.historyID != r.historyID ||
			!reflect.DeepEqual(got.endedHistories, r.endedHistories) || !reflect.DeepEqual(got.ancestry, r.ancestry) || !reflect.DeepEqual(got.bootstrapper.ballot, r.bootstrapper.ballot) {
			t.Fatalf("%+v became %+v", r, &got)
		}
		cut := rapid.IntRange(1, len(b)-1).Draw(t, "cut")
		var none Replica
		if _, err := none.loadRecord(b[:cut]); !errors.Is(err, logstore.ErrCorrupt) || !reflect.DeepEqual(none, Replica{}) {
			t.Fatalf("record truncated to %d of %d bytes: got %v, want ErrCorrupt", cut, len(b), err)
		}
		if _, err := none.loadRecord(append(b, 0)); !errors.Is(err, logstore.ErrCorrupt) {
			t.Fatalf("record with a trailing byte: got %v, want ErrCorrupt", err)
		}
	})
}

// An unjoined member keeps its identity and its bootstrap ballot across a restart.
func TestUnjoinedResume(t *testing.T) {
	t.Parallel()
	l := newSlowLog(t)
	cfg := durableConfig(1)
	cfg.Expect = 3
	r, err := New(cfg, l)
	if err != nil {
		t.Fatal(err)
	}
	r.advance(0)
	other := wire.Member{ID: 5, Peer: r.cfg.Self, Nonce: 6}
	r.peers[other.Peer] = &peer{up: true}
	prepare := &wire.Prepare{Ballot: wire.Ballot{Round: 4, Who: 9}, Expect: 3}
	r.bootstrapper.onPrepare(other.Peer, prepare)
	if len(r.out.Send) != 0 {
		t.Fatal("the promise was sent before it was durable")
	}
	r.Persisted(0, l.seq, nil)
	if len(r.out.Send) != 1 {
		t.Fatalf("sent %+v", r.out.Send)
	}
	value := wire.Ancestry{HistoryID: wire.HistoryID{1}, Founders: []wire.Member{other}, Policy: cfg.policy()}
	r.bootstrapper.onAccept(other.Peer, &wire.Accept{Ballot: prepare.Ballot, Expect: 3, Value: value})
	self := r.self
	cfg.BootNonce, cfg.Seed = 2, 2
	if r, err = New(cfg, l); err != nil {
		t.Fatal(err)
	}
	want := genesis.Ballot{Promised: prepare.Ballot, Voted: prepare.Ballot, Value: value}
	if r.self != self || r.cfg.BootNonce != 1 || !r.historyID.IsZero() || !reflect.DeepEqual(r.bootstrapper.ballot, want) {
		t.Errorf("member %x with nonce %d and ballot %+v; was %x, 1, %+v", r.self, r.cfg.BootNonce, r.bootstrapper.ballot, self, want)
	}
}
