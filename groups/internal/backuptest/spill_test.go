package backuptest

import (
	"bufio"
	"errors"
	"io"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
)

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// A deleted collection uses no memory once the backup has copied it.
func TestCopiedCollectionIsFreed(t *testing.T) {
	const items = 200
	synctest.Test(t, func(t *testing.T) {
		s := startService(t, 1, true, nil)
		defer s.stop()
		s.fill(make(contents), events, 20)
		s.fill(make(contents), prices, items)
		b := pauseBackup(t, s.Node(0), 1)
		s.delete(prices)
		must(io.CopyN(io.Discard, b.pipe, (items+10)*itemSize)) // until the middle of the log
		time.Sleep(time.Minute)
		during := liveHeap()
		must(io.Copy(io.Discard, b.pipe))
		time.Sleep(time.Minute)
		if kept := during - liveHeap(); kept > 4<<20 {
			t.Errorf("the backup has kept %d bytes", kept)
		}
	})
}

// crampedStore has temporary files that run out of space in their last byte.
type crampedStore struct{ logstore.Store }

type crampedScratch struct{ logstore.Scratch }

type crampedWriter struct {
	logstore.ImageWriter
	room int64
}

func (s crampedStore) NewScratch() (logstore.Scratch, error) {
	scratch, err := s.Store.(logstore.Scratcher).NewScratch()
	return crampedScratch{scratch}, err
}

func (s crampedScratch) Create(name id.ID, size int64) (logstore.ImageWriter, error) {
	w, err := s.Scratch.Create(name, size)
	return &crampedWriter{w, size - 1}, err
}

func (w *crampedWriter) Write(p []byte) (int, error) {
	w.room -= int64(len(p))
	if w.room < 0 {
		return 0, logstore.ErrNoSpace
	}
	return w.ImageWriter.Write(p)
}

// pauseWithCrampedStore pauses a backup before it copies groups that change afterwards, and whose states cannot be moved.
func pauseWithCrampedStore[M groups.Machine[int, int, int]](s *service, store logstore.Store, count int, newMachine func() M) *pausedBackup {
	var all []*groups.Group[int, int, int]
	for range count {
		g := must(groups.Join(s.Node(0), groups.RandomKey(), newMachine, groups.WithStorage(crampedStore{store})))
		must(g.Execute(s.t.Context(), 0))
		all = append(all, g)
	}
	b := pauseBackup(s.t, s.Node(0), 1)
	for _, g := range all {
		must(g.Execute(s.t.Context(), 0))
	}
	return b
}

// The attempts for two states follow each other closely, but they free nothing.
func TestWriteDoesNotWaitForFailingMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := must(pebble.Open(t.TempDir(), pebble.WithReserve(1<<20)))
		defer store.Close()
		s := startService(t, 1, false, nil)
		defer s.stop()
		s.create(prices)
		b := pauseWithCrampedStore(s, store, 2, func() *blob { return &blob{views: new(atomic.Int32), delay: 100 * time.Millisecond} })
		s.heap.SetMiB(heapFull)
		time.Sleep(2 * time.Second) // the node notices it within a second
		written := make(chan error, 1)
		go func() { written <- s.add(prices, 1) }()
		select {
		case err := <-written:
			if !errors.Is(err, collections.ErrMemoryFull) {
				t.Errorf("the write returned %v", err)
			}
		case <-time.After(time.Minute):
			t.Error("the write is still waiting")
		}
		if err := b.finish(); err != nil {
			t.Error(err)
		}
	})
}

// carelessBlob has views that ignore the error of their last write.
type carelessBlob struct{ blob }

type carelessView struct{ blobView }

func (m *carelessBlob) Snapshot() (groups.View, error) {
	m.views.Add(1)
	return carelessView{blobView{m.blob}}, nil
}

func (v carelessView) WriteTo(w io.Writer) (int64, error) {
	out := bufio.NewWriterSize(w, blobSize/2+1)
	defer out.Flush()
	return v.blobView.WriteTo(struct{ io.Writer }{out})
}

func TestIncompleteFileDoesNotReplaceView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := must(pebble.Open(t.TempDir(), pebble.WithReserve(1<<20)))
		defer store.Close()
		s := startService(t, 1, false, nil)
		defer s.stop()
		b := pauseWithCrampedStore(s, store, 1, func() *carelessBlob { return &carelessBlob{blob{views: new(atomic.Int32)}} })
		s.heap.SetMiB(heapShort)
		time.Sleep(3 * time.Second)
		if err := b.finish(); err != nil || b.archive.Len() < blobSize {
			t.Errorf("the backup has %d bytes, and its state has %d: %v", b.archive.Len(), blobSize, err)
		}
	})
}
