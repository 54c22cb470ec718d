package pebble_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

const bulkySize = 4 << 20

// bulky is a state machine with a snapshot of bulkySize bytes. Restore pauses in the middle until resume is closed.
type bulky struct {
	*counters
	resume <-chan struct{}
}

func (bulky) Snapshot() (groups.View, error) { return groups.BytesView(make([]byte, bulkySize)), nil }

func (b bulky) Restore(r io.Reader) error {
	_, err := io.CopyN(io.Discard, r, bulkySize/2)
	<-b.resume
	_, rest := io.Copy(io.Discard, r)
	return errors.Join(err, rest)
}

// logBuffer collects the log of a node. It is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// take returns the log since the last call.
func (l *logBuffer) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.text.Next(l.text.Len()))
}

// While a member loads a restored backup or its own snapshot, its status has the share that it has read. It warns beforehand if the
// data of all loading groups does not fit, and starts anyway.
func TestLoadReportsShareAndMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		check := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		keys := []groups.Key{groups.RandomKey(), groups.RandomKey()}
		join := func(node *mosaik.Network, resume <-chan struct{}, opts ...groups.Option) (all []*groups.Group[string, string, map[string]int]) {
			for _, key := range keys {
				g, err := groups.Join(node, key, func() bulky { return bulky{newCounters(), resume} }, opts...)
				check(g, err)
				all = append(all, g)
			}
			return all
		}
		net, dir := vtime.Net(t, 1), t.TempDir()
		for _, g := range join(net.Node(0), nil) {
			check(g.Execute(t.Context(), "a"))
		}
		check(backup.WriteDir(t.Context(), net.Node(0), dir))
		net.Close(0)
		store := open(t, t.TempDir())
		defer store.Close()
		saved, err := backup.Open(dir)
		check(saved, err)
		defer saved.Close()
		check(groups.RestoreAll(t.Context(), store, saved, groups.RestoreOptions{}))

		var heap memorytest.Heap
		var log logBuffer
		net.Add(heap.Option, mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		for _, c := range []struct {
			name    string
			heapMiB int64 // the capacity is 195 MiB
			warns   bool
		}{
			{"a backup", 194, true},
			{"snapshots that fit", 180, false},
			{"snapshots that fit only singly", 190, true},
		} {
			heap.SetMiB(c.heapMiB)
			paused, resume := context.WithCancel(t.Context())
			defer resume()
			members := join(net.Node(1), paused.Done(), groups.WithStorage(store))
			hasShare := func(share string) bool {
				g := net.Node(1).Status().Groups[0]
				return strings.Contains(g.Reason+strings.Join(g.Notes, ""), "restoring a snapshot: read "+share)
			}
			net.WaitFor("the share of "+c.name, func() bool { return hasShare("50% of 4.0 MiB") || hasShare("51% of 4.0 MiB") })
			time.Sleep(time.Second) // for the other group
			text := log.take()
			if warned := strings.Contains(text, "does not fit"); warned != c.warns || !strings.Contains(text, `size="4.0 MiB" memory_limit="256 MiB"`) {
				t.Errorf("%s: want the size and the limit, and a warning: %t\n%s", c.name, c.warns, text)
			}
			resume()
			for _, g := range members {
				check(g.Execute(t.Context(), "a"))
			}
			if hasShare("") {
				t.Errorf("%s: the status still has a share", c.name)
			}
			net.Close(1)
			log.take()
			net.Restart(1)
		}
	})
}
