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
func newParts(peers ...id.PeerID) *Replica {
	r := &Replica{env: *newEnv(peers...)}
	r.assemble()
	return r
}

func expect[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if a, b := fmt.Sprint(got), fmt.Sprint(want); a != b {
		t.Errorf("%s: %s, want %s", what, a, b)
	}
}

func again(session, number uint64, payload string) wire.Again {
	return wire.Again{Session: session, Number: number, Item: wire.Item{Count: 1, Payload: []byte(payload)}}
}

// Calls from another history are queued once, in session order, and acknowledged when all of them are committed.
func TestIncomingMerge(t *testing.T) {
	t.Parallel()
	peer := id.PeerID{2}
	e := newEnv(peer)
	m := &merges{env: e}
	sessions := member.NewSessions(0)
	sessions.Take(7, 1) // already committed
	q := &calls.Queue{Env: callsOf(e)}
	q.Reset(calls.End{Calls: sessions.Clone()})
	msg := &wire.Repropose{From: wire.HistoryID{9}, Attempt: 3, At: 10, Items: []wire.Again{
		again(7, 1, "a"), again(7, 2, "b"), again(7, 3, "c"), again(8, 1, "d"), again(8, 3, "gap"),
	}}
	m.take(peer, msg, q)
	m.take(peer, msg, q) // duplicate
	data, _, _ := q.Entry(0)
	var texts []string
	if err := calls.EachItem(data, func(uint64, int) {}, func(_ uint64, _ int, payload []byte) { texts = append(texts, string(payload)) }); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(texts, " "); got != "b c d" {
		t.Errorf("queued calls = %q", got)
	}
	answer := func() int {
		m.answer(new(wire.Ancestry), new(genesis.MergeState), sessions, false)
		return len(e.out.Send)
	}
	if answer() != 0 || !m.takesIn() {
		t.Error("acknowledged before anything was committed")
	}
	for _, c := range [][2]uint64{{7, 2}, {7, 3}, {8, 1}, {8, 2}, {8, 3}} {
		if answer() != 0 {
			t.Errorf("acknowledged before %v", c)
		}
		sessions.Take(c[0], c[1])
	}
	if answer() != 1 || m.takesIn() || e.out.Send[0].Message.(*wire.Reproposed).At != 15 {
		t.Errorf("sent messages: %+v", e.out.Send)
	}
	if answer() != 1 {
		t.Error("acknowledged twice")
	}
}

// Outgoing calls are sent in chunks of bounded size, starting at the acknowledged position.
func TestOutgoingMerge(t *testing.T) {
	t.Parallel()
	m := &merges{env: newEnv()}
	if m.prepared(0) {
		t.Error("prepared without calls")
	}
	var calls []logged
	for n := range 2*againMost + 1 {
		calls = append(calls, logged{Again: again(1, uint64(n+1), "x")})
	}
	calls[0].Payload = make([]byte, againBytes)
	m.prepare(4, calls)
	if !m.prepared(4) || m.prepared(5) {
		t.Error("prepared for another attempt")
	}
	var sizes []int
	for at := uint64(0); ; {
		x := m.piece(genesis.Action{Attempt: 4, At: at})
		if x == nil {
			break
		}
		if x.At != at || x.Items[0].Number != at+1 {
			t.Fatalf("chunk at %d starts with call %d", at, x.Items[0].Number)
		}
		sizes = append(sizes, len(x.Items))
		at += uint64(len(x.Items))
	}
	if len(sizes) != 3 || sizes[0] != 1 || sizes[1] != againMost {
		t.Errorf("chunks of %v calls", sizes)
	}
	if m.thawed(); m.prepared(4) {
		t.Error("prepared after the attempt was abandoned")
	}
}
