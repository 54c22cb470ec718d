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
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/transport/simnet"
)

// Two nodes that need each other have one link, which the smaller identity dials.
func TestSharedLink(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		h0, h1 := w.host(), w.host()
		s0, s1 := w.serve(h0, true), w.serve(h1, true)
		s1.need(h0)
		s0.need(h1)
		time.Sleep(5 * time.Minute) // which only pings keep alive
		s0.expect("up dialed=true", "hello")
		s1.expect("up dialed=false", "hello")
		s0.send(h1, "a")
		s1.send(h0, "b")
		time.Sleep(time.Second)
		s0.expect("b")
		s1.expect("a")
	})
}

// The larger identity dials when the smaller one does not.
func TestLargerDialsAlone(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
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

// If both sides dial at once, the link of the smaller identity stays on both.
func TestCrossingDials(t *testing.T) {
	// Dialling takes longer than the larger identity waits.
	inWorld(t, simnet.Options{Link: simnet.Link{Delay: 450 * time.Millisecond}}, func(t *testing.T, w *world) {
		h0, h1 := w.host(), w.host()
		s0, s1 := w.serve(h0, true), w.serve(h1, true)
		s0.need(h1)
		s1.need(h0)
		time.Sleep(20 * time.Second)
		synctest.Wait()
		kept0, kept1 := s0.to(h1), s1.to(h0)
		if kept0 == nil || !kept0.Dialed || kept1 == nil || kept1.Dialed {
			t.Fatal("the link of the larger identity stayed, or none")
		}
		time.Sleep(time.Minute)
		if s0.to(h1) != kept0 || s1.to(h0) != kept1 {
			t.Error("the links do not settle")
		}
	})
}

// slowHost opens streams only when it may.
type slowHost struct {
	transport.Host
	goOn chan struct{}
}

func (h slowHost) Open(ctx context.Context, p id.PeerID, protocol string) (transport.Stream, error) {
	select {
	case <-h.goOn:
		return h.Host.Open(ctx, p, protocol)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// A dial that ends when the peer's link is there is given up, whichever is preferred.
func TestLateDial(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		h0, h1 := w.host(), w.host()
		goOn := make(chan struct{})
		s0, s1 := w.serve(slowHost{h0, goOn}, true), w.serve(h1, true)
		s0.need(h1)
		s1.need(h0)
		time.Sleep(3 * time.Second)
		close(goOn)
		time.Sleep(time.Minute)
		s0.expect("up dialed=false", "hello")
		s1.expect("up dialed=true", "hello")
	})
}

// A peer that opens another link has lost the old one, which ends first.
func TestReplacedLink(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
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

// Attempts to reach a peer become rare, and are made at once when there is a connection again.
func TestRetries(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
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

// A link that ends soon after it began is a failure; one that lived is dialled again at once.
func TestShortLinks(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		h0, h1 := w.host(), w.host()
		var opened, life atomic.Int64
		h1.Handle(protocol, func(s transport.Stream) {
			opened.Add(1)
			time.Sleep(time.Duration(life.Load()))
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
		life.Store(int64(12 * time.Second))
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		if n := opened.Load(); n < 22 {
			t.Errorf("%d links of 12s in five minutes", n)
		}
	})
}

// Few dials are made at a time, and all peers have their turn.
func TestManyDials(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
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
		if counting.most != 16 {
			t.Errorf("%d dials at a time, want 16", counting.most)
		}
		for i, h := range all {
			if s0.to(h) == nil {
				t.Errorf("no link to peer %d", i)
			}
		}
	})
}

// countingHost counts the dials under way.
type countingHost struct {
	transport.Host
	mu          sync.Mutex // guards all following fields
	dials, most int
}

func (h *countingHost) count(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dials += n
	h.most = max(h.most, h.dials)
}

func (h *countingHost) Open(ctx context.Context, p id.PeerID, protocol string) (transport.Stream, error) {
	h.count(1)
	defer h.count(-1)
	time.Sleep(10 * time.Millisecond)
	return h.Host.Open(ctx, p, protocol)
}

// A link that is not needed any more is closed after a while, and its peer is forgotten.
func TestIdleLink(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		h0, h1 := w.host(), w.host()
		s0, s1 := w.serve(h0, true), w.serve(h1, true)
		s0.need(h1)
		time.Sleep(time.Minute)
		s0.expect("up dialed=true", "hello", "down: closed by peer: success", "up dialed=true", "hello")
		s1.expect("up dialed=false", "hello", "down: closed: success", "up dialed=false", "hello")
		s0.need()
		time.Sleep(time.Minute)
		if s0.to(h1) != nil || s1.to(h0) != nil || s0.tend() || s1.tend() {
			t.Error("a link that is not needed stays, or its peer is remembered")
		}
	})
}

// A link that is closed because it is not needed is not handed out any more.
func TestIdleLinkIsNotHandedOut(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		h0, h1 := w.host(), w.host()
		s0 := w.serve(h0, true)
		w.serve(h1, true)
		s0.need(h1)
		time.Sleep(time.Second)
		s0.mu.Lock()
		defer s0.mu.Unlock()
		s0.needs = nil
		s0.table.Tend(time.Now().Add(time.Minute))
		if _, ok := s0.table.Get(h1.ID()); ok {
			t.Error("the link is still there")
		}
	})
}

// A peer that is silent, though its connection lives, is given up.
func TestSilentPeer(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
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

// What waits is sent before a link is closed in order, and not when there is no time for that.
func TestClose(t *testing.T) {
	for _, flush := range []bool{true, false} {
		t.Run(map[bool]string{true: "in order", false: "at once"}[flush], func(t *testing.T) {
			inWorld(t, simnet.Options{Link: simnet.Link{Delay: 50 * time.Millisecond}}, func(t *testing.T, w *world) {
				h0, h1 := w.host(), w.host()
				s0, s1 := w.serve(h0, true), w.serve(h1, true)
				s0.need(h1)
				time.Sleep(time.Second)
				s1.expect("up dialed=false", "hello")
				s0.send(h1, "last words")
				s0.table.Close(flush)
				if s0.to(h1) != nil {
					t.Error("the link is there after Close")
				}
				time.Sleep(time.Second)
				if flush {
					s1.expect("last words", "down: EOF")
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
