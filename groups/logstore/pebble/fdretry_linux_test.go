package pebble_test

import (
	"log/slog"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// logWatch is a log writer that closes seen when a line first contains text.
type logWatch struct {
	text string
	once sync.Once
	seen chan struct{}
}

func (w *logWatch) Write(p []byte) (int, error) {
	if strings.Contains(string(p), w.text) {
		w.once.Do(func() { close(w.seen) })
	}
	return len(p), nil
}

// The process reaches its open file limit while the store needs another file. The store waits, and continues once a
// descriptor is free.
func TestProcessOutOfDescriptors(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for seconds")
	t.Parallel()
	if !inSubprocess() {
		runInSubprocess(t) // The limit applies to the whole process.
		return
	}
	out := &logWatch{text: "no file descriptor is free", seen: make(chan struct{})}
	s := open(t, t.TempDir(), pebble.WithMemTable(64<<10), pebble.WithLogger(slog.New(slog.NewTextHandler(out, nil))))
	l, n := openLog(t, s, group)
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	used, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: uint64(len(used)) - 1, Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	raised := make(chan error, 1)
	go func() {
		<-out.seen
		raised <- syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
	}()
	for i := range uint64(60) {
		put(t, l, n, logstore.Batch{Entries: entries(i+1, i+1, 1, strings.Repeat("x", 5000))})
	}
	if err := <-raised; err != nil {
		t.Fatal(err)
	}
	closeAll(t, l, s)
}
