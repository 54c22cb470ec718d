package transporttest

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

func testCloseWaits(t *testing.T, f *fixture) {
	from, to := f.pair()
	var running atomic.Int32
	started := make(chan struct{}, 10)
	to.Handle("slow", func(s transport.Stream) {
		running.Add(1)
		defer running.Add(-1)
		defer s.Abort(link.CodeCancelled)
		started <- struct{}{}
		io.Copy(io.Discard, s)            // fails when the host closes
		time.Sleep(50 * time.Millisecond) // simulates a slow cleanup
	})
	for range 10 {
		f.write(f.stream(from, to, "slow"), []byte("x"))
	}
	for range 10 {
		receive(f, "the handlers run", started)
	}
	closed := make(chan error, 2)
	for range 2 { // both calls must wait for the shutdown
		go func() {
			err := to.Close()
			if n := running.Load(); n != 0 {
				err = errors.Join(err, errors.New("handlers still run after Close"))
			}
			closed <- err
		}()
	}
	for range 2 {
		if err := receive(f, "Close returns", closed); err != nil {
			t.Error(err)
		}
	}
}

func testCloseAnnouncesShutdown(t *testing.T, f *fixture) {
	from, to := f.pair()
	_, remote := f.ends(to, from, "silent")
	seen := f.record(from)
	to.Close()
	f.awaitEvent("the shutdown is reported", seen, transport.Disconnected, to.ID(), link.CodeShutdown)
	f.wantBroken("a stream of a closed host", remote)
}

// Data that a host wrote before it closed can still be read by the peer, even after the peer has seen the shutdown,
// provided that it reads within the grace period.
func testCloseLetsOthersRead(t *testing.T, f *fixture) {
	const grace = 300 * time.Millisecond
	want := strings.Repeat("final data ", 1000)
	for start := time.Now(); ; {
		from, to := f.pair()
		accepted := f.handleSilent(from, "silent")
		s := f.stream(to, from, "silent")
		if _, err := io.WriteString(s, want); err != nil {
			t.Fatalf("write: %v", err)
		}
		if err := s.CloseWrite(); err != nil {
			t.Fatalf("close write: %v", err)
		}
		remote := receive(f, "the handler gets the stream", accepted)
		shutdown := make(chan struct{}, 1)
		from.Watch(func(e transport.Event) {
			if e.Kind == transport.Disconnected && e.Code == link.CodeShutdown {
				shutdown <- struct{}{}
			}
		})
		closed := make(chan error, 1)
		closedAt := time.Now() // a lower bound; the event can arrive much later
		go func() { closed <- to.Close() }()
		receive(f, "the shutdown is reported", shutdown)
		remote.SetReadDeadline(time.Now().Add(waitTimeout))
		text, err := io.ReadAll(remote)
		took := time.Since(closedAt)
		if err := receive(f, "Close returns", closed); err != nil {
			t.Errorf("close: %v", err)
		}
		if err == nil && string(text) == want {
			return
		}
		if took < grace || time.Since(start) > waitTimeout {
			t.Fatalf("read %d bytes of %d and %v, %v after the shutdown", len(text), len(want), err, took)
		}
		// The host is so busy that the grace period expired before the reader ran. Try again.
	}
}

func testUseAfterClose(t *testing.T, f *fixture) {
	from, to := f.pair()
	s := f.stream(from, to, "p")
	if err := from.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
	if err := from.Close(); err != nil {
		t.Errorf("second close: %v", err)
	}
	if err := from.Connect(f.ctx(), to.Addr()); !errors.Is(err, transport.ErrClosed) {
		t.Errorf("connect: got %v, want ErrClosed", err)
	}
	if _, err := from.Open(f.ctx(), to.ID(), "p"); !errors.Is(err, transport.ErrClosed) {
		t.Errorf("open: got %v, want ErrClosed", err)
	}
	if _, err := s.Write([]byte("x")); err == nil {
		t.Error("a write on a stream of a closed host succeeded")
	}
	if from.Connected(to.ID()) || len(from.Peers()) != 0 {
		t.Error("a closed host is connected")
	}
	from.Learn(to.Addr())
	from.Disconnect(to.ID(), link.CodeSuccess)
	from.Ban(to.ID(), time.Second)
	from.Supersede(to.ID(), 1, 0)
	from.Forget(to.ID())
	from.ExceedIncarnation(1, 0)
	from.Protect(to.ID(), "tag")
	from.Unprotect(to.ID(), "tag")
	from.Handle("p", nil)
	from.Watch(func(transport.Event) {})()
	from.Kill()
}

func testKill(t *testing.T, f *fixture) {
	h, victim, bystander := f.host(), f.host(), f.host()
	f.connect(victim, h)
	f.connect(bystander, h)
	handleEcho(h, "echo")
	_, remote := f.ends(victim, h, "silent")
	seen := f.record(h)
	start := time.Now()
	victim.Kill()
	f.within(crashDetectionTimeout, "the crash is reported", func() bool {
		return seen.has(transport.Disconnected, victim.ID(), 0)
	})
	t.Logf("noticed after %v", time.Since(start).Round(time.Millisecond))
	if seen.has(transport.Disconnected, victim.ID(), link.CodeShutdown) {
		t.Error("a killed host announced a shutdown")
	}
	f.wantBroken("a stream of a dead peer", remote)
	if h.Connected(victim.ID()) {
		t.Error("still connected to the killed host")
	}
	f.echo(bystander, h, "echo", "other peers are not affected")
}

func testReconnect(t *testing.T, f *fixture) {
	h := f.host()
	handleEcho(h, "echo")
	key := f.newKey()
	first := f.host(withKey(key))
	handleEcho(first, "echo")
	f.connect(h, first)
	first.Kill()
	advanceIncarnation()
	second := f.host(withKey(key))
	handleEcho(second, "echo")
	f.connect(second, h)
	f.echo(second, h, "echo", "hello")
	f.echo(h, second, "echo", "hello")
	if got := h.Peers(); len(got) != 1 || got[0] != (id.PeerIDOf(key)) {
		t.Errorf("peers are %v, want only the restarted peer", got)
	}
}
