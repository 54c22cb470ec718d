package host

import (
	"bytes"
	"runtime"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// leaderHeartbeatState returns the HeartbeatState of a real engine that is the leader.
func leaderHeartbeatState(t *testing.T) core.HeartbeatState {
	t.Helper()
	log, err := logstore.Memory().Open(id.ID{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	e, err := core.New(core.Config{
		Self: id.PeerID{1}, Tick: Tick, Heartbeat: Tick, ElectionTimeout: 2 * Tick, BootstrapDelay: Tick,
		MaxVoters: 1, MaxInflight: 1, MaxEntryBytes: 1, MaxPendingCalls: 1,
	}, log)
	if err != nil {
		t.Fatal(err)
	}
	var out core.Output
	for now := Tick; out.Heartbeats == (core.HeartbeatState{}); now += Tick {
		if now > time.Minute {
			t.Fatal("the engine did not become the leader")
		}
		e.Tick(now)
		e.Flush(now, &out)
	}
	return out.Heartbeats
}

// stepWaitsForMutex reports whether a loop is blocked on a mutex while it handles a batch.
func stepWaitsForMutex() bool {
	buf := make([]byte, 1<<20)
	for stack := range bytes.SplitSeq(buf[:runtime.Stack(buf, true)], []byte("\n\n")) {
		if bytes.Contains(stack, []byte("[sync.Mutex.Lock")) && bytes.Contains(stack, []byte("(*loop).step(")) {
			return true
		}
	}
	return false
}

// The loop installs the HeartbeatState before it sends the messages of the same flush. Otherwise the member could
// confirm a read for the old leader after voting for a new leader. The test holds the mutex that guards the
// HeartbeatState, so nothing may be sent. It does not run in parallel, because it inspects all goroutines.
func TestHeartbeatStateIsInstalledBeforeSending(t *testing.T) {
	var g *Group
	heartbeats, locked := leaderHeartbeatState(t), make(chan struct{})
	e := &fakeEngine{}
	e.before = func(out *core.Output) {
		if len(e.reads) == 0 {
			return
		}
		out.Heartbeats, out.Send = heartbeats, []core.Envelope{{To: id.PeerID{2}, Message: &wire.Raft{}}}
		g.mu.Lock()
		close(locked)
	}
	g = newTestGroup(t, e, &sumMachine{}, GroupConfig{})
	r := NewRead()
	g.read(r)
	<-locked
	for end := time.Now().Add(time.Minute); !stepWaitsForMutex(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Error("the loop did not install the HeartbeatState")
			break
		}
	}
	early := g.metrics.dropped.Get() // there is no bond, so each message that is sent counts as dropped
	g.mu.Unlock()
	<-r.done
	if sent := g.metrics.dropped.Get(); early != 0 || sent != 1 {
		t.Errorf("%d of %d messages were sent before the HeartbeatState was installed", early, sent)
	}
}
