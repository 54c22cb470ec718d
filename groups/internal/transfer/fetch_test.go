package transfer

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Responses are validated before memory is allocated for them.
func TestReadResponse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		bytes []byte
		reply snap.Status
		want  string
		err   error // expected error if fails is set
		fails bool
	}{
		{name: "a chunk", bytes: []byte{0, 0, 0, 4, 0, 'a', 'b', 'c'}, want: "abc"},
		{name: "an empty chunk", bytes: []byte{0, 0, 0, 1, 0}},
		{name: "a rejection", bytes: []byte{0, 0, 0, 1, 3}, reply: snap.StatusRejected},
		{name: "nothing", fails: true, err: io.EOF},
		{name: "half a header", bytes: []byte{0, 0, 0}, fails: true, err: io.ErrUnexpectedEOF},
		{name: "half a chunk", bytes: []byte{0, 0, 0, 4, 0, 'a'}, fails: true, err: io.ErrUnexpectedEOF},
		{name: "too large", bytes: []byte{255, 255, 255, 255, 0}, fails: true, err: &link.CloseError{Code: link.CodeFrameTooLarge}},
		{name: "without a status", bytes: []byte{0, 0, 0, 0, 0}, fails: true, err: errMalformedResponse},
		{name: "an unknown status", bytes: []byte{0, 0, 0, 1, 4}, fails: true, err: errMalformedResponse},
		{name: "a rejection with bytes", bytes: []byte{0, 0, 0, 2, 3, 1}, fails: true, err: errMalformedResponse},
	} {
		status, got, err := readResponse(bytes.NewReader(c.bytes), new(sync.Pool))
		if c.fails {
			if !errors.Is(err, c.err) {
				t.Errorf("%s: %v", c.name, err)
			}
		} else if err != nil || status != c.reply || string(got) != c.want {
			t.Errorf("%s: %v %q %v", c.name, status, got, err)
		}
	}
}

// A buffer that is returned to the pool is reused.
func TestReadResponseReusesBuffers(t *testing.T) {
	buffers := new(sync.Pool)
	frame := append([]byte{0, 16, 0, 1, 0}, make([]byte, 1<<20)...)
	allocs := testing.AllocsPerRun(20, func() {
		_, b, err := readResponse(bytes.NewReader(frame), buffers)
		if err != nil {
			t.Fatal(err)
		}
		buffers.Put(&b)
	})
	if allocs > 5 {
		t.Errorf("%v allocations for a chunk", allocs)
	}
}

// unopenableImages is a snapshot store whose Open fails.
type unopenableImages struct{ logstore.Images }

func (unopenableImages) Open(uint64) (logstore.Image, error) {
	return nil, errors.New("too many open files")
}

// A fetched snapshot that cannot be opened is not served, but stays registered until the engine drops it.
func TestUnopenedSnapshotStaysRegistered(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		store := unopenableImages{durableImages{memoryImages(t)}}
		a, b := w.member("state", memoryImages(t)), w.member("", store)
		a.snapshots.Take(firstMarker(7))
		b.sources = []*testMember{a}
		root := a.event(t, Written).Root
		b.snapshots.Fetch(core.Fetch{ID: 5, Index: 7, Root: root})
		if ev := b.event(t, Fetched); ev.Err != nil {
			t.Fatal(ev.Err)
		}
		b.snapshots.Prepared(&core.Install{Fetch: 5, Marker: 1})
		b.snapshots.Wait()
		if _, status := b.snapshots.open(root); status != snap.StatusNotFound {
			t.Errorf("status %v", status)
		}
		b.snapshots.Drop(1)
		b.snapshots.Wait()
		if list, _ := store.List(); len(list) > 0 {
			t.Errorf("the store still has %v", list)
		}
	})
}
