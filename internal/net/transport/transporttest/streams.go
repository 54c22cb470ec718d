package transporttest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

func testEcho(_ *testing.T, f *fixture) {
	from, to := f.pair()
	handleEcho(to, "echo")
	handleEcho(from, "echo")
	for _, size := range []int{0, 1, 4 << 10, 1 << 20} {
		text := strings.Repeat("x", size)
		f.echo(from, to, "echo", text)
		f.echo(to, from, "echo", text) // the accepting side can open too
	}
}

func testLazyOpen(t *testing.T, f *fixture) {
	from, to := f.host(), f.host()
	accepted := make(chan transport.Stream, 1)
	to.Handle("p", func(s transport.Stream) {
		accepted <- s
		s.Close()
	})
	from.Learn(to.Addr())
	s := f.stream(from, to, "p") // connects implicitly
	if s.Peer() != to.ID() || s.Protocol() != "p" || s.Transport() == "" {
		t.Errorf("stream reports peer %v, protocol %q, transport %q", s.Peer(), s.Protocol(), s.Transport())
	}
	f.write(s, []byte("x"))
	r := receive(f, "the handler gets the stream", accepted)
	if r.Peer() != from.ID() || r.Protocol() != "p" || r.Transport() != s.Transport() {
		t.Errorf("accepted stream reports peer %v, protocol %q, transport %q", r.Peer(), r.Protocol(), r.Transport())
	}
}

func testHalfClose(t *testing.T, f *fixture) {
	from, to := f.pair()
	to.Handle("count", func(s transport.Stream) {
		defer s.Close()
		data, err := io.ReadAll(s) // returns at EOF
		fmt.Fprintf(s, "%d %v", len(data), err)
	})
	s := f.stream(from, to, "count")
	f.write(s, make([]byte, 5000))
	if err := s.CloseWrite(); err != nil {
		t.Fatalf("close write: %v", err)
	}
	if _, err := s.Write([]byte("more")); err == nil {
		t.Error("a write after CloseWrite succeeded")
	}
	s.SetReadDeadline(time.Now().Add(waitTimeout))
	got, err := io.ReadAll(s)
	if err != nil || string(got) != "5000 <nil>" {
		t.Errorf("response after half close: got %q and %v, want \"5000 <nil>\"", got, err)
	}
}

func testGracefulStreamClose(t *testing.T, f *fixture) {
	from, to := f.pair()
	got := make(chan []byte, 1)
	to.Handle("sink", func(s transport.Stream) {
		defer s.Close()
		data, err := io.ReadAll(s)
		if err != nil {
			t.Errorf("reading what was written before Close: %v", err)
		}
		got <- data
	})
	want := bytes.Repeat([]byte("mosaik"), 10000)
	s := f.stream(from, to, "sink")
	f.write(s, want)
	if err := s.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
	if data := receive(f, "all that was written before Close", got); !bytes.Equal(data, want) {
		t.Errorf("got %d bytes, want the %d that were written", len(data), len(want))
	}
	if _, err := s.Read(make([]byte, 1)); err == nil || err == io.EOF {
		t.Errorf("read after Close: got %v, want an error other than io.EOF", err)
	}
	if _, err := s.Write([]byte("x")); err == nil {
		t.Error("a write after Close succeeded")
	}
	if err := s.Close(); err != nil {
		t.Errorf("second close: %v", err)
	}
}

func isTimeout(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }

func testReadDeadline(t *testing.T, f *fixture) {
	from, to := f.pair()
	handleEcho(to, "echo")
	s := f.stream(from, to, "echo")
	s.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	buf := make([]byte, 16)
	if n, err := s.Read(buf); !isTimeout(err) {
		t.Fatalf("read of nothing: got %d bytes and %v, want os.ErrDeadlineExceeded", n, err)
	}
	// The stream remains usable.
	s.SetReadDeadline(time.Time{})
	f.write(s, []byte("late"))
	s.SetReadDeadline(time.Now().Add(waitTimeout))
	if n, err := s.Read(buf); err != nil || string(buf[:n]) != "late" {
		t.Fatalf("read after a deadline: got %q and %v", buf[:n], err)
	}
	// A deadline also applies to a pending read.
	s.SetReadDeadline(time.Time{})
	failed := make(chan error, 1)
	go func() {
		_, err := s.Read(make([]byte, 1))
		failed <- err
	}()
	time.Sleep(20 * time.Millisecond) // usually enough for the read to block; if not, the test is only weaker
	s.SetReadDeadline(time.Now())
	if err := receive(f, "the pending read returns", failed); !isTimeout(err) {
		t.Errorf("pending read: got %v, want os.ErrDeadlineExceeded", err)
	}
}

func testWriteDeadline(t *testing.T, f *fixture) {
	from, to := f.pair()
	f.handleSilent(to, "silent")
	s := f.stream(from, to, "silent")
	s.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
	n, err := io.Copy(s, io.LimitReader(zeros{}, 1<<30))
	if !isTimeout(err) {
		t.Fatalf("write to a reader that does not read: got %v after %d bytes, want os.ErrDeadlineExceeded", err, n)
	}
	if n > 64<<20 {
		t.Errorf("%d bytes were accepted for a reader that does not read", n)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func testAbort(t *testing.T, f *fixture) {
	from, to := f.pair()
	for _, aborter := range []string{"opener", "handler"} {
		local, remote := f.ends(from, to, "abort by "+aborter)
		if aborter == "handler" {
			local, remote = remote, local
		}
		if err := local.Abort(link.CodeStreamTooSlow); err != nil {
			t.Errorf("abort: %v", err)
		}
		check := func(side string, s transport.Stream, wantRemote bool) {
			s.SetReadDeadline(time.Now().Add(waitTimeout))
			var readErr error
			for readErr == nil {
				_, readErr = s.Read(make([]byte, 64))
			}
			f.wantCode(side+" read", readErr, link.CodeStreamTooSlow)
			var c *link.CloseError
			if errors.As(readErr, &c) && c.Remote != wantRemote {
				t.Errorf("%s: Remote is %v, want %v", side, c.Remote, wantRemote)
			}
			// Writes fail too, although the first write may still succeed.
			var writeErr error
			s.SetWriteDeadline(time.Now().Add(waitTimeout))
			for writeErr == nil {
				_, writeErr = s.Write([]byte("x"))
			}
			f.wantCode(side+" write", writeErr, link.CodeStreamTooSlow)
		}
		check("side that aborted", local, false)
		check("other side", remote, true)
	}
	handleEcho(to, "echo")
	f.echo(from, to, "echo", "the connection is still usable")
}

func testAbortPending(t *testing.T, f *fixture) {
	from, to := f.pair()
	s, remote := f.ends(from, to, "silent")
	errs := make(chan error, 4)
	go func() {
		_, err := s.Read(make([]byte, 1))
		errs <- err
	}()
	go func() {
		_, err := io.Copy(s, zeros{})
		errs <- err
	}()
	time.Sleep(50 * time.Millisecond) // usually enough for both calls to block; if not, the test is only weaker
	remote.Abort(link.CodeOverloaded)
	for range 2 {
		f.wantCode("pending call", receive(f, "the pending calls return", errs), link.CodeOverloaded)
	}
}

// The peer never sees a stream that is closed before its first write.
func testUnusedStream(t *testing.T, f *fixture) {
	from, to := f.pair()
	accepted := f.handleSilent(to, "silent")
	for range 20 {
		s := f.stream(from, to, "silent")
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		if err := s.Close(); err != nil {
			t.Errorf("close again: %v", err)
		}
	}
	s := f.stream(from, to, "silent")
	if err := s.CloseWrite(); err != nil { // CloseWrite announces the stream even without data
		t.Fatalf("close write: %v", err)
	}
	remote := receive(f, "the handler gets the stream", accepted)
	remote.SetReadDeadline(time.Now().Add(waitTimeout))
	if n, err := remote.Read(make([]byte, 1)); n != 0 || err != io.EOF {
		t.Errorf("read: got %d bytes and %v, want io.EOF", n, err)
	}
	select {
	case <-accepted:
		t.Error("the handler received an unused stream")
	default:
	}
}

func testUnknownProtocol(t *testing.T, f *fixture) {
	from, to := f.pair()
	handleEcho(to, "echo")
	s, err := from.Open(f.ctx(), to.ID(), "unknown protocol")
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	defer s.Close()
	s.Write([]byte("hello"))
	s.SetReadDeadline(time.Now().Add(waitTimeout))
	_, err = s.Read(make([]byte, 16))
	f.wantCode("read from an unknown protocol", err, link.CodeUnknownProtocol)
	f.echo(from, to, "echo", "the connection is still usable")
}

func testHandlerReplaced(t *testing.T, f *fixture) {
	from, to := f.pair()
	respondWith := func(text string) func(transport.Stream) {
		return func(s transport.Stream) {
			defer s.Close()
			io.Copy(io.Discard, s)
			io.WriteString(s, text)
		}
	}
	request := func() string {
		s, err := from.Open(f.ctx(), to.ID(), "p")
		if err != nil {
			return "rejected"
		}
		defer s.Close()
		s.Write([]byte("?"))
		s.CloseWrite()
		s.SetReadDeadline(time.Now().Add(waitTimeout))
		got, err := io.ReadAll(s)
		if err != nil {
			return "rejected"
		}
		return string(got)
	}
	for _, step := range []struct {
		handler func(transport.Stream)
		want    string
	}{{respondWith("one"), "one"}, {respondWith("two"), "two"}, {nil, "rejected"}, {respondWith("three"), "three"}} {
		to.Handle("p", step.handler)
		if got := request(); got != step.want {
			t.Errorf("got %q, want %q", got, step.want)
		}
	}
}

func testThousandStreams(t *testing.T, f *fixture) {
	from, to := f.pair()
	handleEcho(to, "echo")
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitTimeout)
	defer cancel()
	var done atomic.Int64
	var wg sync.WaitGroup
	for worker := range 50 {
		wg.Go(func() {
			for i := range 20 {
				text := fmt.Sprintf("stream %d of worker %d", i, worker)
				if err := echo(ctx, from, to, "echo", text); err != nil {
					t.Errorf("%s: %v", text, err)
					return
				}
				done.Add(1)
			}
		})
	}
	wg.Wait()
	if n := done.Load(); n != 1000 {
		t.Errorf("%d streams of 1000 worked", n)
	}
}

func testStalledReader(t *testing.T, f *fixture) {
	from, to := f.pair()
	f.handleSilent(to, "silent")
	handleEcho(to, "echo")
	stalled := f.stream(from, to, "silent")
	stalled.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
	if _, err := io.Copy(stalled, zeros{}); !isTimeout(err) {
		t.Fatalf("filling the window: %v", err)
	}
	for range 20 {
		f.echo(from, to, "echo", "not blocked")
	}
	f.echo(from, to, "echo", strings.Repeat("x", 1<<20))
}
