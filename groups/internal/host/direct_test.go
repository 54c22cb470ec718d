package host

import (
	"encoding/binary"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// roundMessage returns a message of a direct round.
func roundMessage(typ raftpb.MessageType, round uint64) *wire.Raft {
	return &wire.Raft{Msg: &raftpb.Message{Type: &typ, Context: binary.LittleEndian.AppendUint64(nil, 1<<63|round)}}
}

// When a direct round times out, the engine receives its read exactly once. The deadline of an earlier round has no
// effect.
func TestDirectReadTimeoutFallsBackToEngine(t *testing.T) {
	t.Parallel()
	received := make(chan *core.Read, 2)
	e := &fakeEngine{}
	e.before = func(*core.Output) {
		for _, r := range e.reads {
			received <- r
		}
	}
	g := newTestGroup(t, e, &sumMachine{}, GroupConfig{})
	r := NewRead()
	due := g.svc.now() + time.Hour
	g.mu.Lock()
	g.direct.reads, g.direct.deadline = []*Read{r}, due
	g.mu.Unlock()
	g.direct.expireRound(due - 1) // the timer of an earlier round
	g.direct.expireRound(due)
	g.direct.expireRound(due)
	if got := <-received; got != &r.Read || !got.DirectTimedOut {
		t.Errorf("the engine received %+v", got)
	}
	<-r.done
	if !r.ok || len(received) > 0 {
		t.Errorf("the read was served: %v; duplicate reads in the engine: %d", r.ok, len(received))
	}
}

// The response to a direct round serves the read, even if it arrives with other messages. Responses on another bond or
// to another round do not.
func TestDirectResponseServesRead(t *testing.T) {
	t.Parallel()
	response, before := roundMessage(raftpb.MsgHeartbeatResp, 2), roundMessage(raftpb.MsgHeartbeatResp, 1)
	for name, msgs := range map[string][]wire.Message{
		"alone":       {response},
		"with others": {roundMessage(raftpb.MsgAppResp, 0), response},
	} {
		g := newTestGroup(t, &fakeEngine{}, &sumMachine{}, GroupConfig{})
		r, received := NewRead(), new(bond.Bond)
		g.mu.Lock()
		g.direct.reads, g.direct.request, g.direct.bond = []*Read{r}, roundMessage(raftpb.MsgHeartbeat, 2), received
		g.mu.Unlock()
		g.Receive(received, []wire.Message{before}, 1)
		g.Receive(new(bond.Bond), []wire.Message{response}, 1)
		if r.completed.Load() {
			t.Errorf("%s: the read was served without its response", name)
		}
		g.Receive(received, msgs, 1)
		if !r.completed.Load() || !r.ok {
			t.Errorf("%s: the response did not serve the read", name)
		}
	}
}

// A read that starts during a round is not served by that round. It proceeds when the callers of that round have
// resumed or the round times out.
func TestReadWaitsForNextDirectRound(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(g *Group){
		"all callers resume": func(g *Group) { g.direct.callerResumed(2) },
		"a caller cancels":   func(g *Group) { g.direct.expireRound(g.direct.deadline) },
	} {
		received := make(chan *core.Read, 1)
		e := &fakeEngine{}
		e.before = func(*core.Output) {
			for _, r := range e.reads {
				received <- r
			}
		}
		g := newTestGroup(t, e, &sumMachine{}, GroupConfig{})
		first, second, late, to := NewRead(), NewRead(), NewRead(), new(bond.Bond)
		g.mu.Lock()
		d := &g.direct
		d.reads, d.request, d.bond, d.rounds, d.deadline = []*Read{first, second}, roundMessage(raftpb.MsgHeartbeat, 2), to, 2, time.Hour
		g.mu.Unlock()
		g.read(late)
		g.Receive(to, []wire.Message{roundMessage(raftpb.MsgHeartbeatResp, 2)}, 1)
		if !first.completed.Load() || !second.completed.Load() || first.round != 2 || second.round != 2 {
			t.Fatalf("%s: the response did not serve the reads of its round", name)
		}
		g.direct.callerResumed(1) // a caller of the previous round
		g.direct.callerResumed(2)
		g.mu.Lock()
		if late.completed.Load() || len(d.next) != 1 {
			t.Errorf("%s: the later read does not wait for the next round", name)
		}
		g.mu.Unlock()
		end(g)
		if got := <-received; got != &late.Read || got.DirectTimedOut { // this engine allows no direct rounds
			t.Errorf("%s: the engine received %+v", name, got)
		}
	}
}
