package core

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// replayScreen passes the calls of a losing history through the state machine's [Screen], on the leader of the winning history.
// That leader knows every call that precedes them in the log, and it decides before it proposes them, so replicas of all releases
// apply the result identically.
//
// A call passes through these types, from the engine to the state machine:
//
//	replayScreen         selects the calls of the winner to observe, and those of the loser to filter
//	Screen               is the engine's interface, for encoded calls
//	groups.callScreen    implements it by decoding the commands of a call
//	grouphistory.Screen  is the state machine's interface, for single commands
//	replica.Screen       implements it with the rules of the collections
type replayScreen struct {
	Screen
	protects bool   // see merger.protectsWrites
	attempt  uint64 // the last attempt of the merge that has used it
	observed uint64 // raft index up to which it has observed the log
	// replayed holds the loser's calls that this leader has queued, by session, so that catchUp does not observe them as writes of
	// the winner. The calls that an earlier leader has replayed are missing here. That is safe: the screen then only drops more.
	replayed map[uint64]wire.CallRange
}

// protectsWrites reports whether the commands of a peer's history must not change what this history has written.
func (mg *merger) protectsWrites(p *peer) bool {
	// A node that ran alone has not seen the data of a service.
	meetsStranger := wire.CommonPrefix(&mg.ancestry, helloAncestry(p.hello)) == 0 && mg.r.conflicts.protected() && !mg.holdsNoData()
	return meetsStranger || !mg.r.conflicts.verdict(p).Overwritable
}

// newReplayScreen returns the screen for the history of a peer.
func (mg *merger) newReplayScreen(p *peer) *replayScreen {
	h := p.hello
	theirs, protects := helloAncestry(h), mg.protectsWrites(p)
	common, own := wire.CommonPrefix(&mg.ancestry, theirs), genesis.BranchOf(&mg.ancestry, theirs)
	screen := mg.auditor.NewScreen(protects)
	// Each history may have started from a saved state of its own, and a fork may have inherited entries that its parent has replaced.
	seeded := common == 0 && !(wire.SeedOf(mg.ancestry.Parents).IsZero() && wire.SeedOf(h.Parents).IsZero())
	if seeded || own.Base.Last > common {
		screen.Unalign()
	}
	// A fork has not written the entries that it has inherited, even those that it did not know to be committed. Every log counts
	// as compacted up to firstIndex, which holds no command.
	return &replayScreen{Screen: screen, protects: protects, observed: max(common, own.Base.Last, firstIndex),
		replayed: make(map[uint64]wire.CallRange)}
}

// catchUp observes the winner's calls that the leader has appended or queued since the last call.
func (s *replayScreen) catchUp(l *leaderState) error {
	if !s.Observes() {
		return nil
	}
	observe := func(session, number uint64, count int, payload []byte) {
		if r := s.replayed[session]; s.Observes() && (number < r.First || number > r.Last) {
			s.Observe(&Item{Count: count, Payload: payload, Types: l.tail.policy.Types})
		}
	}
	if compacted := l.compactedIndex(); compacted > s.observed {
		s.Observe(nil)
		s.observed = compacted
	}
	last, err := l.log.LastIndex()
	if err != nil {
		return err
	}
	err = l.eachEntry(s.observed+1, last, func(e *raftpb.Entry) error {
		if isControl(e.Data) {
			return nil
		}
		var session uint64
		return calls.EachItem(e.Data, func(id uint64, _ int) { session = id },
			func(number uint64, count int, payload []byte) { observe(session, number, count, payload) })
	})
	if err != nil {
		return err
	}
	s.observed = last
	for _, run := range l.Runs() {
		for i, it := range run.Items {
			observe(run.Session, run.First+uint64(i), int(it.Count), it.Payload)
		}
	}
	return nil
}

// filter returns a copy of a message in which the calls that the leader lacks have passed the screen.
func (s *replayScreen) filter(m *wire.Repropose, l *leaderState) *wire.Repropose {
	out := *m
	out.Items = slices.Clone(m.Items)
	for i := range out.Items {
		c := &out.Items[i]
		if c.Number <= l.LastOf(c.Session) {
			continue // the history has the call, from an earlier message or from its own caller
		}
		c.Payload = s.Filter(&Item{Count: int(c.Count), Payload: c.Payload, Types: l.tail.policy.Types})
		r, ok := s.replayed[c.Session]
		if !ok {
			r.First = c.Number
		}
		r.Last = c.Number
		s.replayed[c.Session] = r
	}
	return &out
}

// screen returns the calls to queue for a message from a peer. It returns false if the sender must retry.
func (mg *merger) screen(from id.PeerID, m *wire.Repropose) (*wire.Repropose, bool) {
	if mg.effects() == nil {
		return m, true
	}
	l, p := &mg.r.leader, mg.peers[from]
	// The screen needs the sender's ancestry, the type of the commands, and a log that has all entries that raft has accepted.
	if !p.announcesHistory(m.From) || !l.typed || !mg.r.syncRaft() || !l.knowsTail() {
		return nil, false
	}
	x := mg.tracker.incomingFrom(m.From, from, m.Attempt)
	switch old := x.screen; {
	case old == nil:
		x.screen = mg.newReplayScreen(p)
	case old.attempt != m.Attempt && !old.protects && mg.protectsWrites(p):
		// The service had no writes when the earlier attempt started, so the old screen would let the loser erase its data.
		x.screen = mg.newReplayScreen(p)
		x.screen.replayed = old.replayed // The earlier attempt's calls are still the loser's.
		x.screen.Unalign()               // The new screen has not seen their edits of a list.
	}
	x.screen.attempt = m.Attempt
	x.pinned, x.pinnedUntil = cmp.Or(x.pinned, mg.commitIndex), mg.now+pinTimeout
	if err := x.screen.catchUp(l); err != nil {
		return nil, false
	}
	return x.screen.filter(m, l), true
}

// onAbsorbed releases the leader's state for a merge that is finalized.
func (mg *merger) onAbsorbed(from wire.HistoryID) {
	x := mg.tracker.incoming[from]
	if x == nil || x.screen == nil {
		return
	}
	x.screen = nil
	x.pinned, x.pinnedUntil = 0, 0
}
