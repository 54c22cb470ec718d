package core

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// newEnv returns an env with bonds to the given peers, for testing a component in isolation.
func newEnv(peers ...id.PeerID) *env {
	e := &env{cfg: testConfig(id.PeerID{1}, 1), peers: make(map[id.PeerID]*peer), self: 11}
	for _, p := range peers {
		e.peers[p] = &peer{up: true}
	}
	return e
}

// newBareReplica returns a Replica with such an env, wired components and no log.
func newBareReplica(peers ...id.PeerID) *Replica {
	r := &Replica{env: *newEnv(peers...)}
	r.initComponents()
	return r
}

func expect[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if a, b := fmt.Sprint(got), fmt.Sprint(want); a != b {
		t.Errorf("%s: %s, want %s", what, a, b)
	}
}

func reproposedCall(session, number uint64, payload string) wire.ReproposedCall {
	return wire.ReproposedCall{Session: session, Number: number, Count: 1, Payload: []byte(payload)}
}

// Calls from another history are queued once, in session order, and acknowledged when all of them are committed.
func TestIncomingMerge(t *testing.T) {
	t.Parallel()
	peer := id.PeerID{2}
	e := newEnv(peer)
	m := &mergeTracker{env: e}
	sessions := member.NewSessions(0)
	sessions.Accept(7, 1) // already committed
	q := &calls.Queue{Env: newCallsEnv(e)}
	q.Reset(calls.Tail{Calls: sessions.Clone()})
	msg := &wire.Repropose{From: wire.HistoryID{9}, Attempt: 3, At: 10, Items: []wire.ReproposedCall{
		reproposedCall(7, 1, "a"), reproposedCall(7, 2, "b"), reproposedCall(7, 3, "c"), reproposedCall(8, 1, "d"), reproposedCall(8, 3, "gap"),
	}}
	m.enqueue(peer, msg, q)
	m.enqueue(peer, msg, q) // duplicate
	data, _, _ := q.NextEntry(0)
	var texts []string
	if err := calls.EachItem(data, func(uint64, int) {}, func(_ uint64, _ int, payload []byte) { texts = append(texts, string(payload)) }); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(texts, " "); got != "b c d" {
		t.Errorf("queued calls = %q", got)
	}
	sendAcks := func() int {
		m.sendAcks(new(wire.Ancestry), new(genesis.MergeState), sessions, false)
		return len(e.out.Send)
	}
	if sendAcks() != 0 || !m.hasIncomingCalls() {
		t.Error("acknowledged before anything was committed")
	}
	for _, c := range [][2]uint64{{7, 2}, {7, 3}, {8, 1}, {8, 2}, {8, 3}} {
		if sendAcks() != 0 {
			t.Errorf("acknowledged before %v", c)
		}
		sessions.Accept(c[0], c[1])
	}
	if sendAcks() != 1 || m.hasIncomingCalls() || e.out.Send[0].Message.(*wire.Reproposed).At != 15 {
		t.Errorf("sent messages: %+v", e.out.Send)
	}
	if sendAcks() != 1 {
		t.Error("acknowledged twice")
	}
}

// Outgoing calls are sent in chunks of bounded size, starting at the acknowledged position.
func TestOutgoingMerge(t *testing.T) {
	t.Parallel()
	m := &mergeTracker{env: newEnv()}
	if m.prepared(0) {
		t.Error("prepared without calls")
	}
	var calls []loggedCall
	for n := range 2*maxReproposeCalls + 1 {
		calls = append(calls, loggedCall{ReproposedCall: reproposedCall(1, uint64(n+1), "x")})
	}
	calls[0].Payload = make([]byte, maxReproposeBytes)
	m.prepare(4, calls)
	if !m.prepared(4) || m.prepared(5) {
		t.Error("prepared for another attempt")
	}
	var sizes []int
	for at := uint64(0); ; {
		x := m.chunk(genesis.Action{Attempt: 4, At: at})
		if x == nil {
			break
		}
		if x.At != at || x.Items[0].Number != at+1 {
			t.Fatalf("chunk at %d starts with call %d", at, x.Items[0].Number)
		}
		sizes = append(sizes, len(x.Items))
		at += uint64(len(x.Items))
	}
	if len(sizes) != 3 || sizes[0] != 1 || sizes[1] != maxReproposeCalls {
		t.Errorf("chunks of %v calls", sizes)
	}
	m.onThaw()
	if m.prepared(4) {
		t.Error("prepared after the attempt was abandoned")
	}
}

// A history without a grant has the attempt zero, which must not count as granted.
func TestReproposeNeedsGrant(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b")
	leader := c.leader()
	leader.eng.Receive(c.now, c.followers()[0].eng.cfg.Self, &wire.Repropose{
		HistoryID: leader.eng.historyID, From: wire.HistoryID{9}, Items: []wire.ReproposedCall{reproposedCall(7, 1, "a")},
	})
	leader.flush()
	c.settle()
	if leader.index != 0 {
		t.Errorf("%d commands were applied", leader.index)
	}
}
