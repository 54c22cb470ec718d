package backuptest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/testnet"
)

// itemSize and logLimit make a few items fill a part of a log, and keep all items that a test appends.
const (
	itemSize = 50_000
	logLimit = 2 << 20
)

// service is a network of storage nodes. The tests use node 0.
type service struct {
	*testnet.Sim
	t           *testing.T
	definitions *metastore.Store
	dir         string // of node 0's store; empty if it has none
	heap        memorytest.Heap
	warnings    warningLog
	stop        func()
}

// warningLog collects the warnings of a node.
type warningLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *warningLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// take returns the warnings since the last call.
func (l *warningLog) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}

// startService starts nodes with or without stores. If archive is not nil, they start from that backup.
func startService(t *testing.T, nodes int, durable bool, archive []byte) *service {
	s := &service{Sim: testnet.Simulated(t, 0, testnet.Links(testnet.Link{Delay: 2 * time.Millisecond})), t: t}
	ctx, cancel := context.WithCancel(t.Context())
	var keepers sync.WaitGroup
	var stores []logstore.Store
	s.stop = sync.OnceFunc(func() {
		cancel()
		keepers.Wait()
		for _, i := range s.Up() {
			s.Kill(i)
		}
		for _, store := range stores {
			store.Close()
		}
	})
	for i := range nodes {
		opts, config, dir := []mosaik.Option{mosaik.WithTags(metastore.NodeTag)}, metastore.KeeperConfig{}, ""
		if durable {
			data := t.TempDir()
			dir, config.EpochFile = filepath.Join(data, "store"), filepath.Join(data, "epochs")
			store := must(pebble.Open(dir, pebble.WithReserve(1<<20), pebble.WithLogger(slog.New(slog.DiscardHandler))))
			stores, opts = append(stores, store), append(opts, mosaik.WithStorage(store))
			if archive != nil {
				must(groups.RestoreAll(ctx, store, must(backup.NewReader(bytes.NewReader(archive))), groups.RestoreOptions{}))
			}
		}
		if i == 0 {
			opts = append(opts, s.heap.Option, mosaik.WithLogger(slog.New(slog.NewTextHandler(&s.warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))))
		}
		definitions := must(metastore.Open(s.Add(opts...), metastore.Options{Voter: true, Members: nodes}))
		keeper := must(metastore.NewKeeper(definitions, config))
		keepers.Go(func() {
			if err := keeper.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		if i == 0 {
			s.definitions, s.dir = definitions, dir
		}
	}
	s.DiscoverAll(ctx)
	return s
}

func (s *service) create(key metastore.Key) {
	var config metastore.Config
	if key.Kind == "log" {
		config.KeepBytes = new(int64(logLimit))
	}
	must(s.definitions.Create(s.t.Context(), key, config))
}

func (s *service) delete(key metastore.Key) { must(s.definitions.Delete(s.t.Context(), key)) }

func item(n int) string { return strings.Repeat(fmt.Sprintf("%09d,", n), itemSize/10) }

// add adds the item with a number to a map or a log.
func (s *service) add(key metastore.Key, n int) (err error) {
	if key.Kind == "log" {
		l := must(collections.NewLog[any](s.Node(0), key.Name))
		defer l.Close()
		_, err = l.Append(s.t.Context(), item(n))
		return err
	}
	m := must(collections.NewMap[string, any](s.Node(0), key.Name))
	defer m.Close()
	_, err = m.Put(s.t.Context(), fmt.Sprint(n), item(n))
	return err
}

// contents holds the numbers of the items of each collection, in ascending order.
type contents map[metastore.Key][]int

func (c contents) equal(other contents) bool { return maps.EqualFunc(c, other, slices.Equal) }

// fill creates a collection with the items from 0 to count-1.
func (s *service) fill(c contents, key metastore.Key, count int) {
	s.create(key)
	for n := range count {
		if err := s.add(key, n); err != nil {
			s.t.Fatal(err)
		}
		c[key] = append(c[key], n)
	}
}

// restore starts a node from an archive, and reads its collections once it has finished their creations and deletions.
func restore(t *testing.T, archive []byte) contents {
	s := startService(t, 1, true, archive)
	defer s.stop()
	var all []metastore.Definition
	s.WaitUntil("the restored definitions", func() (err error) {
		all, err = s.definitions.List(t.Context())
		if err == nil && slices.ContainsFunc(all, func(d metastore.Definition) bool { return d.State != "ready" }) {
			err = fmt.Errorf("the definitions are %v", all)
		}
		return err
	})
	c := make(contents)
	for _, d := range all {
		key := metastore.Key{Kind: d.Kind, Name: d.Name}
		c[key] = nil
		for _, value := range s.values(key) {
			var n int
			must(fmt.Sscanf(value.(string), "%09d", &n))
			if value != item(n) {
				t.Fatalf("item %d of %v is damaged", n, key)
			}
			c[key] = append(c[key], n)
		}
		slices.Sort(c[key])
	}
	return c
}

func (s *service) values(key metastore.Key) (values []any) {
	ctx := s.t.Context()
	if key.Kind == "log" {
		l := must(collections.NewLog[any](s.Node(0), key.Name))
		defer l.Close()
		s.WaitUntil("the log", func() error { return l.Strong(ctx) })
		for item, err := range l.Read(ctx, collections.Oldest(), collections.Next()) {
			values = append(values, must(item, err).Value)
		}
		return values
	}
	m := must(collections.NewMap[string, any](s.Node(0), key.Name))
	defer m.Close()
	s.WaitUntil("the map", func() error { return m.Strong(ctx) })
	for _, value := range m.All() {
		values = append(values, value)
	}
	return values
}

// temporaryFiles returns the temporary files of backups in the store of node 0, with their directories.
func (s *service) temporaryFiles() []string {
	pattern := filepath.Join(s.dir, "images", "scratch-*")
	return append(must(filepath.Glob(pattern)), must(filepath.Glob(filepath.Join(pattern, "*")))...)
}

// pausedBackup is a backup whose receiver has stopped reading.
type pausedBackup struct {
	pipe     *io.PipeReader
	archive  bytes.Buffer
	manifest *backup.Manifest
}

// pauseBackup starts a backup, and reads its first bytes.
func pauseBackup(t *testing.T, net *mosaik.Network, size int64) *pausedBackup {
	r, w := io.Pipe()
	b := &pausedBackup{pipe: r}
	go func() {
		var err error
		b.manifest, err = backup.Write(t.Context(), net, w)
		w.CloseWithError(err)
	}()
	t.Cleanup(func() { r.Close() })
	must(io.CopyN(&b.archive, r, size))
	return b
}

func (b *pausedBackup) finish() error {
	_, err := io.Copy(&b.archive, b.pipe)
	return err
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
