package discovery

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/status"
)

// discovery: depart/graceful_departure
//
// defects: 67
func TestGracefulDeparture(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		a, b, c := w.node(), w.node(), w.node()
		events := map[*testNode]*eventRecorder{a: a.recordEvents(t), b: b.recordEvents(t), c: c.recordEvents(t)}
		for _, x := range []*testNode{a, b, c} {
			for _, y := range []*testNode{a, b, c} {
				if x != y {
					if err := x.SyncWith(context.Background(), y.host.Addr()); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		time.Sleep(time.Second)
		for _, l := range events {
			if n := l.count(func(e Event) bool { return e.Kind == Discovered }); n != 2 {
				t.Errorf("%d peers were discovered, want exactly 2: %v", n, l)
			}
		}
		b.stop()
		for _, n := range []*testNode{a, c} {
			if e := events[n].waitFor(t, time.Second, Departed, b); e.Reason != Left || !e.Entry.Equal(b.Me()) {
				t.Errorf("departed with %+v", e)
			}
			if n.sees(b) {
				t.Error("the departed peer is still in the catalog")
			}
		}
		time.Sleep(10 * time.Minute)
		for _, n := range []*testNode{a, c} {
			if k := events[n].count(func(e Event) bool { return e.Kind == Departed }); k != 1 {
				t.Errorf("got %d Departed events, want 1", k)
			}
		}
	})
}

// A command can finish while its peer is still serving its sync, and that peer then rejects a second stream.
func TestDepartureDuringSync(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		witness := w.node()
		leaver := w.start(nodeOptions{bootstrap: []*testNode{witness}, transient: true})
		time.Sleep(time.Second)
		events := witness.recordEvents(t)
		forget, ok := witness.syncs.acquireInbound(t.Context(), leaver.self)
		if !ok {
			t.Fatal("the witness is already serving a sync")
		}
		time.AfterFunc(50*time.Millisecond, forget)
		leaver.stop()
		<-witness.syncs.serving
		if e := events.waitFor(t, time.Minute, Departed, leaver); e.Reason != Left {
			t.Errorf("%v", e)
		}
	})
}

func TestSyncWithDepartingPeerIsNoProblem(t *testing.T) {
	t.Parallel()
	for code, want := range map[link.Code]bool{link.CodeCancelled: false, link.CodeShutdown: false, link.CodeTimeout: true} {
		s := Status{LastSync: SyncStatus{Err: &link.CloseError{Code: code, Remote: true}}}
		if got := slices.Contains(s.NoteCodes(), status.CodeSyncFailed); got != want {
			t.Errorf("%v: the status has the note: %t, want %t", code, got, want)
		}
	}
}

// The neighbor aborts the link without reading the departure, as it does with one of two simultaneous dials.
func TestDepartureOnAbortedLink(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		w.fabric.SetLinks(simnet.Link{Delay: 5 * time.Millisecond})
		nodes := w.nodes(2, nodeOptions{})
		leaver, witness := nodes[0], nodes[1]
		time.Sleep(time.Second)
		events := witness.recordEvents(t)
		witness.neighbors.mu.Lock()
		n := witness.neighbors.links[leaver.self]
		witness.neighbors.mu.Unlock()
		n.stream.Abort(link.CodeSuccess)
		leaver.stop()
		if e := events.waitFor(t, time.Minute, Departed, leaver); e.Reason != Left {
			t.Errorf("%v", e)
		}
	})
}

// A departed peer is not resurrected by a node that missed the departure.
//
// defects: 55
func TestDepartedPeerIsNotResurrected(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		leaver, witness, third := nodes[0], nodes[1], nodes[2]
		time.Sleep(time.Second)
		w.fabric.Isolate(third.self)
		leaver.stop()
		if witness.sees(leaver) {
			t.Fatal("the witness did not receive the departure")
		}
		time.Sleep(2 * time.Second) // shorter than the failure detection time
		if !third.sees(leaver) {
			t.Fatal("precondition failed: the third node has already removed the peer")
		}
		events := witness.recordEvents(t)
		w.fabric.Rejoin(third.self)
		// Regardless of who initiates the sync, the witness keeps its tombstone and the third node learns of the
		// departure.
		for range 3 {
			if err := third.SyncWith(context.Background(), witness.host.Addr()); err != nil {
				t.Fatal(err)
			}
			if err := witness.SyncWith(context.Background(), third.host.Addr()); err != nil {
				t.Fatal(err)
			}
		}
		if witness.sees(leaver) || third.sees(leaver) {
			t.Errorf("the peer was resurrected: on the witness %v, on the third node %v", witness.sees(leaver), third.sees(leaver))
		}
		if got := witness.feed(leaver.signedEntry()); got != catalog.Gone {
			t.Errorf("feed(departed entry) = %v, want gone", got)
		}
		time.Sleep(4 * time.Minute)
		if n := events.count(func(e Event) bool { return e.Peer == leaver.self }); n != 0 {
			t.Errorf("unexpected events about the departed peer: %v", events)
		}
		if n := witness.Status().Tombstones; n != 1 {
			t.Errorf("%d tombstones, want 1", n)
		}
		time.Sleep(4 * time.Minute) // after PurgeAfter no update can resurrect the peer, so the tombstones expire
		if n := witness.Status().Tombstones + third.Status().Tombstones; n != 0 {
			t.Errorf("%d tombstones are left after eight minutes", n)
		}
	})
}

// A node that resumes from suspension does not resurrect peers that left in the meantime and whose tombstones have
// expired.
func TestSuspendedNodeDoesNotResurrectPeers(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		startedAt := time.Now()
		var suspended atomic.Int64
		nodes := w.nodes(3, nodeOptions{elapsed: func() time.Duration { return time.Since(startedAt) + time.Duration(suspended.Load()) }})
		leaver, witness, sleeper := nodes[0], nodes[1], nodes[2]
		w.fabric.Isolate(sleeper.self)
		leaver.stop()
		time.Sleep(10 * time.Second)             // the connections close, and messages in flight are lost
		suspended.Store(int64(10 * time.Minute)) // virtual time excludes the suspension
		witness.expire()
		if witness.sees(leaver) || witness.Status().Tombstones != 0 {
			t.Fatalf("the witness has not forgotten the peer that left: %v", witness.Status())
		}
		w.fabric.Rejoin(sleeper.self)
		if err := sleeper.SyncWith(context.Background(), witness.host.Addr()); err != nil {
			t.Fatal(err)
		}
		if witness.sees(leaver) {
			t.Error("the peer that left is back")
		}
		eventually(t, time.Minute, "the resumed node purges the peer too", func() bool { return !sleeper.sees(leaver) })
	})
}

// A departed peer can return with a new incarnation.
func TestReturnAfterDeparture(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		nodes[1].stop()
		time.Sleep(5 * time.Millisecond)
		again := w.start(nodeOptions{key: nodes[1].key, bootstrap: nodes[:1]})
		waitConverged(t, time.Second, nodes[0], nodes[2], again)
		p, _ := nodes[2].Catalog().Get(again.self)
		if p.Version().Start <= nodes[1].Me().Version().Start {
			t.Errorf("new version %v is not a later incarnation than %v", p.Version(), nodes[1].Me().Version())
		}
	})
}

func TestClose(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(2, nodeOptions{})
		a := nodes[0]
		ctx := context.Background()
		done := make(chan error)
		for range 3 {
			go func() { done <- a.Close(ctx) }()
		}
		for range 3 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if err := a.Close(ctx); err != nil {
			t.Error(err)
		}
		for what, err := range map[string]error{
			"AddTags": a.AddTags("x"), "RemoveTicket": a.RemoveTicket(id.ID{}), "SyncWith": a.SyncWith(ctx, nodes[1].host.Addr()),
			"ApplyEntry": a.ApplyEntry(nodes[1].MarshalEntry()),
		} {
			if !errors.Is(err, ErrClosed) {
				t.Errorf("%s after Close: %v", what, err)
			}
		}
		a.ObserveRTT(nodes[1].self, time.Second)
		if a.Catalog().Len() != 1 || a.Me().ID() != a.self || a.Status().Self.ID != a.self {
			t.Error("the catalog or the status is unreadable after Close")
		}
		for e := range a.Events(ctx) {
			t.Errorf("event %v after Close", e)
		}
	})
}

// Close waits for unresponsive neighbors only until the departure window elapses or its context is done.
func TestCloseWithUnresponsiveNeighbors(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(4, nodeOptions{})
		time.Sleep(time.Second)
		w.fabric.Isolate(nodes[0].self)
		startedAt := time.Now()
		nodes[0].Close(context.Background())
		if took := time.Since(startedAt); took > time.Second {
			t.Errorf("Close took %v", took)
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		startedAt = time.Now()
		nodes[1].Close(ctx)
		if took := time.Since(startedAt); took > 10*time.Millisecond {
			t.Errorf("Close with a canceled context took %v", took)
		}
	})
}

func TestKill(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(2, nodeOptions{})
		events := nodes[1].recordEvents(t)
		nodes[0].kill()
		if e := events.waitFor(t, time.Second, Departed, nodes[0]); e.Reason != Lost {
			t.Errorf("departed with %+v", e)
		}
		if err := nodes[0].AddTags("x"); !errors.Is(err, ErrClosed) {
			t.Errorf("after Kill: %v", err)
		}
	})
}

// A sync with a closing node fails with the shutdown code, which is not counted or logged as a rejection.
func TestSyncWithClosingNode(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(2, nodeOptions{})
		time.Sleep(time.Second)
		closed := make(chan struct{})
		go func() {
			nodes[1].Close(context.Background())
			close(closed)
		}()
		time.Sleep(10 * time.Millisecond)
		select {
		case <-closed:
			t.Fatal("precondition failed: the node has already closed")
		default:
		}
		err := nodes[0].SyncWith(context.Background(), nodes[1].host.Addr())
		if !errors.Is(err, &link.CloseError{Code: link.CodeShutdown}) {
			t.Errorf("SyncWith = %v, want the shutdown code", err)
		}
		<-closed
		time.Sleep(time.Minute)
		if s := nodes[0].Status(); nodes[0].log.has("rejected by a peer") || len(s.RefusedBy) > 0 {
			t.Errorf("the shutdown was counted as a rejection: %v", s.RefusedBy)
		}
	})
}
