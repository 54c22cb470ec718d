package backup

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
)

// backupWithParts returns a backup whose header announces the given number of parts.
func backupWithParts(t *testing.T, announced int, parts ...[]byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := NewWriter(&b, &Header{State: true, Parts: announced})
	if err != nil {
		t.Fatal(err)
	}
	for key, data := range parts {
		err = errors.Join(err, w.WritePart(snap.PartRef{Key: uint64(key), Size: int64(len(data))}, func(w io.Writer) error {
			_, err := w.Write(data)
			return err
		}))
	}
	_, failed := w.Write([]byte("state"))
	if err := errors.Join(err, failed, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestPartsRoundTrip(t *testing.T) {
	t.Parallel()
	want := [][]byte{[]byte("one"), {}, bytes.Repeat([]byte("x"), chunkSize), bytes.Repeat([]byte("y"), chunkSize+1)}
	b := backupWithParts(t, len(want), want...)
	if !bytes.HasPrefix(b, []byte("mosaik backup 2\n")) || !bytes.HasPrefix(backupWithParts(t, 0), []byte("mosaik backup 1\n")) {
		t.Error("only a backup with parts must have format 2")
	}
	r, err := NewReader(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	var got [][]byte
	err = r.ReadParts(func(_ snap.PartRef, content io.Reader) error {
		data, err := io.ReadAll(content)
		got = append(got, data)
		return err
	})
	if err != nil || !slices.EqualFunc(got, want, bytes.Equal) {
		t.Fatalf("read %d parts: %v", len(got), err)
	}
	if state, err := io.ReadAll(r); err != nil || string(state) != "state" {
		t.Errorf("the state is %q: %v", state, err)
	}
}

// A backup is rejected if any byte is changed, if it is truncated, or if it has too few or too many parts.
func TestDamagedParts(t *testing.T) {
	t.Parallel()
	verify := func(b []byte) error {
		r, err := NewReader(bytes.NewReader(b))
		if err == nil {
			_, err = r.Next()
		}
		return err
	}
	parts := [][]byte{[]byte("one"), []byte("two")}
	whole := backupWithParts(t, 2, parts...)
	if err := verify(whole); err != io.EOF {
		t.Fatal(err)
	}
	damaged := [][]byte{backupWithParts(t, 0, parts...), backupWithParts(t, 1, parts...), backupWithParts(t, 3, parts...)}
	for i := range whole {
		changed := bytes.Clone(whole)
		changed[i] ^= 3
		damaged = append(damaged, changed, whole[:i])
	}
	for i, b := range damaged {
		if err := verify(b); !errors.Is(err, ErrFormat) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}
