package discovery

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// blockingHost is a host whose dials to one peer block until they are released, and then fail.
type blockingHost struct {
	transport.Host
	to      atomic.Pointer[PeerID] // the affected peer, or nil
	blocked chan struct{}          // signals that a dial is blocked; capacity one
	fail    chan struct{}          // closed to release the dials
}

func (h *blockingHost) Connect(ctx context.Context, addr PeerAddr) error {
	if to := h.to.Load(); to == nil || addr.ID != *to {
		return h.Host.Connect(ctx, addr)
	}
	select {
	case h.blocked <- struct{}{}:
	default:
	}
	<-h.fail
	return fmt.Errorf("test: %w", transport.ErrUnreachable)
}

// A dial to an old incarnation that fails after a newer incarnation has appeared does not mark the peer as lost.
func TestStaleDialDoesNotMarkPeerLost(t *testing.T) {
	for name, direct := range map[string]bool{"new incarnation is connected": true, "new incarnation is known through a third node": false} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				s := &blockingHost{blocked: make(chan struct{}, 1), fail: make(chan struct{})}
				third := w.node()
				a := w.start(nodeOptions{bootstrap: []*testNode{third}, wrap: func(h transport.Host) transport.Host { s.Host = h; return s }})
				b := w.start(nodeOptions{bootstrap: []*testNode{a, third}})
				waitConverged(t, 10*time.Second, a, b, third)
				time.Sleep(20 * time.Second)
				s.to.Store(&b.self)
				b.kill()
				<-s.blocked
				events := a.recordEvents(t)
				to := third
				if direct {
					to = a
				} else {
					w.fabric.Block(a.self, b.self)
					w.fabric.Block(b.self, a.self)
				}
				again := w.start(nodeOptions{key: b.key, bootstrap: []*testNode{to}, tags: []string{"again"}})
				events.waitFor(t, 10*time.Second, Updated, again)
				close(s.fail)
				time.Sleep(10 * time.Second)
				if n := events.count(func(e Event) bool { return e.Kind == Departed || e.Kind == Discovered }); n != 0 {
					t.Errorf("events: %v", events)
				}
				if !a.sees(again) || a.log.has("peer lost") {
					t.Error("a live peer was marked as lost")
				}
			})
		})
	}
}

// A peer that cannot be dialed is not marked as lost if it reconnects after a connection reset.
func TestUndialablePeerSurvivesReset(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		s := &blockingHost{blocked: make(chan struct{}, 1), fail: make(chan struct{})}
		close(s.fail)
		a := w.start(nodeOptions{wrap: func(h transport.Host) transport.Host { s.Host = h; return s }})
		b := w.node(a)
		waitConverged(t, 10*time.Second, a, b)
		s.to.Store(&b.self)
		events := a.recordEvents(t)
		for range 20 {
			w.fabric.Reset(a.self, b.self)
			time.Sleep(5 * time.Second)
		}
		if n := events.count(func(Event) bool { return true }); n != 0 {
			t.Errorf("events: %v", events)
		}
		b.kill()
		if e := events.waitFor(t, time.Second, Departed, b); e.Reason != Lost {
			t.Errorf("%v", e)
		}
	})
}
