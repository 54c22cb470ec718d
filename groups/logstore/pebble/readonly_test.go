package pebble_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
)

// readTree returns the contents of all files below a directory, by path.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	out := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		out[path] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// A read-only store never changes its directory, even if it is written to, and needs no free disk space.
func TestReadOnly(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := open(t, dir)
	l, n := openLog(t, s, group)
	put(t, l, n, logstore.Batch{State: state(1, 3, 1), Entries: entries(1, 3, 1, "x"), Record: []byte("me")})
	w, err := l.Images().Create(7)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(w, "image")
	if err := w.Commit([]byte("meta")); err != nil {
		t.Fatal(err)
	}
	if _, err := pebble.Open(dir, pebble.ReadOnly()); !errors.Is(err, logstore.ErrLocked) {
		t.Errorf("a store in use: %v", err)
	}
	closeAll(t, l, s)
	before := readTree(t, dir)

	full := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpLock {
			return ostest.ErrNoSpace
		}
		return nil
	}))
	s = open(t, dir, pebble.WithFS(full), pebble.ReadOnly())
	l, n = openLog(t, s, group)
	if last, _ := l.LastIndex(); last != 3 || string(l.Record()) != "me" {
		t.Errorf("last entry %d, record %q", last, l.Record())
	}
	im, err := l.Images().Open(7)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := io.ReadAll(io.NewSectionReader(im, 0, im.Size())); string(b) != "image" {
		t.Errorf("image %q, %v", b, err)
	}
	put(t, l, n, logstore.Batch{Entries: entries(4, 2, 1, "y"), Record: []byte("other")})
	if err := l.Images().Drop(7); err != nil {
		t.Error(err)
	}
	if list, err := l.Images().List(); len(list) > 0 {
		t.Errorf("images %v, %v", list, err)
	}
	closeAll(t, im, l, s)
	if after := readTree(t, dir); !maps.Equal(before, after) {
		t.Errorf("files %v have become %v", sizes(before), sizes(after))
	}
	s = open(t, dir)
	l, _ = openLog(t, s, group)
	if last, _ := l.LastIndex(); last != 3 || string(l.Record()) != "me" {
		t.Errorf("afterwards the last entry is %d, the record %q", last, l.Record())
	}
	closeAll(t, l, s)
}

func sizes(files map[string]string) map[string]int {
	out := make(map[string]int)
	for n, b := range files {
		out[filepath.Base(n)] = len(b)
	}
	return out
}

// A read-only store reports a directory that it cannot list, even if it has written to that directory in memory.
func TestReadOnlyReportsFailedListing(t *testing.T) {
	t.Parallel()
	f := &faults{err: syscall.EIO, match: func(op errorfs.Op) bool { return op.Kind == errorfs.OpList }}
	s := open(t, t.TempDir(), pebble.WithFS(errorfs.Wrap(vfs.Default, f)), pebble.ReadOnly())
	l, _ := openLog(t, s, group)
	defer closeAll(t, l, s)
	w, err := l.Images().Create(7)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Abort()
	f.on.Store(true)
	defer f.on.Store(false)
	if list, err := l.Images().List(); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, %v", list, err)
	}
}
