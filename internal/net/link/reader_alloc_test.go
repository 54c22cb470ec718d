//go:build !race

package link_test

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

// repeatReader returns the same frame forever.
type repeatReader struct {
	frame []byte
	at    int
	reads int
}

func (r *repeatReader) Read(b []byte) (int, error) {
	r.reads++
	n := copy(b, r.frame[r.at:])
	r.at = (r.at + n) % len(r.frame)
	return n, nil
}

// Frames larger than the normal buffer do not each cause an allocation, and no data leaks from one frame into the next.
func TestLargeFramesShareBuffers(t *testing.T) {
	for _, size := range []int{64 << 10, 70_000, 300_000, 1 << 20} {
		body := bytes.Repeat([]byte("x"), size)
		frame := append(binary.BigEndian.AppendUint32(nil, uint32(size)), body...)
		r := link.NewReader(&repeatReader{frame: frame}, 2<<20)
		next := func() {
			got, err := r.Next()
			if err != nil || !bytes.Equal(got, body) {
				t.Fatalf("%d bytes, %v; want %d", len(got), err, size)
			}
		}
		next()
		if n := testing.AllocsPerRun(100, next); n > 1 {
			t.Errorf("%v allocations for a frame of %d bytes", n, size)
		}
	}
}

// After a large frame, the next one is read into a buffer of its size, instead of being copied each time that the buffer
// doubles.
func TestLargeFramesAreReadInPlace(t *testing.T) {
	t.Parallel()
	src := &repeatReader{frame: frame(body(1 << 20))}
	r := link.NewReader(src, 1<<20)
	for range 2 {
		src.reads = 0
		if _, err := r.Next(); err != nil {
			t.Fatal(err)
		}
	}
	if src.reads != 2 {
		t.Errorf("%d reads, want one for the header and one for the rest", src.reads)
	}
}
