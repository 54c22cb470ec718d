package pebble_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/groups/logstore"
)

// The WAL has its full size from the second write on, so a sync does not have to persist a new size. After a kill, the
// store opens with all writes despite the trailing zeros.
func TestLogIsAllocated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if f, err := os.Create(filepath.Join(t.TempDir(), "probe")); err != nil {
		t.Fatal(err)
	} else if err := syscall.Fallocate(int(f.Fd()), 0, 0, 1); err != nil {
		t.Skip("the file system does not support fallocate: ", err)
	} else {
		closeAll(t, f)
	}
	s := open(t, dir)
	l, n := openLog(t, s, group)
	size := func() int64 {
		path, _ := latestWAL(t, dir)
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	put(t, l, n, logstore.Batch{Entries: entries(1, 10, 1, "text"), State: state(1, 0, 0)})
	before := size()
	put(t, l, n, logstore.Batch{Entries: entries(11, 500, 1, "text"), State: state(1, 0, 0)})
	if after := size(); before != after {
		t.Errorf("the log has grown from %d to %d bytes", before, after)
	}
	left := t.TempDir()
	if err := os.CopyFS(left, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	closeAll(t, l, s)
	for range 2 { // The second iteration opens the store after a clean Close.
		s = open(t, left)
		l, _ = openLog(t, s, group)
		if last, err := l.LastIndex(); last != 500 || err != nil {
			t.Errorf("the log ends at %d, %v; want 500", last, err)
		}
		closeAll(t, l, s)
	}
}
