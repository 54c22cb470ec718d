package backup_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// tally counts its commands. A positive command also adds a part of that size.
type tally struct {
	count uint64
	parts *groups.Parts
}

type group = groups.Group[int, int, uint64]

func (*tally) Signature() id.ID               { return id.ID{1} }
func (m *tally) UseParts(parts *groups.Parts) { m.parts = parts }
func (m *tally) Query(int) uint64             { return m.count }
func (m *tally) Restore(r io.Reader) error    { return binary.Read(r, binary.BigEndian, &m.count) }

func (m *tally) Apply(_ groups.ApplyContext, size int) uint64 {
	m.count++
	if size > 0 {
		m.parts.Put(m.count, bytes.Repeat([]byte{byte(m.count)}, size))
	}
	return m.count
}

func (m *tally) Snapshot() (groups.View, error) {
	return groups.BytesView(binary.BigEndian.AppendUint64(nil, m.count)), nil
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// join joins count groups on all nodes, and returns the handles by node.
func join(t *testing.T, nodes []*mosaik.Network, count int) (handles [][]*group) {
	handles = make([][]*group, len(nodes))
	for i := range count {
		key := groups.RandomKey()
		for k, n := range nodes {
			handles[k] = append(handles[k], must(groups.Join(n, key, func() *tally { return new(tally) },
				groups.WithName(fmt.Sprintf("tally %03d", i)), groups.ExpectMembers(len(nodes)))))
		}
	}
	for _, own := range handles {
		for _, g := range own {
			must(g.Query(t.Context(), 0, groups.Strong))
		}
	}
	return handles
}

// counts returns the state of each group in an archive.
func counts(t *testing.T, r *backup.Reader) (out []uint64) {
	t.Helper()
	for {
		g, err := r.Next()
		if errors.Is(err, io.EOF) {
			return out
		} else if err != nil {
			t.Fatal(err)
		}
		if info := must(groups.CheckBackup(r)); uint64(info.Index) != g.Index {
			t.Fatalf("%s has index %d, but the manifest says %d", g.Name, info.Index, g.Index)
		}
		out = append(out, g.Index)
	}
}

// A writer increments the groups in turn, so a consistent backup has counts that differ by at most one and do not
// increase from group to group.
func TestOnePointInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sim := testnet.Simulated(t, 3, testnet.Links(testnet.Link{Delay: 2 * time.Millisecond}))
		sim.DiscoverAll(t.Context())
		handles := join(t, sim.Nodes(), 3)
		sim.SetLink(0, 2, testnet.Link{Delay: 20 * time.Millisecond})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if _, err := handles[1][i%3].Execute(ctx, 0); err != nil && ctx.Err() == nil {
					t.Error(err)
				}
			}
		})
		wg.Go(func() {
			for ctx.Err() == nil {
				time.Sleep(rand.N(300 * time.Millisecond))
				handles[1][rand.N(3)].LeadershipTransfer(ctx, sim.Node(rand.N(3)).ID()) // may fail
			}
		})
		var last uint64
		for range tier.Pick(15, 100, 1000) {
			acknowledged := must(handles[1][2].Query(ctx, 0, groups.Weak)).Value
			var archive bytes.Buffer
			m := must(backup.Write(ctx, sim.Node(0), &archive))
			c := counts(t, must(backup.NewReader(&archive)))
			if !m.Consistent || c[0] < c[1] || c[1] < c[2] || c[0] > c[2]+1 || c[2] < acknowledged {
				t.Fatalf("counts %v after %d were acknowledged; warnings %q", c, acknowledged, m.Warnings())
			}
			last = c[2]
			time.Sleep(rand.N(30 * time.Millisecond))
		}
		if last == 0 {
			t.Error("no writes")
		}
		if sim.Node(1).Status().Groups[0].LastBackup.IsZero() {
			t.Error("another voter does not know the time of the backup")
		}
	})
}

// A hold that is never released delays writes only until its limit, and is then reported as expired.
func TestHoldEndsByItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sim := testnet.Simulated(t, 3)
		sim.DiscoverAll(t.Context())
		g := join(t, sim.Nodes(), 1)[1][0]
		server, _ := node.Of(sim.Node(0)).BackupServer()
		client := capture.Pipe(server.ServeBackup)
		defer client.Close()
		step := func(op capture.Op) capture.Result {
			return client.Results(t.Context(), capture.Request{Op: op, Groups: []id.ID{g.ID()}, Limit: 130 * time.Millisecond})[0]
		}
		if a, b := step(capture.OpPrepare), step(capture.OpHold); a.Problem+b.Problem != "" {
			t.Fatal(a, b)
		}
		start := time.Now()
		must(g.Execute(t.Context(), 0))
		if took := time.Since(start); took < 100*time.Millisecond || took > 150*time.Millisecond {
			t.Errorf("the write took %v", took)
		}
		if r := step(capture.OpRelease); !r.Expired {
			t.Errorf("release after the limit: %+v", r)
		}
	})
}

func verify(t *testing.T, path string) error {
	r, err := backup.Open(path)
	if err != nil {
		return err
	}
	defer r.Close()
	return r.Verify(t.Context())
}

func TestIncremental(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		net := testnet.Simulated(t, 1).Node(0)
		g := join(t, []*mosaik.Network{net}, 2)[0]
		must(g[0].Execute(ctx, 600_000))
		first := must(backup.WriteDir(ctx, net, dir))
		if _, err := backup.WriteDir(ctx, net, dir); err == nil {
			t.Error("a second complete backup into the directory succeeded")
		}
		leftover := filepath.Join(dir, "tally-000-0123456789.0123456789.increment.part")
		os.WriteFile(leftover, nil, 0o600)
		must(g[0].Execute(ctx, 1000))
		must(backup.WriteDir(ctx, net, dir, backup.Incremental()))
		g[1].Close()
		must(g[0].Execute(ctx, 1000))
		m := must(backup.WriteDir(ctx, net, dir, backup.Incremental()))
		if got := m.Groups[0]; got.File.Size > 5000 || len(got.Bases) != 2 || len(m.Earlier) != 1 {
			t.Errorf("manifest: %+v", m)
		}
		for _, obsolete := range []string{leftover, filepath.Join(dir, first.Groups[1].File.Name)} {
			if _, err := os.Stat(obsolete); err == nil {
				t.Errorf("%s was not removed", obsolete)
			}
		}
		r := must(backup.Open(dir))
		defer r.Close()
		if c := counts(t, r); fmt.Sprint(c) != "[3 0]" {
			t.Errorf("counts %v", c)
		}
		for _, file := range append(m.Groups[0].Bases, m.Groups[0].File) {
			if err := verify(t, dir); err != nil {
				t.Fatal(err)
			}
			path := filepath.Join(dir, file.Name)
			data := must(os.ReadFile(path))
			damaged := bytes.Clone(data)
			damaged[len(data)-300] ^= 1
			os.WriteFile(path, damaged, 0o600)
			if err := verify(t, dir); !errors.Is(err, backup.ErrDamaged) || !strings.Contains(err.Error(), file.Name) {
				t.Errorf("with a flipped bit in %s: %v", file.Name, err)
			}
			os.WriteFile(path, data, 0o600)
		}
	})
}

func TestIncompleteBackupsAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		net := testnet.Simulated(t, 1).Node(0)
		handles := join(t, []*mosaik.Network{net}, 2)[0]
		must(handles[0].Execute(ctx, 5000))
		var archive bytes.Buffer
		must(backup.Write(ctx, net, &archive))
		end := bytes.LastIndexByte(archive.Bytes(), '}')
		for size := archive.Len(); size >= 0; size -= 256 {
			r, err := backup.NewReader(bytes.NewReader(archive.Bytes()[:size]))
			if err == nil {
				err = r.Verify(ctx)
			}
			if whole := size > end+1; whole && err != nil || !whole && !errors.Is(err, backup.ErrDamaged) {
				t.Errorf("%d of %d bytes: %v", size, archive.Len(), err)
			}
		}

		written := must(backup.WriteDir(ctx, net, dir))
		manifest := filepath.Join(dir, backup.ManifestName)
		os.Rename(manifest, manifest+".part")
		if err := verify(t, dir); !errors.Is(err, backup.ErrDamaged) {
			t.Errorf("an interrupted backup: %v", err)
		}
		os.Remove(manifest + ".part")
		for i, g := range written.Groups {
			if err := verify(t, dir); !errors.Is(err, backup.ErrDamaged) {
				t.Errorf("a copy without its manifest: %v", err)
			}
			path := filepath.Join(dir, g.File.Name)
			if err := verify(t, path); err != nil {
				t.Errorf("a single file: %v", err)
			}
			var single bytes.Buffer // as from a release without manifests
			must(handles[i].Backup(ctx, &single))
			os.WriteFile(path, single.Bytes(), 0o600)
		}
		if m := must(backup.Open(dir)).Manifest(); m.Consistent || len(m.Groups) != 2 || verify(t, dir) != nil {
			t.Errorf("a directory of an earlier release: %+v", m)
		}
	})
}

func TestOfflineGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		net := testnet.Simulated(t, 1).Node(0)
		join(t, []*mosaik.Network{net}, 1)
		must(groups.Join(net, groups.RandomKey(), func() *tally { return new(tally) }, groups.WithName("tally alone"), groups.ExpectMembers(3)))
		var archive bytes.Buffer
		if _, err := backup.Write(ctx, net, &archive); err == nil || !strings.Contains(err.Error(), "offline") || archive.Len() > 0 {
			t.Errorf("wrote %d bytes: %v", archive.Len(), err)
		}
		if m, err := backup.WriteDir(ctx, net, dir); err == nil || len(m.Groups) != 1 || !errors.Is(verify(t, dir), backup.ErrDamaged) {
			t.Errorf("%+v, %v", m, err)
		}
		if m := must(backup.Write(ctx, net, &archive, backup.Exclude("alone"))); len(m.Groups) != 1 || len(m.Warnings()) != 1 {
			t.Errorf("%+v", m)
		}
	})
}

func TestWritePauseWith100Groups(t *testing.T) {
	tier.Need(t, tier.Long, "it measures latencies under full load")
	net := testnet.Loopback(t, 3)
	net.DiscoverAll(t.Context())
	nodes := net.Nodes()
	handles := join(t, nodes, 100)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	longest := make([]time.Duration, 100)
	for i := range longest {
		wg.Go(func() {
			for ctx.Err() == nil {
				start := time.Now()
				if _, err := handles[i%3][i].Execute(t.Context(), 0); err != nil {
					t.Error(err)
					return
				}
				longest[i] = max(longest[i], time.Since(start))
			}
		})
	}
	for range 20 {
		if m, err := backup.Write(ctx, nodes[0], io.Discard); err != nil || !m.Consistent || len(m.Groups) != 100 {
			t.Errorf("backup: %v", err)
		}
	}
	cancel()
	wg.Wait()
	var worst time.Duration
	for _, d := range longest {
		worst = max(worst, d)
	}
	t.Logf("the slowest write took %v", worst)
	if worst > 250*time.Millisecond {
		t.Error("a write paused for more than 250 ms")
	}
}

// A scheduled backup of a service that has lost its data must not replace the only copy.
func TestLaterBackupsKeepTheOnlyCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		net, key := testnet.Simulated(t, 1).Node(0), groups.RandomKey()
		start := func(commands int) *group {
			g := must(groups.Join(net, key, func() *tally { return new(tally) }))
			for range commands {
				must(g.Execute(ctx, 1000))
			}
			return g
		}
		g := start(2)
		first := must(backup.WriteDir(ctx, net, dir, backup.Exclude("typo")))
		if w := first.Warnings(); len(w) != 1 || !strings.Contains(w[0], "typo") {
			t.Errorf("warnings: %q", w)
		}
		files := len(must(os.ReadDir(dir)))
		g.Close()
		start(3)
		join(t, []*mosaik.Network{net}, 1)
		for _, opts := range [][]backup.Option{nil, {backup.Incremental()}} {
			if _, err := backup.WriteDir(ctx, net, dir, opts...); err == nil {
				t.Fatalf("a backup with %d options succeeded", len(opts))
			}
			r := must(backup.Open(dir))
			defer r.Close()
			if c := counts(t, r); fmt.Sprint(c) != "[2]" || r.Manifest().ID != first.ID || len(must(os.ReadDir(dir))) != files {
				t.Fatalf("after a backup with %d options, the directory has the counts %v", len(opts), c)
			}
		}
	})
}
