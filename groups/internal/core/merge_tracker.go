package core

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Limits of one Repropose message.
const (
	maxReproposeBytes = 256 << 10
	maxReproposeCalls = 512
)

// mergeTracker holds the leader's state for the merges that its history takes part in. A new leader starts with an
// empty tracker, which only delays those merges.
type mergeTracker struct {
	*env
	merger   genesis.Merger                    // merge of this history into another
	outgoing outgoingMerge                     // calls for that merge; zero until they are needed
	incoming map[wire.HistoryID]*incomingMerge // keyed by the absorbed history; allocated lazily
}

// incomingMerge tracks queued calls from another history until they are committed.
type incomingMerge struct {
	peer    id.PeerID
	attempt uint64
	at      uint64            // position to acknowledge
	need    map[uint64]uint64 // last sequence number per session; nil once all are committed
	request *wire.Absorb      // request to respond to once its entry is committed

	audited    *wire.Audited // response to the attempt's Audit, or nil
	auditAfter uint64        // raft index that must be applied before that response is known

	screen *replayScreen // nil until the first calls arrive, and for a state machine without one
	// The leader keeps its log from the raft index pinned on, for the screen and for the audit. The merge counts as abandoned if
	// no calls arrive until pinnedUntil.
	pinned      uint64
	pinnedUntil time.Duration
}

// pinTimeout exceeds the longest backoff between two attempts of a merge.
const pinTimeout = 30 * time.Second

// outgoingMerge holds the calls that this history sends to the absorbing history.
type outgoingMerge struct {
	attempt uint64
	ready   bool // calls has been computed for this attempt
	calls   []loggedCall
	acked   uint64 // highest position that was acknowledged

	unaudited []loggedCall // the calls whose effects the absorbing history has yet to report; see inAuditOrder
	dropped   wire.Drops   // the result of the audit, or of the function of MergeResolve
}

// loggedCall is a call that was read from the log.
type loggedCall struct {
	wire.ReproposedCall
	index Index // user index of its first command
}

// incomingFrom returns the state of the given attempt to merge history g into this history, creating it if needed.
func (m *mergeTracker) incomingFrom(g wire.HistoryID, peer id.PeerID, attempt uint64) *incomingMerge {
	if m.incoming == nil {
		m.incoming = make(map[wire.HistoryID]*incomingMerge)
	}
	x := m.incoming[g]
	if x == nil {
		x = new(incomingMerge)
		m.incoming[g] = x
	}
	if x.attempt != attempt { // the screen stays, because a later attempt continues the same calls
		*x = incomingMerge{attempt: attempt, screen: x.screen, pinned: x.pinned, pinnedUntil: x.pinnedUntil}
	}
	x.peer = peer
	return x
}

// pin returns the lowest raft index that a merge into this history needs, or zero.
func (m *mergeTracker) pin() (index uint64) {
	for _, x := range m.incoming {
		if m.now < x.pinnedUntil && (index == 0 || x.pinned < index) {
			index = x.pinned
		}
	}
	return index
}

// hasIncomingCalls reports whether calls from another history are waiting to be committed.
func (m *mergeTracker) hasIncomingCalls() bool {
	for _, x := range m.incoming {
		if x.need != nil {
			return true
		}
	}
	return false
}

// enqueue queues the calls in msg that continue their sessions, and skips duplicates and calls after a gap.
func (m *mergeTracker) enqueue(from id.PeerID, msg *wire.Repropose, q *calls.Queue) {
	g := m.incomingFrom(msg.From, from, msg.Attempt)
	g.at, g.need = msg.At+uint64(len(msg.Items)), make(map[uint64]uint64)
	var x calls.QueuedRun
	flush := func() bool {
		ok := len(x.Items) == 0 || q.Add(x)
		x = calls.QueuedRun{}
		return ok
	}
	for i := range msg.Items {
		c := &msg.Items[i]
		g.need[c.Session] = c.Number
		continuesRun := len(x.Items) > 0 && x.Session == c.Session && x.Last()+1 == c.Number
		if continuesRun {
			x.Items = append(x.Items, c.Item)
			continue
		}
		if !flush() {
			break
		}
		if c.Number == q.LastOf(c.Session)+1 {
			x = calls.QueuedRun{Session: c.Session, First: c.Number, Items: []wire.Item{c.Item}}
		}
	}
	flush()
}

// sendAcks acknowledges committed requests and calls to the other histories. ancestry, state and sessions reflect the
// delivered entries, and busy means that the log has an undelivered control entry.
func (m *mergeTracker) sendAcks(ancestry *wire.Ancestry, state *genesis.MergeState, sessions *member.Sessions, busy bool) {
	if len(m.incoming) == 0 {
		return
	}
	for _, from := range slices.SortedFunc(maps.Keys(m.incoming), func(a, b wire.HistoryID) int { return bytes.Compare(a[:], b[:]) }) {
		x := m.incoming[from]
		if ask := x.request; ask != nil && !busy {
			x.request = nil
			if v, _ := genesis.HandleAbsorb(state, m.historyID, ask); v != nil {
				v.Parents = ancestry.Parents
				m.send(x.peer, v)
			}
		}
		if x.need == nil {
			continue
		}
		committed := true
		for session, number := range x.need {
			committed = committed && sessions.Calls(session) >= number
		}
		if committed {
			x.need = nil
			m.send(x.peer, &wire.Reproposed{HistoryID: from, Of: m.historyID, Attempt: x.attempt, At: x.at})
		}
	}
}

// prepared reports whether the outgoing calls have been computed for an attempt.
func (m *mergeTracker) prepared(attempt uint64) bool {
	return m.outgoing.ready && m.outgoing.attempt == attempt
}

// prepare stores the outgoing calls for an attempt.
func (m *mergeTracker) prepare(attempt uint64, calls []loggedCall) {
	m.outgoing = outgoingMerge{attempt: attempt, ready: true, calls: calls}
}

// onThaw drops the outgoing calls of an abandoned attempt.
func (m *mergeTracker) onThaw() { m.outgoing = outgoingMerge{} }

// chunk returns the message with the calls from position act.At onward, or nil if there are none.
func (m *mergeTracker) chunk(act genesis.Action) *wire.Repropose {
	calls := m.outgoing.calls
	if act.At >= uint64(len(calls)) {
		return nil
	}
	msg := &wire.Repropose{HistoryID: act.Target, From: m.historyID, Attempt: act.Attempt, At: act.At}
	size := 0
	for _, c := range calls[act.At:] {
		full := len(msg.Items) >= maxReproposeCalls || size+len(c.Payload) > maxReproposeBytes
		if full && len(msg.Items) > 0 { // a call that exceeds the limit is sent alone, or the merge could never finish
			break
		}
		msg.Items = append(msg.Items, c.ReproposedCall)
		size += len(c.Payload)
	}
	return msg
}

// onReproposed records that the other history has committed calls of this history. It ignores a duplicate, which would
// cause a copy of every later message.
func (m *mergeTracker) onReproposed(state *genesis.MergeState, msg *wire.Reproposed) {
	if m.prepared(msg.Attempt) && msg.At > m.outgoing.acked {
		m.outgoing.acked = msg.At
		all := uint64(len(m.outgoing.calls))
		m.merger.HandleReproposed(m.now, state, msg.Of, msg.Attempt, min(msg.At, all), msg.At >= all)
	}
}
