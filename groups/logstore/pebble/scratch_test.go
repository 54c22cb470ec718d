package pebble_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
)

// Temporary files stay above the reserve, and the next start removes those that were not closed.
func TestScratch(t *testing.T) {
	t.Parallel()
	mem := vfs.NewMem()
	mem.TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 1 << 30, AvailBytes: 10 << 20})
	s := open(t, "store", pebble.WithFS(mem), pebble.WithReserve(8<<20))
	scratch, err := s.(logstore.Scratcher).NewScratch()
	if err != nil {
		t.Fatal(err)
	}
	name := id.Random()
	if _, err := scratch.Create(name, 2<<20); !errors.Is(err, logstore.ErrNoSpace) {
		t.Errorf("creating a file that reaches the reserve returned %v", err)
	}
	w, err := scratch.Create(name, 1)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(make([]byte, 2<<20)); !errors.Is(err, logstore.ErrNoSpace) {
		t.Errorf("a write that reaches the reserve returned %v", err)
	}
	if err := errors.Join(w.Commit(nil), s.Close()); err != nil {
		t.Fatal(err)
	}
	defer open(t, "store", pebble.WithFS(mem)).Close()
	if _, err := scratch.Open(name); !errors.Is(err, logstore.ErrNoImage) {
		t.Errorf("after a restart, opening the file returned %v", err)
	}
}

// A backup can outlive the store of a closed collection. That store neither measures its free space nor locks its directory.
func TestScratchOfClosedStore(t *testing.T) {
	t.Parallel()
	s := open(t, "store", pebble.WithFS(vfs.NewMem()))
	scratch, err := s.(logstore.Scratcher).NewScratch()
	if err != nil {
		t.Fatal(err)
	}
	defer scratch.Close()
	w, err := scratch.Create(id.Random(), 1)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Abort()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write([]byte{1}); !errors.Is(err, logstore.ErrClosed) {
		t.Errorf("Write returned %v", err)
	}
	if _, err := s.(logstore.Scratcher).NewScratch(); !errors.Is(err, logstore.ErrClosed) {
		t.Errorf("NewScratch returned %v", err)
	}
}
