package wirefmt_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// names is a message that encodes its list with Each.
type names struct {
	title string
	list  []string
}

func (m *names) Fields(c *wirefmt.Coder) {
	c.Text(&m.title, 8)
	wirefmt.Each(c, len(m.list), slices.Values(m.list), func(v *string, c *wirefmt.Coder) { c.Text(v, 1<<20) }, func(v *string) {
		m.list = append(m.list, *v)
		if *v == "wrong" {
			c.Fail("a wrong name")
		}
	})
}

// largeMessage returns a message that spans many chunks and has a field larger than a chunk.
func largeMessage() *names {
	m := &names{title: "many"}
	for i := range 30_000 {
		m.list = append(m.list, strings.Repeat("x", i%300))
	}
	m.list[17] = strings.Repeat("long", 50_000)
	return m
}

// Write produces the same bytes as Append, and Read decodes them regardless of how they are split across reads.
func TestChunkedRoundTrip(t *testing.T) {
	t.Parallel()
	m, largest := largeMessage(), 0
	whole := wirefmt.Append(nil, m)
	var out bytes.Buffer
	n, err := wirefmt.Write(writerFunc(func(p []byte) (int, error) {
		largest = max(largest, len(p))
		return out.Write(p)
	}), m)
	if err != nil || n != int64(len(whole)) || !bytes.Equal(out.Bytes(), whole) {
		t.Fatalf("%d bytes, %v; want %d, and the same as in memory", n, err, len(whole))
	}
	if largest > 300_000 {
		t.Errorf("a chunk of %d bytes", largest)
	}
	for name, from := range map[string]io.Reader{
		"whole":                bytes.NewReader(whole),
		"byte by byte":         iotest.OneByteReader(bytes.NewReader(whole)),
		"end with the data":    iotest.DataErrReader(bytes.NewReader(whole)),
		"a failure afterwards": io.MultiReader(bytes.NewReader(whole), iotest.ErrReader(io.ErrClosedPipe)),
	} {
		var got names
		if err := wirefmt.Read(from, &got); err != nil || got.title != m.title || !slices.Equal(got.list, m.list) {
			t.Errorf("%s: %d of %d names, %v", name, len(got.list), len(m.list), err)
		}
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// I/O and decoding errors are reported, and processing stops at the first error.
func TestChunkedErrors(t *testing.T) {
	t.Parallel()
	m, broken, calls := largeMessage(), errors.New("broken"), 0
	n, err := wirefmt.Write(writerFunc(func(p []byte) (int, error) {
		calls++
		if calls == 3 {
			return 5, broken
		}
		return len(p), nil
	}), m)
	if err != broken || calls != 3 || n < 5 {
		t.Errorf("%d bytes in %d writes, %v", n, calls, err)
	}
	whole := wirefmt.Append(nil, m)
	for _, at := range []int{0, 1, 5, 100, 100_000, len(whole) - 1} {
		if err := wirefmt.Read(bytes.NewReader(whole[:at]), new(names)); !errors.Is(err, wirefmt.ErrMalformed) {
			t.Errorf("the first %d bytes: %v", at, err)
		}
		if err := wirefmt.Read(io.MultiReader(bytes.NewReader(whole[:at]), iotest.ErrReader(broken)), new(names)); err != broken {
			t.Errorf("a failure after %d bytes: %v", at, err)
		}
	}
	wrong := names{list: []string{"right", "wrong", "right"}}
	for name, read := range map[string]func([]byte, wirefmt.Message) error{
		"in memory": wirefmt.Decode,
		"in chunks": func(b []byte, m wirefmt.Message) error { return wirefmt.Read(bytes.NewReader(b), m) },
	} {
		var got names
		if err := read(wirefmt.Append(nil, &wrong), &got); fmt.Sprint(err) != "malformed message: a wrong name" || len(got.list) != 2 {
			t.Errorf("%s: %q, %v", name, got.list, err)
		}
	}
	endless := append([]byte{0}, "\xff\xff\xff\xff\x7f"...) // declares a list of 34 billion names
	if err := wirefmt.Read(bytes.NewReader(endless), new(names)); !errors.Is(err, wirefmt.ErrMalformed) {
		t.Errorf("a truncated list: %v", err)
	}
}
