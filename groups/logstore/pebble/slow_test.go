package pebble_test

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// gate blocks syncs of the WAL while it is shut.
type gate struct {
	shut atomic.Bool
	open chan struct{}
}

func (g *gate) MaybeError(op errorfs.Op) error {
	sync := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSyncTo
	if sync && strings.HasSuffix(op.Path, ".log") && g.shut.Load() {
		<-g.open
	}
	return nil
}

func (*gate) String() string { return "gate" }

// lines is a log writer that sends each line to a channel.
type lines chan string

func (l lines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

// A slow write is logged while it is in progress, and again when it finishes.
func TestSlowDiskIsReported(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		g, log := &gate{open: make(chan struct{})}, make(lines, 100)
		s := open(t, "store", pebble.WithFS(errorfs.Wrap(vfs.NewMem(), g)), pebble.WithSlow(20*time.Millisecond),
			pebble.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
		l, n := openLog(t, s, group)
		wait := func(text string) {
			t.Helper()
			for deadline := time.After(time.Minute); ; {
				select {
				case line := <-log:
					if strings.Contains(line, text) {
						return
					}
				case <-deadline:
					t.Fatalf("no log line with %q", text)
				}
			}
		}
		g.shut.Store(true)
		seq, safe, err := l.Submit(logstore.Batch{Begin: position(1, 1), Entries: entries(2, 5, 1, "x"), State: state(1, 7, 1)})
		if err != nil || safe {
			t.Fatalf("submit: safe=%v, %v", safe, err)
		}
		wait("a write is still in progress")
		g.shut.Store(false)
		close(g.open)
		if err := n.wait(seq); err != nil {
			t.Fatal(err)
		}
		wait("the slow write has finished")
		closeAll(t, l, s)
	})
}

// Close fails in time while a sync hangs, and finishes once the disk responds.
func TestCloseWhileSyncHangs(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		g := &gate{open: make(chan struct{})}
		s := open(t, "store", pebble.WithFS(errorfs.Wrap(vfs.NewMem(), g)))
		l, _ := openLog(t, s, group)
		g.shut.Store(true)
		if _, _, err := l.Submit(logstore.Batch{Record: []byte("record")}); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(11*time.Second, func() { close(g.open) })
		if err := s.Close(); err == nil || errors.Is(err, logstore.ErrClosed) || !strings.Contains(err.Error(), "a write is stuck") {
			t.Errorf("close during the hang: %v", err)
		}
		if err := s.Close(); err != nil {
			t.Errorf("close after the hang: %v", err)
		}
	})
}
