package pebble_test

import (
	"errors"
	"math"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
)

// opFault fails one kind of operation, either every time or every other time.
type opFault struct {
	kind      errorfs.OpKind
	err       error
	alternate bool
	calls     atomic.Int64
}

func (f *opFault) MaybeError(op errorfs.Op) error {
	if op.Kind != f.kind || f.calls.Add(1)%2 == 0 && f.alternate {
		return nil
	}
	return f.err
}

func (*opFault) String() string { return "opFault" }

// Harmless errors, such as a failed preallocation or an interrupted system call, do not fail the store.
func TestHarmlessErrors(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]*opFault{
		"ENOSPC in preallocation":   {kind: errorfs.OpFilePreallocate, err: ostest.ErrNoSpace},
		"EINTR in preallocation":    {kind: errorfs.OpFilePreallocate, err: syscall.EINTR},
		"EINTR in disk usage query": {kind: errorfs.OpGetDiskUsage, err: syscall.EINTR},
		"EINTR in sync":             {kind: errorfs.OpFileSyncData, err: syscall.EINTR, alternate: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := open(t, t.TempDir(), pebble.WithFS(errorfs.Wrap(vfs.Default, f)), pebble.WithMemTable(256<<10))
			l, n := openLog(t, s, group)
			text := strings.Repeat("x", 20_000)
			for i := uint64(1); i <= 100; i++ {
				put(t, l, n, logstore.Batch{Entries: entries(i, i, 1, text), State: state(1, 0, i-1)})
			}
			closeAll(t, l, s)
			if f.calls.Load() == 0 {
				t.Error("the error was never injected")
			}
		})
	}
}

// hangingManifest blocks the next sync of the manifest and then fails it.
type hangingManifest struct {
	armed   atomic.Bool
	once    sync.Once
	reached chan struct{}
	release chan struct{}
}

func (*hangingManifest) String() string { return "hangingManifest" }

func (h *hangingManifest) MaybeError(op errorfs.Op) error {
	if h.armed.Load() && strings.Contains(op.Path, "MANIFEST") && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
		h.once.Do(func() { close(h.reached) })
		<-h.release
		return syscall.EIO
	}
	return nil
}

// Metrics can be scraped while the disk hangs. When the disk then fails, the logs are notified.
func TestMetricsWhileTheDiskHangs(t *testing.T) {
	t.Parallel()
	if !inSubprocess() {
		runInSubprocess(t) // A failed database hangs, which leaks goroutines.
		return
	}
	h, reg := &hangingManifest{reached: make(chan struct{}), release: make(chan struct{})}, prometheus.NewRegistry()
	s := open(t, "store", pebble.WithFS(errorfs.Wrap(vfs.NewMem(), h)), pebble.WithMemTable(256<<10), pebble.WithMetrics(reg))
	l, n := openLog(t, s, group)
	h.armed.Store(true)
	text := strings.Repeat("x", 20_000)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for i := uint64(1); ; i++ {
			if _, _, err := l.Submit(logstore.Batch{Entries: entries(i, i, 1, text), State: state(1, 0, i-1)}); err != nil {
				return
			}
		}
	}()
	<-h.reached
	mustNotHang := func(what string, do func()) {
		t.Helper()
		done := make(chan struct{})
		go func() { defer close(done); do() }()
		select {
		case <-done:
		case <-time.After(30 * time.Second):
			t.Fatal(what + " hangs")
		}
	}
	mustNotHang("a scrape", func() { reg.Gather() })
	close(h.release)
	mustNotHang("the failure notification", func() {
		if err := n.wait(math.MaxUint64); !errors.Is(err, syscall.EIO) {
			t.Errorf("notified with %v", err)
		}
	})
	<-ended
	mustNotHang("Close", func() { s.Close() })
}

// Open removes the obsolete markers of a process that crashed while it updated the WAL inventory.
func TestLeftoverMarkers(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	closeAll(t, open(t, "store", pebble.WithFS(fs)))
	markers := func() (found []string) {
		names, err := fs.List("store")
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range names {
			if strings.HasPrefix(n, "marker.logs.") {
				found = append(found, n)
			}
		}
		return found
	}
	for _, n := range []string{"marker.logs.000000.0", "marker.logs.000000.0-1"} {
		f, err := fs.Create(filepath.Join("store", n), vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		closeAll(t, f)
	}
	closeAll(t, open(t, "store", pebble.WithFS(fs)))
	if found := markers(); len(found) != 1 {
		t.Errorf("markers %q", found)
	}
}

// If a store is closed before its logs, their reads and writes fail with ErrClosed.
func TestClosedBeforeItsLogs(t *testing.T) {
	t.Parallel()
	s := open(t, t.TempDir(), pebble.WithTail(1))
	l, n := openLog(t, s, group)
	put(t, l, n, logstore.Batch{Begin: position(1, 1), Entries: entries(2, 200, 1, strings.Repeat("x", 1000)), State: state(1, 7, 1)})
	put(t, l, n, logstore.Batch{Entries: entries(201, 201, 1, "x")})
	reading, end := make(chan struct{}), make(chan error)
	go func() {
		for i := 0; ; i++ {
			if _, err := l.Entries(2, 100, math.MaxUint64); err != nil {
				end <- err
				return
			}
			if i == 0 {
				close(reading)
			}
		}
	}()
	<-reading
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if err := <-end; !errors.Is(err, logstore.ErrClosed) {
		t.Errorf("a read after Close: %v", err)
	}
	for what, err := range map[string]error{
		"Term": func() error { _, err := l.Term(3); return err }(), "Compact": l.Compact(3), "Close": l.Close(),
		"Groups": func() error { _, err := s.(logstore.Lister).Groups(); return err }(),
		"Submit": func() error { _, _, err := l.Submit(logstore.Batch{Entries: entries(202, 202, 1, "x")}); return err }(),
	} {
		if !errors.Is(err, logstore.ErrClosed) {
			t.Errorf("%s after Close: %v", what, err)
		}
	}
}
