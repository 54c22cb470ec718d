package transfer

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"pgregory.net/rapid"
)

// fragmentedView is a view that issues writes of random sizes.
type fragmentedView struct {
	data []byte
	seed uint64
	err  error // returned after all data is written
}

func (v *fragmentedView) WriteTo(w io.Writer) (int64, error) {
	rng := rand.New(rand.NewPCG(v.seed, 1))
	for rest := v.data; len(rest) > 0; {
		n := min(1+rng.IntN(40), len(rest))
		if _, err := w.Write(rest[:n]); err != nil {
			return 0, err
		}
		rest = rest[n:]
	}
	return int64(len(v.data)), v.err
}

func (*fragmentedView) Release() {}

// A cursor returns any ascending sequence of chunks, regardless of the sizes of the view's writes.
//
// defects: 42
func TestCursorProperties(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		v := &fragmentedView{seed: rapid.Uint64().Draw(t, "seed")}
		v.data = make([]byte, rapid.IntRange(1, 500).Draw(t, "size"))
		for i := range v.data {
			v.data[i] = byte(i * 7)
		}
		size := rapid.IntRange(1, 60).Draw(t, "chunk")
		chunks := (len(v.data) + size - 1) / size
		c := newCursor(guard, v, size)
		defer c.close()
		for n := range chunks {
			if rapid.Bool().Draw(t, "skip") {
				continue
			}
			got, err := c.read(n, []byte("head"))
			want := "head" + string(v.data[n*size:min((n+1)*size, len(v.data))])
			if err != nil || string(got) != want {
				t.Fatalf("chunk %d of %d: %q, %v, want %q", n, chunks, got, err, want)
			}
		}
		if got, err := c.read(chunks, nil); err == nil {
			t.Fatalf("read %q beyond the end", got)
		}
	})
}

type panickingView struct{}

func (panickingView) WriteTo(w io.Writer) (int64, error) {
	w.Write([]byte("abc"))
	panic("boo")
}
func (panickingView) Release() {}

func TestCursorOfBrokenView(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	c := newCursor(guard, &fragmentedView{data: []byte("abc"), err: broken}, 10)
	if _, err := c.read(0, nil); !errors.Is(err, broken) {
		t.Errorf("a view that fails: %v", err)
	}
	c.close()
	c = newCursor(guard, panickingView{}, 2)
	if b, err := c.read(0, nil); string(b) != "ab" || err != nil {
		t.Errorf("%q, %v", b, err)
	}
	if _, err := c.read(1, nil); err == nil || !strings.Contains(err.Error(), "boo") {
		t.Errorf("a view that panics: %v", err)
	}
	c.close()
	newCursor(guard, panickingView{}, 2).close() // before anything was read
}

// Several cursors may read one view concurrently.
func TestCursorsAreIndependent(t *testing.T) {
	t.Parallel()
	v := &fragmentedView{data: bytes.Repeat([]byte("0123456789"), 100)}
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			c := newCursor(guard, v, 10)
			defer c.close()
			for n := i; n < 100; n += 4 {
				if b, err := c.read(n, nil); string(b) != "0123456789" || err != nil {
					t.Errorf("chunk %d: %q, %v", n, b, err)
				}
			}
		})
	}
	wg.Wait()
}
