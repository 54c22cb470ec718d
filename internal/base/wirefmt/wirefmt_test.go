package wirefmt_test

import (
	"cmp"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

type allFields struct {
	Small  uint8
	Middle uint32
	Large  uint64
	Fixed  uint64
	Is     bool
	ID     [3]byte
	Name   string
	List   []uint32
	Rest   []byte
}

func (m *allFields) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &m.Small)
	wirefmt.Uint(c, &m.Middle)
	wirefmt.Uint(c, &m.Large)
	c.Fixed64(&m.Fixed)
	c.Bool(&m.Is)
	c.Array(m.ID[:])
	c.Text(&m.Name, 8)
	wirefmt.List(c, &m.List, 4, 1, func(v *uint32, c *wirefmt.Coder) { wirefmt.Uint(c, v) })
	c.Rest(&m.Rest)
}

// A message survives a round trip, and every truncated encoding is rejected.
func TestFields(t *testing.T) {
	t.Parallel()
	m := allFields{200, 1 << 30, 1 << 60, 7, true, [3]byte{1, 2, 3}, "name", []uint32{1, 300}, []byte("rest")}
	body := wirefmt.Append([]byte("before"), &m)[len("before"):]
	var got allFields
	if err := wirefmt.Decode(body, &got); err != nil || !reflect.DeepEqual(got, m) {
		t.Errorf("%+v is read as %+v, %v", m, got, err)
	}
	for n := range len(body) - len(m.Rest) {
		if err := wirefmt.Decode(body[:n], new(allFields)); !errors.Is(err, wirefmt.ErrMalformed) {
			t.Errorf("the first %d bytes: %v", n, err)
		}
	}
}

// messageFunc adapts a function to wirefmt.Message.
type messageFunc func(*wirefmt.Coder)

func (f messageFunc) Fields(c *wirefmt.Coder) { f(c) }

func TestMalformed(t *testing.T) {
	t.Parallel()
	var small uint8
	var flag bool
	var text string
	var list []uint64
	var limit int64
	number := func(v *uint64, c *wirefmt.Coder) { wirefmt.Uint(c, v) }
	for _, c := range []struct {
		name, body string
		read       messageFunc
		want       string
	}{
		{"too large", "\x80\x02", func(c *wirefmt.Coder) { wirefmt.Uint(c, &small) }, "256 is too large"},
		{"above its limit", "\x0b", func(c *wirefmt.Coder) { wirefmt.Int(c, &limit, 10) }, "11 is too large"},
		{"negative", "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", func(c *wirefmt.Coder) { wirefmt.Int(c, &limit, 1<<62) }, "is too large"},
		{"out of order", "\x02\x05\x05", func(c *wirefmt.Coder) {
			wirefmt.List(c, &list, 2, 1, number)
			wirefmt.Ascending(c, list, cmp.Compare[uint64])
		}, "not strictly ascending"},
		{"overlong", "\x81\x00", func(c *wirefmt.Coder) { wirefmt.Uint(c, &small) }, "longer than it needs to be"},
		{"endless", strings.Repeat("\xff", 11), func(c *wirefmt.Coder) { wirefmt.Uint(c, &small) }, "truncated"},
		{"no bool", "\x02", func(c *wirefmt.Coder) { c.Bool(&flag) }, "neither true nor false"},
		{"long text", "\x03abc", func(c *wirefmt.Coder) { c.Text(&text, 2) }, "length of 3"},
		{"announced text", "\x03ab", func(c *wirefmt.Coder) { c.Text(&text, 99) }, "length of 3"},
		{"long list", "\x03\x01\x01\x01", func(c *wirefmt.Coder) { wirefmt.List(c, &list, 2, 1, number) }, "length of 3"},
		{"announced list", "\xff\xff\x03\x01", func(c *wirefmt.Coder) { wirefmt.List(c, &list, 1<<20, 1, number) }, "length of 65535"},
		{"too much", "\x01\x01", func(c *wirefmt.Coder) { wirefmt.Uint(c, &small) }, "1 trailing bytes"},
		{"the first error", "\x02", func(c *wirefmt.Coder) { c.Bool(&flag); c.Text(&text, 2) }, "neither true nor false"},
	} {
		err := wirefmt.Decode([]byte(c.body), c.read)
		if !errors.Is(err, wirefmt.ErrMalformed) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

// Using a coder directly does not allocate.
func TestAllocations(t *testing.T) {
	m := allFields{Large: 5}
	buf := make([]byte, 0, 64)
	if n := testing.AllocsPerRun(100, func() {
		c := wirefmt.To(buf)
		wirefmt.Uint(&c, &m.Large)
		c.Array(m.ID[:])
		c = wirefmt.From(c.Written())
		wirefmt.Uint(&c, &m.Large)
		c.Array(m.ID[:])
		if c.End() != nil {
			t.Fatal("decoding failed")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
