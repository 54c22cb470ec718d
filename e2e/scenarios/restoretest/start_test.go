package restoretest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/testnet"
)

var shopMaps = []string{"prices", "stock"}

// shop is a service of three storage nodes.
type shop struct {
	*testnet.Sim
	t       *testing.T
	dirs    []string
	stores  []mosaik.Option
	metas   [3]*metastore.Store
	keepers [3]*metastore.Keeper
	running sync.WaitGroup
}

// newShop restores one archive on each host, unless it is nil. It starts no node.
func newShop(t *testing.T, seed uint64, archives [3][]byte) *shop {
	s := &shop{t: t}
	for _, archive := range archives {
		dir := t.TempDir()
		store := must(pebble.Open(filepath.Join(dir, "store")))(t)
		t.Cleanup(func() { store.Close() })
		if archive != nil {
			must(groups.RestoreAll(t.Context(), store, must(backup.NewReader(bytes.NewReader(archive)))(t), groups.RestoreOptions{}))(t)
		}
		s.dirs, s.stores = append(s.dirs, dir), append(s.stores, mosaik.WithStorage(store))
	}
	s.Sim = testnet.Simulated(t, 0, testnet.Seed(seed), testnet.Patience(10*time.Minute))
	t.Cleanup(s.running.Wait)
	return s
}

func (s *shop) add() { s.Add(s.stores[s.Len()], mosaik.WithTags(metastore.NodeTag)) }

// serve makes a node act as "mosaik node" does.
func (s *shop) serve(i int) {
	s.metas[i] = must(metastore.Open(s.Node(i), metastore.Options{Voter: true, Members: 3}))(s.t)
	keeper := must(metastore.NewKeeper(s.metas[i], metastore.KeeperConfig{EpochFile: filepath.Join(s.dirs[i], "epochs")}))(s.t)
	s.keepers[i] = keeper
	s.running.Go(func() { _ = keeper.Run(s.t.Context()) }) // It fails when its node is killed.
}

// query fails the test if a node reports that something is absent. It returns an error if the node does not know.
func (s *shop) query(i int) error {
	limited := func() context.Context {
		ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
		s.t.Cleanup(cancel)
		return ctx
	}
	notReady := s.keepers[i].Ready()
	if exists, _ := s.metas[i].Lookup(metastore.Key{Kind: "map", Name: shopMaps[0]}); notReady == nil && !exists {
		s.t.Fatalf("node %d is ready without its collections", i)
	}
	m, backupErr := backup.Write(limited(), s.Node(i), io.Discard)
	if backupErr == nil && len(m.Groups) != len(shopMaps)+1 {
		s.t.Fatalf("node %d has made a backup of %d groups", i, len(m.Groups))
	}
	all, listErr := s.metas[i].List(limited())
	if listErr == nil && len(all) != len(shopMaps) {
		s.t.Fatalf("node %d lists %v", i, all)
	}
	revoked, tokenErr := s.metas[i].Revoked(limited(), "stolen")
	if tokenErr == nil && !revoked {
		s.t.Fatalf("node %d accepts the revoked token", i)
	}
	return errors.Join(notReady, backupErr, listErr, tokenErr)
}

// shopBackup returns a backup with run-time collections and a revoked token.
func shopBackup(t *testing.T, seed uint64) []byte {
	var archive bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, seed, [3][]byte{})
		for i := range 3 {
			s.add()
			s.serve(i)
		}
		s.DiscoverAll(t.Context())
		for _, name := range shopMaps {
			must(s.metas[0].Create(t.Context(), metastore.Key{Kind: "map", Name: name}, metastore.Config{}))(t)
			must(must(collections.NewMap[string, any](s.Node(0), name))(t).Put(t.Context(), "apples", true))(t)
		}
		must(0, s.metas[0].Revoke(t.Context(), "stolen", time.Time{}))(t)
		must(backup.Write(t.Context(), s.Node(0), &archive))(t)
	})
	return archive.Bytes()
}

// startRestoredHosts starts three hosts up to minutes apart, and partitions and restarts them. At least two have the backup.
func startRestoredHosts(t *testing.T, seed uint64) {
	t.Parallel()
	archive := shopBackup(t, seed)
	synctest.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(seed, 0))
		archives := [3][]byte{archive, archive, archive}
		if empty := rng.IntN(6); empty < len(archives) {
			archives[empty] = nil
		}
		s := newShop(t, seed, archives)
		for step := 0; step < 5 || s.Len() < 3; step++ {
			i := s.Len()
			if i == 0 || (i < 3 && rng.IntN(4) > 0) {
				s.add()
			} else {
				i = rng.IntN(s.Len())
				s.Kill(i)
				s.Restart(i)
			}
			sides := make([][]int, 3)
			for node := range s.Len() {
				side := rng.IntN(len(sides))
				sides[side] = append(sides[side], node)
			}
			s.Heal()
			if rng.IntN(2) == 0 {
				s.DiscoverAll(t.Context())
			}
			s.Partition(sides...)
			s.serve(i)
			time.Sleep([]time.Duration{0, time.Second, 40 * time.Second, 3 * time.Minute}[rng.IntN(4)])
			if node := rng.IntN(s.Len()); archives[node] != nil {
				_ = s.query(node) // It may lack a quorum.
			}
		}
		s.Heal()
		s.DiscoverAll(t.Context())
		for i := range 3 {
			if archives[i] == nil {
				s.WaitFor("the empty host", func() bool { return len(s.Node(i).Status().Groups) > len(shopMaps) })
			}
			s.WaitUntil(fmt.Sprint("the responses of node ", i), func() error { return s.query(i) })
			for _, name := range shopMaps {
				m := must(collections.NewMap[string, any](s.Node(i), name))(t)
				s.WaitUntil("a strong read", func() error { return m.Strong(t.Context()) })
				if !m.Has("apples") {
					t.Errorf("the map %s is empty on node %d", name, i)
				}
			}
		}
	})
}
