package core

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A member adopts the commit index from a hello if it has that entry, has no leader, and is not paused. The sender does
// not become its leader.
func TestLearnCommitted(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		follows bool   // the member has a leader
		paused  bool   // it is paused by another member's recovery round
		rounds  bool   // its own recovery round is in progress
		beyond  uint64 // how far past the end of the log the reported entry is
		term    uint64 // added to the term of the reported entry
		learns  bool
	}{
		"has the entry":           {learns: true},
		"has a round":             {rounds: true, learns: true},
		"paused":                  {paused: true},
		"follows a leader":        {follows: true},
		"lacks the entry":         {beyond: 1},
		"reported term is higher": {term: 1},
		"reported term is lower":  {term: ^uint64(0)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster()
			c.formGroup("a", "b", "c")
			one, other := c.followers()[0], c.followers()[1]
			for i, n := range c.nodes {
				for _, o := range c.nodes[i+1:] {
					if !x.follows {
						c.unbond(n, o, true)
					}
				}
			}
			r := one.eng
			if !x.follows {
				if !c.runUntil(10*time.Second, func() bool { return r.lead == 0 }) {
					t.Fatal("there is a leader without a quorum")
				}
				c.bond(one, other)
			}
			// The previous leader appends one more entry and then goes silent.
			last, err := r.log.LastIndex()
			if err != nil {
				t.Fatal(err)
			}
			term, lead := r.term, other.eng.self
			if !x.follows {
				e := &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: &term, Index: new(last + 1)}
				before, err := r.log.Term(last)
				if err != nil {
					t.Fatal(err)
				}
				r.Receive(c.now, other.peer, &wire.Raft{HistoryID: r.historyID, Msg: &raftpb.Message{
					Type: raftpb.MsgApp.Enum(), From: &lead, To: &r.self, Term: &term, Index: &last, LogTerm: &before,
					Entries: []*raftpb.Entry{e}, Commit: new(r.commitIndex),
				}})
				one.flush()
				r.rn.ForgetLeader()
				one.flush()
				last++
			}
			if have, err := r.log.LastIndex(); err != nil || have != last || !x.follows && (r.commitIndex >= last || r.lead != 0) {
				t.Fatalf("test setup: last index %d, commit index %d, leader %d", have, r.commitIndex, r.lead)
			}
			switch {
			case x.paused:
				r.rounds.pause(7)
			case x.rounds:
				r.rounds.start(wire.Proven, []id.PeerID{other.peer}, nil)
			case x.follows:
				r.commitIndex-- // pretend that it lags
			}
			before := r.commitIndex
			r.Receive(c.now, other.peer, &wire.Hello{
				Seq: 1 << 20, HistoryID: r.historyID, Nonce: other.eng.cfg.BootNonce, Member: lead, Committed: last + x.beyond, CommittedTerm: term + x.term,
			})
			one.flush()
			if learned := r.commitIndex >= last && r.delivered >= last && r.commitIndex > before; learned != x.learns {
				t.Errorf("commit index = %d, was %d; last index = %d", r.commitIndex, before, last)
			}
			if !x.follows && r.lead != 0 {
				t.Error("the sender of the hello became the leader")
			}
			if x.rounds && r.rounds.own != nil {
				t.Error("the recovery round is still in progress")
			}
		})
	}
}

// A peer can reconnect between two flushes, for example after a rollback.
func TestNewBondGetsNoEarlierMessages(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	r, restarted, other := c.node("a").eng, c.node("b").peer, c.node("c").peer
	r.send(restarted, new(wire.Stored))
	r.send(other, new(wire.Stored))
	r.PeerDown(c.now, restarted, true)
	r.PeerUp(c.now, restarted, r.cfg.Type)
	queued := make(map[id.PeerID]int)
	for _, e := range r.out.Send {
		if _, ok := e.Message.(*wire.Stored); ok {
			queued[e.To]++
		}
	}
	expect(t, "announcements on the new bond", queued[restarted], 0)
	expect(t, "announcements on the other bond", queued[other], 1)
}
