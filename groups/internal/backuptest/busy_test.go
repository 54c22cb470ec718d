package backuptest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// Heap sizes in MiB under the limit of package memorytest.
const heapFree, heapShort, heapFull = 100, 170, 200

var (
	prices = metastore.Key{Kind: "map", Name: "prices"}
	events = metastore.Key{Kind: "log", Name: "events"}
)

// withAndWithoutStore runs a test in virtual time, once for each kind of node.
func withAndWithoutStore(t *testing.T, test func(t *testing.T, durable bool)) {
	for name, durable := range map[string]bool{"store": true, "memory": false} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, durable) }) })
	}
}

// The collections are deleted and created again before the backup reaches them, and in the middle of a map or a log's part.
func TestDeletionDuringBackup(t *testing.T) {
	const items = 20
	withAndWithoutStore(t, func(t *testing.T, durable bool) {
		s, want := startService(t, 1, durable, nil), make(contents)
		defer s.stop()
		s.fill(want, prices, items)
		s.fill(want, events, items)
		var backups []*pausedBackup
		for _, size := range []int64{1, items * itemSize / 2, items * itemSize * 3 / 2} {
			backups = append(backups, pauseBackup(t, s.Node(0), size))
		}
		s.warnings.take()
		start := time.Now()
		s.delete(prices)
		s.delete(events)
		if took, open := time.Since(start), len(s.Node(0).Status().Groups); took > time.Second || open != 1 {
			t.Errorf("the deletions took %v, and left %d groups open", took, open)
		}
		s.fill(make(contents), prices, 1)
		s.fill(make(contents), events, 1)
		time.Sleep(time.Minute)
		for _, b := range backups {
			if err := b.finish(); err != nil {
				t.Fatal(err)
			}
			if got := restore(t, b.archive.Bytes()); !got.equal(want) || len(b.manifest.Warnings()) > 0 {
				t.Errorf("restored %v with the warnings %q", got, b.manifest.Warnings())
			}
			if last := b.manifest.Groups[2].Name; last != "log events" {
				t.Errorf("the last group is %s", last)
			}
		}
		if warnings, files := s.warnings.take(), s.temporaryFiles(); warnings != "" || len(files) > 0 {
			t.Errorf("the node has logged %q, and has kept %q", warnings, files)
		}
	})
}

// blob has a constant state of several frames. Its views count themselves.
type blob struct {
	views  *atomic.Int32
	delay  time.Duration // of each 32 KiB that WriteTo writes
	unique bool          // each WriteTo writes other bytes, which violates the contract of a Snapshotter
}

type blobView struct{ blob }

const blobSize = 2 << 20

func (*blob) Signature() id.ID                   { return id.ID{2} }
func (*blob) Apply(groups.ApplyContext, int) int { return 0 }
func (*blob) Query(int) int                      { return 0 }
func (*blob) Restore(io.Reader) error            { return nil }
func (v blobView) Release()                      { v.views.Add(-1) }

func (m *blob) Snapshot() (groups.View, error) {
	m.views.Add(1)
	return blobView{*m}, nil
}

func (v blobView) WriteTo(w io.Writer) (size int64, err error) {
	var seed id.ID
	if v.unique {
		seed = id.Random()
	}
	for source := rand.NewChaCha8(seed); size < blobSize && err == nil; size += 32 << 10 {
		time.Sleep(v.delay)
		_, err = io.CopyN(w, source, 32<<10)
	}
	return size, err
}

// pauseInBlob pauses a backup in the middle of a group that changes afterwards.
func pauseInBlob(t *testing.T, net *mosaik.Network, m blob) (*groups.Group[int, int, int], *pausedBackup) {
	g := must(groups.Join(net, groups.RandomKey(), func() *blob { return new(m) }, groups.WithName("blob")))
	must(g.Execute(t.Context(), 0))
	b := pauseBackup(t, net, blobSize/2)
	must(g.Execute(t.Context(), 0))
	return g, b
}

func TestClosedGroupIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var views atomic.Int32
		g, b := pauseInBlob(t, testnet.Simulated(t, 1).Node(0), blob{views: &views})
		if err := g.Close(); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if views.Load() != 0 {
			t.Error("the backup has kept a view of the closed group")
		}
		if err := b.finish(); err == nil || !strings.Contains(err.Error(), "blob") || !strings.Contains(err.Error(), "was closed") {
			t.Errorf("the backup returned %v", err)
		}
	})
}

// A node with a store releases the view before the memory is full. Any other node names the backup when it rejects writes.
func TestSlowBackupAndShortMemory(t *testing.T) {
	withAndWithoutStore(t, func(t *testing.T, durable bool) {
		s := startService(t, 1, durable, nil)
		defer s.stop()
		s.create(prices)
		var views atomic.Int32
		s.heap.SetMiB(heapFree)
		_, b := pauseInBlob(t, s.Node(0), blob{views: &views})
		time.Sleep(time.Minute)
		if views.Load() != 1 {
			t.Fatalf("with free memory, %d views are open", views.Load())
		}
		if durable {
			s.heap.SetMiB(heapShort)
			s.WaitFor("the release of the view", func() bool { return views.Load() == 0 })
		}
		s.heap.SetMiB(heapFull)
		s.WaitFor("the note", func() bool { return slices.Contains(s.Node(0).Status().NoteCodes, status.CodeMemoryFull) })
		err, notes := s.add(prices, 1), strings.Join(s.Node(0).Status().Notes, "\n")
		if !errors.Is(err, collections.ErrMemoryFull) {
			t.Fatalf("with a full memory, a write returned %v", err)
		}
		for _, text := range []string{err.Error(), notes} {
			if strings.Contains(text, "running backup") == durable || strings.Contains(text, "data is deleted") != durable {
				t.Errorf("wrong cause: %s", text)
			}
		}
		if err := b.finish(); err != nil {
			t.Fatal(err)
		}
		state := must(io.ReadAll(io.LimitReader(rand.NewChaCha8(id.ID{}), blobSize)))
		for piece := range slices.Chunk(state, 64<<10) { // the file has checksums between its blocks
			if !bytes.Contains(b.archive.Bytes(), piece[1000:1016]) {
				t.Fatal("the archive lacks a piece of the state")
			}
		}
		if err := must(backup.NewReader(&b.archive)).Verify(t.Context()); err != nil {
			t.Error(err)
		}
		if notes, files := fmt.Sprint(s.Node(0).Status().Notes), s.temporaryFiles(); strings.Contains(notes, "backup") || len(files) > 0 {
			t.Errorf("after the backup, the node has the notes %s and the files %q", notes, files)
		}
	})
}

// A write waits for a move that takes much longer than the usual wait for a full memory.
func TestWriteWaitsForMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startService(t, 1, true, nil)
		defer s.stop()
		s.create(prices)
		var views atomic.Int32
		_, b := pauseInBlob(t, s.Node(0), blob{views: &views, delay: 100 * time.Millisecond})
		s.heap.SetMiB(heapFull)
		time.Sleep(2 * time.Second) // the node notices it within a second
		written := make(chan error, 1)
		go func() { written <- s.add(prices, 1) }()
		s.WaitFor("the release of the view", func() bool { return views.Load() == 0 })
		s.heap.SetMiB(heapFree)
		if err := errors.Join(<-written, b.finish()); err != nil {
			t.Error(err)
		}
	})
}

// A collection is deleted and created again without a pause, so backups meet every stage of both on the three nodes.
func TestChangesDuringTheCut(t *testing.T) {
	withAndWithoutStore(t, func(t *testing.T, durable bool) {
		s := startService(t, 3, durable, nil)
		defer s.stop()
		s.SetLink(0, 2, testnet.Link{Delay: 30 * time.Millisecond})
		s.create(events)
		var done atomic.Bool
		var changes sync.WaitGroup
		defer changes.Wait()
		changes.Go(func() {
			defer done.Store(true)
			for range tier.Pick(3, 4, 50) {
				s.create(prices)
				s.delete(prices)
				time.Sleep(200 * time.Millisecond)
			}
		})
		for rng := rand.New(rand.NewPCG(s.Seed(), 1)); !done.Load(); time.Sleep(time.Duration(rng.IntN(50)) * time.Millisecond) {
			m, err := backup.Write(t.Context(), s.Node(0), io.Discard)
			if err != nil {
				t.Fatal(err)
			}
			if warnings := m.Warnings(); len(warnings) > 0 {
				t.Fatalf("warnings: %q", warnings)
			}
		}
	})
}

// The halves of two different encodings must not be joined.
func TestMovedViewMustBeCanonical(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startService(t, 1, true, nil)
		defer s.stop()
		var views atomic.Int32
		_, b := pauseInBlob(t, s.Node(0), blob{views: &views, unique: true})
		s.heap.SetMiB(heapShort)
		s.WaitFor("the temporary file", func() bool { return len(s.temporaryFiles()) > 0 })
		synctest.Wait()
		if err := b.finish(); err == nil || !strings.Contains(err.Error(), "different bytes") {
			t.Errorf("the backup returned %v", err)
		}
	})
}

// slowReceiver takes a fixed time for each byte.
type slowReceiver struct {
	archive []byte
	perByte time.Duration
}

func (r *slowReceiver) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * r.perByte)
	r.archive = append(r.archive, p...)
	return len(p), nil
}

// history holds the contents of a service after each change. The last change may be in flight.
type history struct {
	mu     sync.Mutex
	states []contents
}

func (h *history) get() []contents {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.states
}

// change makes one random change. It uses few names, so that most creations reuse one.
func (h *history) change(s *service, rng *rand.Rand) {
	states := h.get()
	n, next := len(states), maps.Clone(states[len(states)-1])
	key := metastore.Key{Kind: []string{"map", "log"}[rng.IntN(2)], Name: fmt.Sprint("tenant", rng.IntN(2))}
	var do func()
	switch items, exists := next[key]; {
	case !exists:
		next[key], do = nil, func() { s.create(key) }
	case rng.IntN(8) == 0 || len(items) >= logLimit/itemSize/2:
		delete(next, key)
		do = func() { s.delete(key) }
	default:
		next[key], do = append(slices.Clip(items), n), func() {
			if err := s.add(key, n); err != nil {
				s.t.Errorf("write %d: %v", n, err)
			}
		}
	}
	h.mu.Lock()
	h.states = append(h.states, next)
	h.mu.Unlock()
	do()
}

// Backups run at random speeds beside writes, creations and deletions, while the memory is short at times. Each must restore
// a state that the service had between the start of the backup and its first byte.
func TestBackupsOfBusyService(t *testing.T) {
	withAndWithoutStore(t, func(t *testing.T, durable bool) {
		s := startService(t, 3, durable, nil)
		defer s.stop()
		h, rng := &history{states: []contents{{}}}, rand.New(rand.NewPCG(s.Seed(), 1))
		h.change(s, rng)
		ctx, cancel := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		defer writer.Wait()
		defer cancel()
		writer.Go(func() {
			for rng := rand.New(rand.NewPCG(s.Seed(), 2)); ctx.Err() == nil; {
				h.change(s, rng)
				time.Sleep(time.Duration(rng.IntN(100)) * time.Millisecond)
			}
		})
		type result struct {
			archive    []byte
			candidates []contents
		}
		var results []result
		for range tier.Pick(3, 5, 100) {
			time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond)
			s.heap.SetMiB([]int64{heapFree, heapShort}[rng.IntN(2)])
			first := max(len(h.get())-2, 0) // the last change that is certainly acknowledged
			b := pauseBackup(t, s.Node(0), 1)
			candidates := h.get()[first:]
			out := &slowReceiver{b.archive.Bytes(), time.Duration(rng.IntN(3000))}
			if _, err := io.Copy(out, b.pipe); err != nil {
				t.Fatal(err)
			}
			if warnings := b.manifest.Warnings(); len(warnings) > 0 {
				t.Errorf("warnings: %q", warnings)
			}
			results = append(results, result{out.archive, candidates})
		}
		cancel()
		writer.Wait()
		if files := s.temporaryFiles(); len(files) > 0 {
			t.Errorf("the store has kept %q", files)
		}
		s.stop()
		for i, r := range results {
			if got := restore(t, r.archive); !slices.ContainsFunc(r.candidates, got.equal) {
				t.Errorf("backup %d has restored %v, want one of %v", i, got, r.candidates)
			}
		}
	})
}
