package groups_test

import (
	"encoding/binary"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// lastingStore is an in-memory store that claims to keep snapshot images across restarts, and lets tests list them.
type lastingStore struct {
	logstore.Store
	durable bool

	mu     sync.Mutex
	images logstore.Images
}

type lastingLog struct {
	logstore.Log
	images lastingImages
}

type lastingImages struct {
	logstore.Images
	parts lastingParts
}

// lastingParts keeps the parts of one run as images, named by the start of their hashes.
type lastingParts struct{ images logstore.Images }

func partName(hash id.ID) uint64 { return binary.BigEndian.Uint64(hash[:]) }

func (lastingParts) Enable() error          { return nil }
func (lastingParts) Disable() error         { return nil }
func (lastingParts) List() ([]id.ID, error) { return nil, nil }
func (lastingParts) Drop(...id.ID) error    { return nil }

func (p lastingParts) Create(hash id.ID) (logstore.ImageWriter, error) {
	return p.images.Create(partName(hash))
}
func (p lastingParts) Open(hash id.ID) (logstore.Image, error) { return p.images.Open(partName(hash)) }

func (s *lastingStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := s.Store.Open(group, notify)
	if err != nil {
		return nil, err
	}
	other, err := logstore.Memory().Open(group, func(uint64, error) {})
	if err != nil {
		return nil, err
	}
	images := lastingImages{l.Images(), lastingParts{other.Images()}}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.images = images
	return &lastingLog{l, images}, nil
}

func (s *lastingStore) Durable() bool { return s.durable }

func (l *lastingLog) Images() logstore.Images { return l.images }

func (lastingImages) Lasting() bool { return true }

func (i lastingImages) Parts() logstore.Parts { return i.parts }

func (s *lastingStore) list(t testing.TB) []uint64 {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.images == nil {
		return nil
	}
	list, err := s.images.List()
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// If the store persists snapshots, the log is compacted only up to a snapshot, so snapshots are taken as the log grows.
// A fetched snapshot is stored before it is used.
//
// defects: 35
func TestPersistentSnapshots(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 3)
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		var gs []*counterGroup
		var stores []*lastingStore
		joinNode := func(i int) *counterGroup {
			s := &lastingStore{Store: logstore.Memory()}
			stores = append(stores, s)
			gs = append(gs, joinSnapCounter(t, net.Node(i), key, new(snapFaults), slowBootstrap, smallRetention(16), groups.WithStorage(s)))
			return gs[i]
		}
		for i := range 3 {
			joinNode(i)
		}
		for _, g := range gs {
			within(t, bootstrapTimeout(), "online", g.When().Online)
		}
		waitForMembership(t, gs)
		for i := range int64(60) {
			execute(t, gs[i%3], i)
		}
		for i, g := range gs {
			waitForCompaction(t, g)
			eventually(t, "an image", func() bool { return len(stores[i].list(t)) > 0 })
		}
		// Older snapshots are deleted.
		for i := range int64(60) {
			execute(t, gs[i%3], i)
			time.Sleep(20 * time.Millisecond)
		}
		for i := range gs {
			eventually(t, "one or two images", func() bool { n := len(stores[i].list(t)); return n == 1 || n == 2 })
		}
		net.Add()
		net.DiscoverAll(t.Context())
		late := joinNode(3)
		within(t, bootstrapTimeout(), "online", late.When().Online)
		equal(t, "value", query(t, late, groups.Weak).Value, 2*59*60/2)
		if len(stores[3].list(t)) == 0 {
			t.Error("the fetched snapshot was not stored")
		}
	})
}
