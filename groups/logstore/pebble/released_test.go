package pebble_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// testdata/046b4a3.tar.gz contains the stores of v0.1 nodes that were killed:
//
//	plain/0 to 2   a journal with lines 0 to 8, default settings, three expected members
//	cut/0 to 2     counters with 100 commands on 7 names, custom settings, and a compacted log
//	forked/0       counters with 65 commands, recovered without the other voter after 60 commands
//
// The keys of the nodes have the seeds "046b4a3 plain 0" and so on.

// releasedKey is the key of all groups in the archive.
var releasedKey = groups.KeyFrom("released in 046b4a3")

// unpackReleased unpacks the stores with the given name from the archive.
func unpackReleased(t testing.TB, name string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	f, err := os.Open("testdata/046b4a3.tar.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for files := tar.NewReader(z); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		if err != nil {
			t.Fatal(err)
		}
		rest, ours := strings.CutPrefix(h.Name, name+"/")
		if !ours || h.Typeflag != tar.TypeReg {
			continue
		}
		content, err := io.ReadAll(files)
		path := filepath.Join(dir, rest)
		if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// safeBuffer is a buffer that is safe for concurrent use.
type safeBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *safeBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *safeBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// releasedNodes starts n nodes on the archived stores with the given name. The buffer receives their warnings and
// errors.
func releasedNodes(t *testing.T, name string, n int) (*testnet.Net, []logstore.Store, *safeBuffer) {
	t.Helper()
	dir, logged := unpackReleased(t, name), new(safeBuffer)
	net := vtime.Net(t, 0, testnet.Nodes(mosaik.WithLogger(slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelWarn})))))
	var stores []logstore.Store
	for i := range n {
		s := open(t, filepath.Join(dir, fmt.Sprint(i)))
		t.Cleanup(func() { s.Close() })
		stores = append(stores, s)
		net.Add(mosaik.WithStorage(s), mosaik.WithSeed(fmt.Sprint("046b4a3 ", name, " ", i)))
	}
	t.Cleanup(func() { // This runs before the stores are closed.
		for _, i := range net.Up() {
			net.Close(i)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	net.DiscoverAll(ctx)
	return net, stores, logged
}

// joinReleased joins a counters group with the settings of the archived groups.
func joinReleased(t *testing.T, n *mosaik.Network, expect int) *countersGroup {
	t.Helper()
	g, err := groups.Join(n, releasedKey, newCounters, groups.ExpectMembers(expect), groups.MergeSurface(),
		groups.WithConsensus(groups.Consensus{BootstrapDelay: 300 * time.Millisecond, Patience: time.Minute, MaxVoters: 3}),
		groups.WithRetention(groups.Retention{Keep: 4, MaxEntries: 16, Chunk: 64}))
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// Nodes with v0.1 stores are started with this release in turn. Once two of the three are running, the group has all
// its data and accepts commands.
func TestStoresOfFormat1(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		net, _, logged := releasedNodes(t, "plain", 3)
		want := []string{"line 0", "line 1", "line 2", "line 3", "line 4", "line 5", "line 6", "line 7", "line 8"}
		for i := range 3 {
			g, err := groups.Join(net.Node(i), releasedKey, newJournal, groups.ExpectMembers(3))
			if err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				continue
			}
			res, err := g.Query(ctx, struct{}{}, groups.Strong)
			if err != nil || !slices.Equal(res.Value, want) {
				t.Fatalf("node %d has %q, %v; want %q", i, res.Value, err, want)
			}
			want = append(want, fmt.Sprint("with node ", i))
			if _, err := g.Execute(ctx, want[len(want)-1]); err != nil {
				t.Fatal(err)
			}
			if p := g.Status().Policy; p.ExpectMembers != 3 || p.MaxVoters != 5 {
				t.Errorf("the settings are %+v", p)
			}
		}
		if text := logged.String(); text != "" {
			t.Errorf("warnings:\n%s", text)
		}
	})
}

// The state is in a snapshot, and the log is compacted. A member whose newest snapshot is missing rebuilds it from the
// previous snapshot and the log, and the result matches the snapshot on which the group agreed.
func TestSnapshotsOfFormat1(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		net, stores, logged := releasedNodes(t, "cut", 3)
		held, err := stores[1].(logstore.Lister).Groups()
		if err != nil || len(held) != 1 {
			t.Fatalf("%v, %v", held, err)
		}
		l, _ := openLog(t, stores[1], held[0])
		images, err := l.Images().List()
		if err != nil || len(images) != 2 {
			t.Fatalf("snapshots %v, %v", images, err)
		}
		if err := l.Images().Drop(images[1]); err != nil {
			t.Fatal(err)
		}
		closeAll(t, l)
		gs := make([]*countersGroup, 3)
		for i := range gs {
			gs[i] = joinReleased(t, net.Node(i), 3)
		}
		for k := range 30 { // Create snapshots with this release too.
			if _, err := gs[k%3].Execute(ctx, fmt.Sprint("item ", k%7)); err != nil {
				t.Fatal(err)
			}
		}
		for i, g := range gs {
			res, err := g.Query(ctx, "", groups.Strong)
			if err != nil || res.Value["total"] != 130 || res.Value["applied"] > 130-50 {
				t.Errorf("node %d: %v, %v", i, res, err)
			}
		}
		if text := logged.String(); text != "" {
			t.Errorf("warnings:\n%s", text)
		}
		fresh := net.Add() // The new node fetches the state from the others.
		net.DiscoverAll(ctx)
		g := joinReleased(t, fresh, 3)
		if res, err := g.Query(ctx, "", groups.Strong); err != nil || res.Value["total"] != 130 || res.Value["applied"] > 130-50 {
			t.Errorf("a new node: %v, %v", res, err)
		}
	})
}

// A v0.1 node that was recovered after a quorum loss continues with this release. The group keeps its stored settings
// even if the program passes different ones. The store can be inspected and backed up beforehand.
func TestForkOfFormat1(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		net, stores, logged := releasedNodes(t, "forked", 1)
		s := inspectOnlyGroup(t, stores[0])
		if s.Commands != 65 || len(s.Lineage) != 1 || s.Lineage[0].How != groups.ForkedByOrder || s.Backup != nil {
			t.Errorf("the store has %+v", s)
		}
		var backup bytes.Buffer
		if last, err := groups.BackupStore(ctx, stores[0], s.Group, &backup); err != nil || last != 65 {
			t.Errorf("backed up to %d, %v", last, err)
		}
		g, err := groups.Join(net.Node(0), releasedKey, newCounters, groups.ExpectMembers(5), groups.MergeRepropose(), groups.AvailabilityFirst(time.Hour),
			groups.WithConsensus(groups.Consensus{BootstrapDelay: 300 * time.Millisecond, RemoveAfter: time.Minute}))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := g.Execute(ctx, "item 0"); err != nil {
			t.Fatal(err)
		}
		if res, err := g.Query(ctx, "", groups.Strong); err != nil || res.Value["total"] != 66 {
			t.Errorf("%v, %v", res, err)
		}
		if p := g.Policy(); p.ExpectMembers != 2 || p.MaxVoters != 3 {
			t.Errorf("the settings are %v", p)
		}
		if text := logged.String(); strings.Contains(text, "delete") {
			t.Errorf("warnings:\n%s", text)
		}
	})
}

// The store of a stopped v0.1 node is recovered, and the node then continues alone with this release.
func TestRecoverStoreOfFormat1(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		net, stores, _ := releasedNodes(t, "cut", 1)
		if err := groups.RecoverStore(ctx, stores[0], inspectOnlyGroup(t, stores[0])); err != nil {
			t.Fatal(err)
		}
		g := joinReleased(t, net.Node(0), 3)
		if res, err := g.Query(ctx, "", groups.Strong); err != nil || res.Value["total"] != 100 {
			t.Errorf("%v, %v", res, err)
		}
		if p := g.Policy(); p.ExpectMembers != 3 || p.MaxVoters != 3 {
			t.Errorf("the settings are %v", p)
		}
	})
}

// Join fails if the stored log is unreadable, rather than starting without it.
func TestJoinFailsOnUnreadableLog(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, stores, _ := releasedNodes(t, "plain", 1)
		held, err := stores[0].(logstore.Lister).Groups()
		if err != nil || len(held) != 1 {
			t.Fatalf("%v, %v", held, err)
		}
		l, n := openLog(t, stores[0], held[0])
		put(t, l, n, logstore.Batch{Record: append([]byte{99}, l.Record()[1:]...)})
		closeAll(t, l)
		_, err = groups.Join(net.Node(0), releasedKey, newJournal, groups.ExpectMembers(3))
		if err == nil || !strings.Contains(err.Error(), "written by another version of this program") {
			t.Errorf("joined: %v", err)
		}
	})
}
