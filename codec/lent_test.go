package codec

import (
	"bytes"
	"testing"
)

// DecodeLent aliases the input for each []byte, and copies strings.
func TestDecodeLent(t *testing.T) {
	t.Parallel()
	type page struct {
		Title string
		Body  []byte
		Notes [][]byte
	}
	body := bytes.Repeat([]byte("x"), 1000)
	checkLent(t, Must(For[[]byte]()), body, func(v []byte) [][]byte { return [][]byte{v} })
	checkLent(t, Must(For[[]byte]()), nil, func(v []byte) [][]byte { return nil })
	checkLent(t, Raw[[]byte](), body, func(v []byte) [][]byte { return [][]byte{v} })
	checkLent(t, Raw[[]byte](), nil, func(v []byte) [][]byte { return nil })
	got := checkLent(t, Must(For[page]()), page{"title", body, [][]byte{{1}, {2, 3}}}, func(v page) [][]byte { return append(v.Notes, v.Body) })
	if got.Title != "title" {
		t.Errorf("a string changes with the input: %q", got.Title)
	}
}

// checkLent decodes an encoding of v, overwrites the input, and checks that the slices returned by parts alias the
// input.
func checkLent[T any](t *testing.T, c Codec[T], v T, parts func(T) [][]byte) (got T) {
	t.Helper()
	src, err := c.Append(nil, &v)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.(interface{ DecodeLent([]byte, *T) error }).DecodeLent(src, &got); err != nil {
		t.Fatal(err)
	}
	if again, err := c.Append(nil, &got); err != nil || !bytes.Equal(again, src) {
		t.Errorf("%T: %x was encoded again as %x, %v", v, src, again, err)
	}
	for i := range src {
		src[i] = 'z'
	}
	for _, part := range parts(got) {
		if len(part) == 0 || !bytes.Equal(part, bytes.Repeat([]byte("z"), len(part))) || cap(part) != len(part) {
			t.Errorf("%T: %x (spare capacity %d) does not alias the input", v, part, cap(part)-len(part))
		}
	}
	return got
}
