package backup

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
)

// An increment and its base assemble to the complete backup, whose size and hash are predicted correctly.
func TestAssemble(t *testing.T) {
	var contents [][]byte
	var refs []snap.PartRef
	for i, size := range []int{chunkSize, 0, 2*chunkSize + 1, 7} {
		data := bytes.Repeat([]byte{byte(i)}, size)
		contents, refs = append(contents, data), append(refs, snap.PartRef{Key: uint64(i), Size: int64(size), Hash: id.ID(snap.HashOf(data))})
	}
	file := func(parts, named int) ([]byte, *Header) {
		var out bytes.Buffer
		h := &Header{Index: 300, State: true, Parts: parts, Increment: named > 0}
		w, _ := NewWriter(&out, h)
		for i, ref := range refs[:parts] {
			if i < named {
				w.WritePartRef(ref)
			} else {
				w.WritePart(ref, func(w io.Writer) error { _, err := w.Write(contents[i]); return err })
			}
		}
		w.Write([]byte("state"))
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		return out.Bytes(), h
	}
	base, _ := file(3, 0)
	increment, _ := file(4, 3)
	whole, h := file(4, 0)
	if size, err := Size(h, refs, 5); err != nil || size != int64(len(whole)) {
		t.Errorf("Size = %d, %v; want %d", size, err, len(whole))
	}
	if s, err := Check(bytes.NewReader(whole)); err != nil || s.Digest != (Digest{int64(len(whole)), blake3.Sum256(whole)}) {
		t.Errorf("Check = %+v, %v", s, err)
	}
	if _, err := NewReader(bytes.NewReader(increment)); !errors.Is(err, ErrFormat) {
		t.Errorf("reading an increment as a backup: %v", err)
	}
	offsets, err := IndexParts(bytes.NewReader(base))
	if err != nil {
		t.Fatal(err)
	}
	named := func(w io.Writer, ref snap.PartRef) error {
		return CopyPart(w, bytes.NewReader(base), offsets[ref.Hash], ref)
	}
	var got bytes.Buffer
	if err := Assemble(&got, bytes.NewReader(increment), named); err != nil || !bytes.Equal(got.Bytes(), whole) {
		t.Errorf("the assembled backup differs: %v", err)
	}
	base[len(base)/2] ^= 1
	if err := Assemble(io.Discard, bytes.NewReader(increment), named); !errors.Is(err, ErrFormat) {
		t.Errorf("assembling with a damaged base: %v", err)
	}
}
