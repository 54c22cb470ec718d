package link_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

const maxFrame = 1 << 20

// withWriter runs fn in virtual time with a writer to a pipe, and aborts the writer afterwards.
func withWriter(t *testing.T, cfg link.WriterConfig, fn func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p, peer := newPipe(t)
		if cfg.MaxFrame == 0 {
			cfg.MaxFrame = maxFrame
		}
		w := link.NewWriter(p, cfg)
		defer w.Abort(link.CodeCancelled)
		fn(t, w, p, peer)
	})
}

func write(t *testing.T, w *link.Writer, body []byte) {
	t.Helper()
	if err := w.Write(t.Context(), body); err != nil {
		t.Fatalf("write: %v", err)
	}
}

// Frames that are appended during a write are sent together in the next write.
func TestWriterBatches(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		write(t, w, []byte("first"))
		synctest.Wait() // the write blocks because the peer is not reading
		for i := range 1000 {
			write(t, w, binary.BigEndian.AppendUint64(nil, uint64(i)))
		}
		if want := 1000 * (8 + link.HeaderSize); w.Buffered() != want {
			t.Errorf("%d bytes are buffered, want %d", w.Buffered(), want)
		}
		r := link.NewReader(peer, maxFrame)
		if b, err := r.Next(); err != nil || string(b) != "first" {
			t.Fatalf("got %q and %v", b, err)
		}
		for i := range 1000 {
			if b, err := r.Next(); err != nil || binary.BigEndian.Uint64(b) != uint64(i) {
				t.Fatalf("frame %d: got %x and %v", i, b, err)
			}
		}
		synctest.Wait()
		writes, _, _ := p.state()
		if len(writes) != 2 {
			t.Errorf("1001 frames took writes of %v bytes, want two writes", writes)
		}
		if w.Buffered() != 0 {
			t.Errorf("%d bytes are buffered after all was read", w.Buffered())
		}
	})
}

// When the buffer is full, Append blocks and TryAppend fails.
func TestWriterFull(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{Buffer: 1000, Timeout: -1}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		write(t, w, []byte("in flight"))
		synctest.Wait()
		frames := 0
		for w.TryAppend(func(dst []byte) []byte { return append(dst, body(96)...) }) {
			frames++
		}
		if frames != 10 {
			t.Errorf("%d frames of 100 bytes fit into 1000 bytes, want 10", frames)
		}

		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, errors.New("too slow"))
		defer cancel()
		start := time.Now()
		if err := w.Write(ctx, body(1)); err == nil || err.Error() != "too slow" {
			t.Errorf("write into a full buffer: got %v, want the context's cause", err)
		}
		if took := time.Since(start); took != time.Second {
			t.Errorf("waited %v for room, want one second", took)
		}
		if w.Buffered() != 1000 {
			t.Errorf("%d bytes are buffered, want 1000: a rejected frame must not be sent", w.Buffered())
		}

		done := make(chan error, 1)
		go func() { done <- w.Write(t.Context(), []byte("blocked")) }()
		synctest.Wait()
		r := link.NewReader(peer, maxFrame)
		for range 1 + frames {
			if _, err := r.Next(); err != nil {
				t.Fatal(err)
			}
		}
		if err := <-done; err != nil {
			t.Errorf("write after room was made: %v", err)
		}
		if b, err := r.Next(); err != nil || string(b) != "blocked" {
			t.Errorf("got %q and %v", b, err)
		}
	})
}

// A frame larger than the buffer can be sent if the buffer is empty.
func TestWriterFrameLargerThanBuffer(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{Buffer: 10}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		go func() {
			for range 3 {
				w.Write(t.Context(), body(500))
			}
		}()
		r := link.NewReader(peer, maxFrame)
		for range 3 {
			if b, err := r.Next(); err != nil || len(b) != 500 {
				t.Fatalf("got %d bytes and %v", len(b), err)
			}
		}
	})
}

func TestWriterFrameTooLarge(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{MaxFrame: 100}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		if err := w.Write(t.Context(), body(101)); link.CodeOf(err) != link.CodeFrameTooLarge {
			t.Errorf("got %v, want frame too large", err)
		}
		if w.TryAppend(func(dst []byte) []byte { return append(dst, body(101)...) }) {
			t.Error("TryAppend accepted a frame that is too large")
		}
		if w.Buffered() != 0 {
			t.Errorf("%d bytes of the frame are buffered", w.Buffered())
		}
		write(t, w, body(100))
		if b, err := link.NewReader(peer, 100).Next(); err != nil || len(b) != 100 {
			t.Errorf("the frame after it: got %d bytes and %v", len(b), err)
		}
	})
}

// A stuck stream is aborted with a timeout, and blocked callers fail with the same error.
func TestWriterStuck(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{Buffer: 10, Timeout: 3 * time.Second}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		write(t, w, body(100))
		synctest.Wait()
		write(t, w, body(100))
		start := time.Now()
		if err := w.Write(t.Context(), body(1)); link.CodeOf(err) != link.CodeTimeout {
			t.Errorf("write that waited for room: got %v, want a timeout", err)
		}
		if took := time.Since(start); took != 3*time.Second {
			t.Errorf("timed out after %v, want 3s", took)
		}
		<-w.Done()
		if _, _, code := p.state(); code != link.CodeTimeout {
			t.Errorf("the stream was aborted with %v, want a timeout", code)
		}
		if err := w.Write(t.Context(), body(1)); link.CodeOf(err) != link.CodeTimeout || link.CodeOf(w.Err()) != link.CodeTimeout {
			t.Errorf("later: got %v and %v, want a timeout", err, w.Err())
		}
	})
}

// A slow stream that makes progress does not time out, regardless of the backlog.
func TestWriterSlow(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{MaxFrame: 2 << 20, Timeout: 3 * time.Second}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		write(t, w, body(1<<20))
		got := 0
		for got < 1<<20 {
			time.Sleep(time.Second)
			n, err := io.ReadFull(peer, make([]byte, 64<<10))
			got += n
			if err != nil {
				t.Fatalf("after %d bytes: %v", got, err)
			}
		}
		if w.Err() != nil {
			t.Errorf("the writer failed: %v", w.Err())
		}
	})
}

func TestWriterClose(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		write(t, w, []byte("one"))
		write(t, w, []byte("two"))
		closed := make(chan error, 2)
		for range 2 {
			go func() { closed <- w.Close(t.Context()) }()
		}
		synctest.Wait()
		if err := w.Write(t.Context(), []byte("late")); err != link.ErrClosed {
			t.Errorf("write after Close: got %v, want ErrClosed", err)
		}
		if w.TryAppend(func(dst []byte) []byte { return dst }) {
			t.Error("TryAppend after Close accepted a frame")
		}
		r := link.NewReader(peer, maxFrame)
		for _, want := range []string{"one", "two"} {
			if b, err := r.Next(); err != nil || string(b) != want {
				t.Fatalf("got %q and %v, want %q", b, err, want)
			}
		}
		for range 2 {
			if err := <-closed; err != nil {
				t.Errorf("Close: %v", err)
			}
		}
		if _, writeClosed, _ := p.state(); !writeClosed || w.Err() != nil {
			t.Errorf("after Close: CloseWrite called: %v, error %v", writeClosed, w.Err())
		}
	})
}

// Close returns when its context is done.
func TestWriterCloseTimeout(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		write(t, w, []byte("this is not read"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		if err := w.Close(ctx); link.CodeOf(err) != link.CodeCancelled {
			t.Errorf("Close: got %v, want CodeCancelled", err)
		}
		if took := time.Since(start); took != time.Second {
			t.Errorf("Close took %v, want a second", took)
		}
		if _, writeClosed, code := p.state(); writeClosed || code != link.CodeCancelled {
			t.Errorf("CloseWrite called: %v, aborted with %v", writeClosed, code)
		}
	})
}

func TestWriterAbort(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{Buffer: 10}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		write(t, w, body(100))
		synctest.Wait()
		write(t, w, body(100))
		waiting := make(chan error, 1)
		go func() { waiting <- w.Write(t.Context(), body(100)) }()
		synctest.Wait()
		w.Abort(link.CodeStreamTooSlow)
		select {
		case <-w.Done():
		default:
			t.Error("Abort returned before the writer's goroutine exited")
		}
		if err := <-waiting; link.CodeOf(err) != link.CodeStreamTooSlow {
			t.Errorf("a write that waited: got %v", err)
		}
		if _, _, code := p.state(); code != link.CodeStreamTooSlow || link.CodeOf(w.Err()) != link.CodeStreamTooSlow {
			t.Errorf("aborted with %v, error %v", code, w.Err())
		}
		w.Abort(link.CodeSuccess) // does nothing
		if link.CodeOf(w.Err()) != link.CodeStreamTooSlow {
			t.Errorf("a second Abort changed the reason to %v", w.Err())
		}
	})
}

// The writer fails with the code that the peer sent.
func TestWriterAbortedByPeer(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		write(t, w, body(100))
		synctest.Wait()
		p.abort(&link.CloseError{Code: link.CodeOverloaded, Remote: true})
		<-w.Done()
		closed, ok := errors.AsType[*link.CloseError](w.Err())
		if !ok || !closed.Remote || closed.Code != link.CodeOverloaded {
			t.Errorf("got %v, want overloaded by the peer", w.Err())
		}
		if err := w.Close(t.Context()); link.CodeOf(err) != link.CodeOverloaded {
			t.Errorf("Close: got %v, want the error of the writer", err)
		}
	})
}

// The writer releases its large buffers when the traffic drops.
func TestWriterShrinks(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		go io.Copy(io.Discard, peer)
		var peak int
		for _, size := range []int{maxFrame, maxFrame, 100} {
			for range 20 {
				write(t, w, body(size))
				synctest.Wait()
				peak = max(peak, w.BufferCap())
			}
		}
		if peak < maxFrame {
			t.Errorf("a busy writer holds %d bytes: it should keep its buffers", peak)
		}
		if w.BufferCap() > 128<<10 {
			t.Errorf("an idle writer holds %d bytes", w.BufferCap())
		}
	})
}

// The frames of each caller arrive intact and in order.
func TestWriterConcurrently(t *testing.T) {
	t.Parallel()
	const callers, each = 8, 500
	p, peer := newPipe(t)
	w := link.NewWriter(p, link.WriterConfig{MaxFrame: maxFrame, Buffer: 2000})
	var wg sync.WaitGroup
	for c := range callers {
		wg.Go(func() {
			for i := range each {
				text := fmt.Sprintf("%d %d", c, i)
				var err error
				if i%3 != 0 || !w.TryAppend(func(dst []byte) []byte { return append(dst, text...) }) {
					err = w.Write(t.Context(), []byte(text))
				}
				if err != nil {
					t.Errorf("caller %d: %v", c, err)
					return
				}
			}
		})
	}
	var next [callers]int
	r := link.NewReader(peer, maxFrame)
	for range callers * each {
		b, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		var c, i int
		if _, err := fmt.Sscanf(string(b), "%d %d", &c, &i); err != nil || c >= callers || i != next[c] {
			t.Fatalf("got frame %q, want %d of that caller (%v)", b, next[c], err)
		}
		next[c]++
	}
	wg.Wait()
	if err := w.Close(t.Context()); err != nil {
		t.Errorf("Close: %v", err)
	}
}

// BenchmarkWriter measures the overhead of a 64-byte frame on a stream that discards its data.
func BenchmarkWriter(b *testing.B) {
	w := link.NewWriter(discard{}, link.WriterConfig{MaxFrame: maxFrame})
	frame := body(64)
	encode := func(dst []byte) []byte { return append(dst, frame...) }
	ctx := context.Background()
	b.ReportAllocs()
	for b.Loop() {
		if err := w.Append(ctx, encode); err != nil {
			b.Fatal(err)
		}
	}
	if err := w.Close(ctx); err != nil {
		b.Fatal(err)
	}
}

type discard struct{ io.Reader }

func (discard) Write(b []byte) (int, error)      { return len(b), nil }
func (discard) SetReadDeadline(time.Time) error  { return nil }
func (discard) SetWriteDeadline(time.Time) error { return nil }
func (discard) CloseWrite() error                { return nil }
func (discard) Close() error                     { return nil }
func (discard) Abort(link.Code) error            { return nil }

// source produces a number of frames, each followed by an optional payload.
type source struct {
	name    string
	frames  int
	payload []byte
}

func (s *source) Fill(b *link.Batch) (more bool) {
	b.Frame(func(dst []byte) []byte { return append(dst, s.name...) })
	b.Extend([]byte("+"))
	b.Extend(s.payload)
	s.frames--
	return s.frames > 0
}

// Sources are served round-robin, their frames arrive intact, and Close waits for all of them.
func TestWriterSources(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		write(t, w, []byte("first"))
		synctest.Wait()
		long := body(200 << 10)
		w.AddSource(&source{"a", 3, nil})
		w.AddSource(&source{"b", 2, long})
		write(t, w, []byte("second"))
		closed := make(chan error, 1)
		go func() { closed <- w.Close(t.Context()) }()
		r := link.NewReader(peer, maxFrame)
		for _, want := range []string{"first", "second", "a+", "b+" + string(long), "a+", "b+" + string(long), "a+"} {
			if b, err := r.Next(); err != nil || string(b) != want {
				t.Fatalf("got %.20q (%d bytes) and %v, want %.20q (%d bytes)", b, len(b), err, want, len(want))
			}
		}
		if err := <-closed; err != nil {
			t.Errorf("Close: %v", err)
		}
	})
}

// An appended frame does not wait for a full round of many sources.
func TestWriterFramesBetweenSources(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		long := body(40 << 10)
		for range 100 {
			w.AddSource(&source{"long", 3, long})
		}
		r := link.NewReader(peer, maxFrame)
		next := func() string {
			b, err := r.Next()
			if err != nil {
				t.Fatal(err)
			}
			return string(b)
		}
		for range 50 {
			next()
		}
		write(t, w, []byte("short"))
		for range 10 {
			if next() == "short" {
				return
			}
		}
		t.Error("a frame waits behind more than ten others")
	})
}

// Control aborts the stream instead of blocking when the peer does not read.
func TestWriterControl(t *testing.T) {
	t.Parallel()
	withWriter(t, link.WriterConfig{Buffer: 100}, func(t *testing.T, w *link.Writer, p *pipe, peer net.Conn) {
		control := func() bool { return w.Control(func(dst []byte) []byte { return append(dst, body(96)...) }) }
		if !control() {
			t.Error("the first control frame was rejected")
		}
		synctest.Wait()
		if !control() || w.TryAppend(func(dst []byte) []byte { return dst }) || !control() {
			t.Error("a full buffer must accept control frames and reject other frames")
		}
		if control() {
			t.Error("the fourth control frame was accepted")
		}
		if _, _, code := p.state(); code != link.CodeOverloaded {
			t.Errorf("the stream was aborted with %v, want overloaded", code)
		}
	})
}
