package pebble_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
)

// A store that is waiting for space can be closed, and then has all acknowledged entries.
func TestCloseWhileWaitingForSpace(t *testing.T) {
	t.Parallel()
	if !inSubprocess() {
		runInSubprocess(t)
		return
	}
	mem := vfs.NewMem()
	mem.TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 1 << 30})
	f := &faults{err: ostest.ErrNoSpace, match: func(op errorfs.Op) bool { return op.Kind == errorfs.OpFileWrite }}
	s := open(t, "store", pebble.WithFS(errorfs.Wrap(mem, f)))
	l, n := openLog(t, s, group)
	put(t, l, n, logstore.Batch{Entries: entries(1, 4, 1, "acknowledged")})
	acknowledged, _ := l.LastIndex()
	f.on.Store(true)
	if _, _, err := l.Submit(logstore.Batch{Entries: entries(acknowledged+1, acknowledged+3, 1, "waiting")}); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); !errors.Is(err, logstore.ErrNoSpace) {
		t.Errorf("closing the log returned %v", err)
	}
	if _, err := s.Open(group, nil); !errors.Is(err, logstore.ErrOpen) {
		t.Errorf("opening a log with queued writes returned %v", err)
	}
	if err := s.Close(); !errors.Is(err, ostest.ErrNoSpace) {
		t.Errorf("closing the store returned %v", err)
	}
	s = open(t, "store", pebble.WithFS(mem))
	l, _ = openLog(t, s, group)
	defer closeAll(t, l, s)
	if last, _ := l.LastIndex(); last != acknowledged {
		t.Errorf("the log ends at %d, want %d", last, acknowledged)
	}
}

// The reserve includes the space for a second copy of the largest image, unless that copy exists.
func TestReserveCoversTheLargestImage(t *testing.T) {
	t.Parallel()
	mem := vfs.NewMem()
	mem.TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 1 << 30, AvailBytes: 11 << 20})
	s := open(t, "store", pebble.WithFS(mem), pebble.WithReserve(10<<20))
	l, _ := openLog(t, s, group)
	defer closeAll(t, l, s)
	for index, want := range []logstore.Space{{Reserve: 12 << 20, Full: true}, {Reserve: 10 << 20}} {
		w, err := l.Images().Create(uint64(index + 1))
		if err == nil {
			_, err = w.Write(make([]byte, 2<<20))
		}
		if err := errors.Join(err, w.Commit(nil)); err != nil {
			t.Fatal(err)
		}
		if got := pebble.MeasureSpace(s); got.Reserve != want.Reserve || got.Full != want.Full {
			t.Errorf("with %d images, the space is %+v", index+1, got)
		}
	}
}
