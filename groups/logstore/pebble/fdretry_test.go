package pebble_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// needsDescriptor reports whether an operation fails when no file descriptor is free.
func needsDescriptor(op errorfs.Op) bool {
	switch op.Kind {
	case errorfs.OpCreate, errorfs.OpOpen, errorfs.OpOpenDir, errorfs.OpReuseForWrite, errorfs.OpList, errorfs.OpLock:
		return true
	}
	return false
}

// Each operation that needs a file descriptor fails twice. The store still opens and writes WALs, tables and images.
func TestDescriptorShortageIsRetried(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for seconds")
	t.Parallel()
	for _, none := range []error{syscall.EMFILE, syscall.ENFILE} {
		t.Run(none.Error(), func(t *testing.T) {
			t.Parallel()
			var mu sync.Mutex // guards met
			attempts := make(map[string]int)
			fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if !needsDescriptor(op) {
					return nil
				}
				mu.Lock()
				defer mu.Unlock()
				at := fmt.Sprint(op.Kind, op.Path)
				attempts[at]++
				if attempts[at] <= 2 {
					return &os.PathError{Op: "open", Path: op.Path, Err: none}
				}
				return nil
			}))
			for round := range 2 {
				s := open(t, "store", pebble.WithFS(fs), pebble.WithMemTable(64<<10))
				l, n := openLog(t, s, group)
				for i := range uint64(40) {
					at := uint64(round)*40 + i + 1
					put(t, l, n, logstore.Batch{Entries: entries(at, at, 1, string(make([]byte, 5000)))})
				}
				w, err := l.Images().Create(7)
				if err == nil {
					err = w.Commit(nil)
				}
				if err != nil {
					t.Fatal(err)
				}
				im, err := l.Images().Open(7)
				if err != nil {
					t.Fatal(err)
				}
				closeAll(t, im, l, s)
			}
			if len(attempts) < 20 {
				t.Errorf("only %d operations took a descriptor", len(attempts))
			}
		})
	}
}

// If no file descriptor becomes free, Open reports that error rather than ErrLocked or ErrCorrupt.
func TestOutOfDescriptors(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		var none atomic.Bool
		none.Store(true)
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if none.Load() && needsDescriptor(op) {
				return &os.PathError{Op: "open", Path: op.Path, Err: syscall.EMFILE}
			}
			return nil
		}))
		_, err := pebble.Open("store", pebble.WithFS(fs), pebble.WithFileWait(50*time.Millisecond))
		if !errors.Is(err, syscall.EMFILE) || errors.Is(err, logstore.ErrLocked) || errors.Is(err, logstore.ErrCorrupt) {
			t.Errorf("open: %v", err)
		}
		none.Store(false)
		closeAll(t, open(t, "store", pebble.WithFS(fs)))
	})
}

// heldFS simulates a lock that another process holds until a given time.
type heldFS struct {
	vfs.FS
	until time.Time
}

func (f heldFS) Lock(name string) (io.Closer, error) {
	if time.Now().Before(f.until) {
		return nil, pebble.ErrLockHeld
	}
	return f.FS.Lock(name)
}

// A killed process holds the lock for a moment longer, so Open waits for it.
func TestLockOfKilledProcess(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		closeAll(t, open(t, "store", pebble.WithFS(heldFS{vfs.NewMem(), time.Now().Add(200 * time.Millisecond)})))
		if _, err := pebble.Open("store", pebble.WithFS(heldFS{vfs.NewMem(), time.Now().Add(time.Hour)})); !errors.Is(err, logstore.ErrLocked) {
			t.Errorf("a store that is in use: %v", err)
		}
	})
}
