package peerlink_test

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

// Two nodes that need each other share one link, which the node with the smaller id dials.
func TestSharedLink(t *testing.T) {
	withFixture(t, simnet.Options{}, func(t *testing.T, w *fixture) {
		h0, h1 := w.host(), w.host()
		s0, s1 := w.serve(h0, true), w.serve(h1, true)
		s1.need(h0)
		s0.need(h1)
		time.Sleep(5 * time.Minute) // only pings keep the link alive
		s0.expect("up dialed=true", "hello")
		s1.expect("up dialed=false", "hello")
		s0.send(h1, "a")
		s1.send(h0, "b")
		time.Sleep(time.Second)
		s0.expect("b")
		s1.expect("a")
	})
}

// The node with the larger id dials if its peer does not.
func TestLargerIDDialsAfterDelay(t *testing.T) {
	withFixture(t, simnet.Options{}, func(t *testing.T, w *fixture) {
		h0, h1 := w.host(), w.host()
		s0, s1 := w.serve(h0, true), w.serve(h1, true)
		s1.need(h0)
		time.Sleep(900 * time.Millisecond)
		s1.expect()
		time.Sleep(400 * time.Millisecond)
		s1.expect("up dialed=true", "hello")
		s0.expect("up dialed=false", "hello")
	})
}

// If both sides dial simultaneously, both keep the link that the smaller id dialed.
func TestSimultaneousDials(t *testing.T) {
	// A dial takes longer than sharedDialDelay.
	withFixture(t, simnet.Options{Link: simnet.Link{Delay: 450 * time.Millisecond}}, func(t *testing.T, w *fixture) {
		h0, h1 := w.host(), w.host()
		s0, s1 := w.serve(h0, true), w.serve(h1, true)
		s0.need(h1)
		s1.need(h0)
		time.Sleep(20 * time.Second)
		synctest.Wait()
		kept0, kept1 := s0.linkTo(h1), s1.linkTo(h0)
		if kept0 == nil || !kept0.Dialed || kept1 == nil || kept1.Dialed {
			t.Fatal("the link that the smaller id dialed was not kept")
		}
		time.Sleep(time.Minute)
		if s0.linkTo(h1) != kept0 || s1.linkTo(h0) != kept1 {
			t.Error("the link was replaced again")
		}
	})
}

// slowHost blocks in Open until release is closed.
type slowHost struct {
	transport.Host
	release chan struct{}
}

func (h slowHost) Open(ctx context.Context, p id.PeerID, protocol string) (transport.Stream, error) {
	select {
	case <-h.release:
		return h.Host.Open(ctx, p, protocol)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// A dial that completes after the peer's link was accepted is dropped, even if it comes from the smaller id.
func TestLateDial(t *testing.T) {
	withFixture(t, simnet.Options{}, func(t *testing.T, w *fixture) {
		h0, h1 := w.host(), w.host()
		release := make(chan struct{})
		s0, s1 := w.serve(slowHost{h0, release}, true), w.serve(h1, true)
		s0.need(h1)
		s1.need(h0)
		time.Sleep(3 * time.Second)
		close(release)
		time.Sleep(time.Minute)
		s0.expect("up dialed=false", "hello")
		s1.expect("up dialed=true", "hello")
	})
}

// A new link from the same peer replaces the old link, which is closed first.
func TestReplacedLink(t *testing.T) {
	withFixture(t, simnet.Options{}, func(t *testing.T, w *fixture) {
		h0, h1 := w.host(), w.host()
		s0 := w.serve(h0, true)
		for range 2 {
			s, err := h1.Open(t.Context(), h0.ID(), protocol)
			if err != nil {
				t.Fatal(err)
			}
			s.Write([]byte{0, 0, 0, 1, 'x'})
			time.Sleep(time.Second)
		}
		s0.expect("up dialed=false", "x", "down: another link to the peer took over", "up dialed=false", "x")
	})
}

// Dials back off, and resume immediately when the peer reconnects.
func TestRetries(t *testing.T) {
	withFixture(t, simnet.Options{}, func(t *testing.T, w *fixture) {
		h0, h1 := w.host(), w.host()
		s0, s1 := w.serve(h0, true), w.serve(h1, true)
		w.Isolate(h1.ID())
		s0.need(h1)
		time.Sleep(10 * time.Minute)
		f := s0.failure(h1)
		if f.Failures < 600/25 || f.Failures > 600/10 || f.Err == nil || time.Since(f.Since) < 9*time.Minute {
			t.Errorf("after ten minutes: %+v", f)
		}
		w.Rejoin(h1.ID())
		for h1.Connect(t.Context(), h0.Addr()) != nil {
		}
		time.Sleep(100 * time.Millisecond)
		s0.expect("up dialed=true", "hello")
		s1.expect("up dialed=false", "hello")
		if f := s0.failure(h1); f.Failures != 0 {
			t.Errorf("linked: %+v", f)
		}
	})
}

// A short-lived link counts as a failure. A link that was stable is redialed immediately.
func TestShortLinks(t *testing.T) {
	withFixture(t, simnet.Options{}, func(t *testing.T, w *fixture) {
		h0, h1 := w.host(), w.host()
		var opened, lifetime atomic.Int64
		h1.Handle(protocol, func(s transport.Stream) {
			opened.Add(1)
			time.Sleep(time.Duration(lifetime.Load()))
			s.Abort(link.CodeOverloaded)
		})
		s0 := w.serve(h0, false)
		s0.need(h1)
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := opened.Load(); n < 5 || n > 15 {
			t.Errorf("%d links in a minute", n)
		}
		if f := s0.failure(h1); link.CodeOf(f.Err) != link.CodeOverloaded {
			t.Errorf("failure: %+v", f)
		}
		opened.Store(0)
		lifetime.Store(int64(12 * time.Second))
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		if n := opened.Load(); n < 22 {
			t.Errorf("%d links of 12s in five minutes", n)
		}
	})
}

// The number of concurrent dials is limited, and every peer is dialed eventually.
func TestConcurrentDialsAreLimited(t *testing.T) {
	withFixture(t, simnet.Options{}, func(t *testing.T, w *fixture) {
		h0 := w.host()
		var all []transport.Host
		for range 40 {
			h := w.host()
			h.Handle(protocol, func(s transport.Stream) { io.Copy(io.Discard, s) })
			all = append(all, h)
		}
		counting := &countingHost{Host: h0}
		s0 := w.serve(counting, true)
		s0.need(all...)
		time.Sleep(time.Second)
		synctest.Wait()
		if counting.peak != 16 {
			t.Errorf("%d dials at a time, want 16", counting.peak)
		}
		for i, h := range all {
			if s0.linkTo(h) == nil {
				t.Errorf("no link to peer %d", i)
			}
		}
	})
}

// countingHost records the maximum number of concurrent dials.
type countingHost struct {
	transport.Host
	mu          sync.Mutex // guards all following fields
	dials, peak int
}

func (h *countingHost) count(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dials += n
	h.peak = max(h.peak, h.dials)
}

func (h *countingHost) Open(ctx context.Context, p id.PeerID, protocol string) (transport.Stream, error) {
	h.count(1)
	defer h.count(-1)
	time.Sleep(10 * time.Millisecond)
	return h.Host.Open(ctx, p, protocol)
}

// An unneeded link is closed after idleTimeout, and its peer is removed.
func TestIdleLink(t *testing.T) {
	withFixture(t, simnet.Options{}, func(t *testing.T, w *fixture) {
		h0, h1 := w.host(), w.host()
		s0, s1 := w.serve(h0, true), w.serve(h1, true)
		s0.need(h1)
		time.Sleep(time.Minute)
		s0.expect("up dialed=true", "hello", "down: closed by peer: success", "up dialed=true", "hello")
		s1.expect("up dialed=false", "hello", "down: closed: success", "up dialed=false", "hello")
		s0.need()
		time.Sleep(time.Minute)
		if s0.linkTo(h1) != nil || s1.linkTo(h0) != nil || s0.tick() || s1.tick() {
			t.Error("an unneeded link or its peer remains in the table")
		}
	})
}

// Get does not return a link that was closed as idle.
func TestGetOmitsIdleLink(t *testing.T) {
	withFixture(t, simnet.Options{}, func(t *testing.T, w *fixture) {
		h0, h1 := w.host(), w.host()
		s0 := w.serve(h0, true)
		w.serve(h1, true)
		s0.need(h1)
		time.Sleep(time.Second)
		s0.mu.Lock()
		defer s0.mu.Unlock()
		s0.needs = nil
		s0.table.Tick(time.Now().Add(time.Minute))
		if _, ok := s0.table.Get(h1.ID()); ok {
			t.Error("the link is still there")
		}
	})
}

// A link to a silent peer times out even though the connection is alive.
func TestSilentPeer(t *testing.T) {
	withFixture(t, simnet.Options{}, func(t *testing.T, w *fixture) {
		h0, h1 := w.host(), w.host()
		h1.Handle(protocol, func(s transport.Stream) { io.Copy(io.Discard, s) })
		s0 := w.serve(h0, true)
		s0.need(h1)
		time.Sleep(16 * time.Second)
		synctest.Wait()
		s0.mu.Lock()
		defer s0.mu.Unlock()
		if len(s0.events) < 2 || s0.events[1] != "down: i/o timeout" {
			t.Errorf("got %q", s0.events)
		}
	})
}

// Close sends the buffered frames only if flush is set.
func TestClose(t *testing.T) {
	for _, flush := range []bool{true, false} {
		t.Run(map[bool]string{true: "flush", false: "abort"}[flush], func(t *testing.T) {
			withFixture(t, simnet.Options{Link: simnet.Link{Delay: 50 * time.Millisecond}}, func(t *testing.T, w *fixture) {
				h0, h1 := w.host(), w.host()
				s0, s1 := w.serve(h0, true), w.serve(h1, true)
				s0.need(h1)
				time.Sleep(time.Second)
				s1.expect("up dialed=false", "hello")
				s0.send(h1, "last frame")
				s0.table.Close(flush)
				if s0.linkTo(h1) != nil {
					t.Error("the link is there after Close")
				}
				time.Sleep(time.Second)
				if flush {
					s1.expect("last frame", "down: EOF")
				} else {
					s1.expect("down: closed by peer: cancelled")
				}
				s1.need(h0)
				time.Sleep(3 * time.Second)
				if f := s1.failure(h0); link.CodeOf(f.Err) != link.CodeShutdown {
					t.Errorf("a closed service: %+v", f)
				}
			})
		})
	}
}
