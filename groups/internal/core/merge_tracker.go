package core

import (
	"bytes"
	"maps"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Bounds of one message of calls that are proposed again.
const (
	againBytes = 256 << 10
	againMost  = 512
)

// merges is what a leader knows of the merges that its history takes part in. A new leader begins without, and loses
// nothing but time.
type merges struct {
	*env
	merger   genesis.Merger                    // of this history into another one
	outgoing outgoingMerge                     // its calls, the zero value before they are needed
	incoming map[wire.HistoryID]*incomingMerge // by the history that is taken in; nil before the first
}

// incomingMerge is calls of another history that are in the queue here, until they are committed.
type incomingMerge struct {
	peer    id.PeerID
	attempt uint64
	at      uint64            // to acknowledge
	need    map[uint64]uint64 // by session: the number of the last call; nil once they are committed
	ask     *wire.Absorb      // to answer once what it needs is committed
}

// outgoingMerge is the calls of this history that another one is to take in.
type outgoingMerge struct {
	attempt uint64
	ready   bool // calls are those of the attempt
	calls   []logged
}

// logged is a call in the log.
type logged struct {
	wire.Again
	index Index // of its first command
}

// from returns the merge of another history into this one, which its leader asks for in a numbered attempt.
func (m *merges) from(g wire.HistoryID, peer id.PeerID, attempt uint64) *incomingMerge {
	if m.incoming == nil {
		m.incoming = make(map[wire.HistoryID]*incomingMerge)
	}
	x := m.incoming[g]
	if x == nil || x.attempt != attempt {
		x = &incomingMerge{attempt: attempt}
		m.incoming[g] = x
	}
	x.peer = peer
	return x
}

// takesIn reports whether calls of another history wait to be committed.
func (m *merges) takesIn() bool {
	for _, x := range m.incoming {
		if x.need != nil {
			return true
		}
	}
	return false
}

// take puts calls of another history in the queue, those that follow on what it and the log hold.
func (m *merges) take(from id.PeerID, msg *wire.Repropose, q *calls.Queue) {
	g := m.from(msg.From, from, msg.Attempt)
	g.at, g.need = msg.At+uint64(len(msg.Items)), make(map[uint64]uint64)
	var x calls.Waiting
	flush := func() bool {
		ok := len(x.Items) == 0 || q.Add(x)
		x = calls.Waiting{}
		return ok
	}
	for i := range msg.Items {
		c := &msg.Items[i]
		g.need[c.Session] = c.Number
		if x.Session == c.Session && x.Last()+1 == c.Number && len(x.Items) > 0 {
			x.Items = append(x.Items, c.Item)
			continue
		}
		if !flush() {
			break
		}
		if c.Number == q.LastOf(c.Session)+1 {
			x = calls.Waiting{Run: calls.Run{Session: c.Session, First: c.Number, Items: []wire.Item{c.Item}}}
		}
	}
	flush()
}

// answer acknowledges to the other histories what is committed by now. ancestry, state and sessions are those of the
// log as of what was handed out; busy says that it has a control entry beyond that.
func (m *merges) answer(ancestry *wire.Ancestry, state *genesis.MergeState, sessions *member.Sessions, busy bool) {
	if len(m.incoming) == 0 {
		return
	}
	for _, from := range slices.SortedFunc(maps.Keys(m.incoming), func(a, b wire.HistoryID) int { return bytes.Compare(a[:], b[:]) }) {
		x := m.incoming[from]
		if ask := x.ask; ask != nil && !busy {
			x.ask = nil
			if v, _ := genesis.Answer(state, m.historyID, ask); v != nil {
				v.Parents = ancestry.Parents
				m.send(x.peer, v)
			}
		}
		if x.need == nil {
			continue
		}
		there := true
		for session, number := range x.need {
			there = there && sessions.Calls(session) >= number
		}
		if there {
			x.need = nil
			m.send(x.peer, &wire.Reproposed{HistoryID: from, Of: m.historyID, Attempt: x.attempt, At: x.at})
		}
	}
}

// prepared reports whether the calls of an attempt are here.
func (m *merges) prepared(attempt uint64) bool {
	return m.outgoing.ready && m.outgoing.attempt == attempt
}

// prepare takes the calls that another history is to take in.
func (m *merges) prepare(attempt uint64, calls []logged) {
	m.outgoing = outgoingMerge{attempt: attempt, ready: true, calls: calls}
}

// thawed forgets them, since the attempt was given up.
func (m *merges) thawed() { m.outgoing = outgoingMerge{} }

// piece returns the message with the calls from a position on, nil if there are none.
func (m *merges) piece(act genesis.Action) *wire.Repropose {
	calls := m.outgoing.calls
	if act.At >= uint64(len(calls)) {
		return nil
	}
	msg := &wire.Repropose{HistoryID: act.Target, From: m.historyID, Attempt: act.Attempt, At: act.At}
	size := 0
	for _, c := range calls[act.At:] {
		if len(msg.Items) > 0 && (len(msg.Items) >= againMost || size+len(c.Payload) > againBytes) {
			break
		}
		msg.Items = append(msg.Items, c.Again)
		size += len(c.Payload)
	}
	return msg
}

// reproposed notes that the other history has committed calls of this one.
func (m *merges) reproposed(state *genesis.MergeState, msg *wire.Reproposed) {
	if m.prepared(msg.Attempt) {
		all := uint64(len(m.outgoing.calls))
		m.merger.Sent(m.now, state, msg.Of, msg.Attempt, min(msg.At, all), msg.At >= all)
	}
}
