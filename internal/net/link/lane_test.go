package link_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

const largeFrame = 1 << 20

// slowReader reads 1 Mbit/s.
type slowReader struct{ io.Reader }

func (r slowReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p[:min(len(p), 1000)])
	time.Sleep(time.Duration(n) * 8 * time.Microsecond)
	return n, err
}

// onSlowLink runs fn with a writer and a function that returns the next frame.
func onSlowLink(t *testing.T, split bool, fn func(t *testing.T, w *link.Writer, next func() []byte)) {
	withWriter(t, link.WriterConfig{MaxFrame: largeFrame, Split: split}, func(t *testing.T, w *link.Writer, _ *pipe, peer net.Conn) {
		r := link.NewReader(slowReader{peer}, largeFrame)
		if split {
			r.AcceptFragments(nil)
		}
		fn(t, w, func() []byte {
			body, err := r.Next()
			if err != nil {
				t.Fatal(err)
			}
			return body
		})
	})
}

func encoder(body []byte) func([]byte) []byte {
	return func(dst []byte) []byte { return append(dst, body...) }
}

func TestSmallFramesOvertakeFullLane(t *testing.T) {
	onSlowLink(t, true, func(t *testing.T, w *link.Writer, next func() []byte) {
		bulk := w.Lane(1)
		bulk.TryAppend(encoder(body(largeFrame)))
		if bulk.TryAppend(encoder(body(1))) || !bulk.Control(encoder(body(2))) {
			t.Fatal("a full lane must accept only control frames")
		}
		for _, size := range []int{10, 10_000, 10} {
			synctest.Wait()
			start := time.Now()
			w.Lane(2).TryAppend(encoder(body(size)))
			if got := len(next()); got != size || time.Since(start) > 300*time.Millisecond {
				t.Fatalf("got %d bytes after %v, want %d bytes promptly", got, time.Since(start), size)
			}
		}
		if !bulk.Backlogged() || len(next()) != largeFrame || len(next()) != 2 || bulk.Backlogged() {
			t.Error("the lane did not drain in order")
		}
	})
}

// The lanes hold more large frames than the reader assembles at once.
func TestLanesKeepOrder(t *testing.T) {
	for _, split := range []bool{false, true} {
		onSlowLink(t, split, func(t *testing.T, w *link.Writer, next func() []byte) {
			const lanes, perLane = 7, 20
			source := rand.NewChaCha8([32]byte{})
			var want [lanes][][]byte
			for key := range lanes {
				for i := range perLane {
					b := make([]byte, 1+rand.New(source).IntN(3*link.MinQuantum))
					if i == 3 {
						b = make([]byte, largeFrame)
					}
					source.Read(b)
					b[0] = byte(key)
					want[key] = append(want[key], b)
				}
				go func(frames [][]byte) {
					for _, b := range frames {
						w.Lane(uint64(key)).Append(t.Context(), encoder(b))
					}
				}(want[key])
			}
			for range lanes * perLane {
				got := next()
				if !bytes.Equal(got, want[got[0]][0]) {
					t.Fatalf("lane %d: got a wrong frame of %d bytes", got[0], len(got))
				}
				want[got[0]] = want[got[0]][1:]
			}
		})
	}
}

func TestDiscardReleasesPartialFrame(t *testing.T) {
	onSlowLink(t, true, func(t *testing.T, w *link.Writer, next func() []byte) {
		for range 10 {
			w.Lane(1).TryAppend(encoder(body(largeFrame)))
			synctest.Wait()
			w.Lane(1).Discard()
			w.Lane(1).TryAppend(encoder(body(20_000)))
			if got := len(next()); got != 20_000 {
				t.Fatalf("got a frame of %d bytes, want 20000", got)
			}
		}
	})
}

func TestLanesShareLimit(t *testing.T) {
	onSlowLink(t, true, func(t *testing.T, w *link.Writer, next func() []byte) {
		key := uint64(0)
		for key < 100 && w.Lane(key).TryAppend(encoder(body(largeFrame))) {
			key++
		}
		if key != 33 {
			t.Errorf("the lanes accepted %d MiB, want 33", key)
		}
		if !w.Lane(key).TryAppend(encoder(body(10))) || len(next()) != 10 {
			t.Error("full lanes blocked a small frame")
		}
	})
}

func TestInvalidFragments(t *testing.T) {
	fragment := func(id, size uint32, data int) []byte {
		b := binary.BigEndian.AppendUint32(header(1<<30|uint32(8+data)), id)
		return append(binary.BigEndian.AppendUint32(b, size), body(data)...)
	}
	var many []byte
	for id := range uint32(5) {
		many = append(many, fragment(id, largeFrame, 1)...)
	}
	for name, c := range map[string]struct {
		input []byte
		want  link.Code
	}{
		"truncated":    {header(1 << 30), link.CodeProtocolViolation},
		"small frame":  {fragment(1, 10, 1), link.CodeProtocolViolation},
		"excess data":  {fragment(1, 5000, 5001), link.CodeProtocolViolation},
		"changed size": {slices.Concat(fragment(1, 5000, 1), fragment(1, 6000, 1)), link.CodeProtocolViolation},
		"too large":    {fragment(1, largeFrame+1, 1), link.CodeFrameTooLarge},
		"too many":     {many, link.CodeFrameTooLarge},
	} {
		r := link.NewReader(bytes.NewReader(c.input), largeFrame)
		r.AcceptFragments(nil)
		if _, err := r.Next(); link.CodeOf(err) != c.want {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestMeterFollowsRate(t *testing.T) {
	var m link.Meter
	var now time.Duration
	for _, c := range []struct{ perMillisecond, want int }{{12_800, 160_000}, {1 << 20, 4 << 20}, {125, link.MinQuantum}} {
		got := 0
		for range 300 {
			now += time.Millisecond
			got = m.Add(now, c.perMillisecond)
		}
		if got != c.want {
			t.Errorf("%d bytes per ms: the quantum is %d, want %d", c.perMillisecond, got, c.want)
		}
	}
}
