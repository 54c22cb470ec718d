package pebble_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

func writeFile(t *testing.T, fs vfs.FS, path string, content []byte) {
	t.Helper()
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write(bytes.Clone(content)); err != nil {
		t.Fatal(err)
	}
	closeAll(t, f)
}

// flipByte damages the first block of a part with the given key on node i. It returns the path and the earlier content
// of the file.
func (cl *archiveCluster) flipByte(i, key int) (path string, intact []byte) {
	cl.t.Helper()
	for _, path := range cl.partFiles(i) {
		if intact := readFile(cl.t, cl.fs[i], path); bytes.HasPrefix(intact, cl.written[key*testPartSize:][:100]) {
			damaged := bytes.Clone(intact)
			damaged[1000] ^= 1
			writeFile(cl.t, cl.fs[i], path, damaged)
			return path, intact
		}
	}
	cl.t.Fatalf("node %d has no file for part %d", i, key)
	return "", nil
}

// Damaged, truncated, misnamed and missing files are fetched again. A new member avoids the damaged copies of others.
func TestDamagedPartsAreRepaired(t *testing.T) {
	tier.Need(t, tier.CI, "it writes many parts on several nodes")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := startArchive(t, 3, keepAll)
		cl.write(0, 20)
		cl.waitCompacted(0, 1, 2)
		for i := range 3 {
			cl.waitFiles(i, 20, 20)
		}
		cl.flipByte(0, 0)
		truncated, content := cl.flipByte(0, 1)
		writeFile(t, cl.fs[0], truncated, content[:len(content)/2])
		misnamed, _ := cl.flipByte(0, 2)
		writeFile(t, cl.fs[0], misnamed, content)
		cl.check(0)

		cl.stop(1)
		missing, _ := cl.flipByte(1, 3)
		if err := cl.fs[1].Remove(missing); err != nil {
			t.Fatal(err)
		}
		cl.restart(1)
		cl.waitFiles(1, 20, 20) // without a read

		for key := range 9 { // Only one member has an intact copy of each part.
			cl.flipByte(key%3, key)
			cl.flipByte((key+1)%3, key)
		}
		cl.check(cl.add(vfs.NewMem()), 0, 1, 2)
	})
}

// A sole member reports a damaged part, serves its intact blocks, and recovers when the file is put back.
func TestDamagedPartWithoutOtherMember(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := startArchive(t, 1, keepAll)
		cl.write(0, 10)
		cl.waitFiles(0, 10, 10)
		path, intact := cl.flipByte(0, 0)
		part, err := cl.state(0).parts.Open(0)
		if err != nil {
			t.Fatal(err)
		}
		defer part.Close()
		b := make([]byte, 100)
		if _, err := part.ReadAt(b, 0); !errors.Is(err, groups.ErrPartDamaged) {
			t.Errorf("read a damaged block: %v", err)
		}
		if _, err := part.ReadAt(b, testPartSize-100); err != nil || !bytes.Equal(b, cl.written[testPartSize-100:testPartSize]) {
			t.Errorf("read an intact block: %v", err)
		}
		reported := func() bool {
			return strings.Contains(cl.groups[0].Status().Note, "1 part of the state") && cl.metric(0, "parts_damaged") == 1
		}
		cl.net.WaitFor("a note", reported)
		short, cancel := context.WithTimeout(cl.ctx, 100*time.Millisecond)
		defer cancel()
		if _, err := cl.groups[0].Backup(short, io.Discard); err == nil {
			t.Error("the backup succeeded without the part")
		}
		writeFile(t, cl.fs[0], path, intact)
		cl.check(0)
		cl.net.WaitFor("the note to disappear", func() bool { return !reported() })
	})
}

// writesPart reports whether op writes the content of a part.
func writesPart(op errorfs.Op) bool {
	return op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, "/parts/")
}

// If a part cannot be written, the group fails with the cause. A restart has all acknowledged commands.
func TestDiskFullForPart(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		f := &faults{err: ostest.ErrNoSpace, match: writesPart}
		cl := newArchiveCluster(t, vtime.Net(t, 0), 1, keepAll)
		cl.add(errorfs.Wrap(vfs.NewMem(), f))
		cl.write(0, 8)
		cl.waitFiles(0, 8, 8)
		f.on.Store(true)
		cl.write(0, 1)
		cl.net.WaitFor("the group to fail", func() bool { return errors.Is(cl.groups[0].Status().Failed, ostest.ErrNoSpace) })
		cl.stop(0)
		f.on.Store(false)
		cl.restart(0)
		cl.check(0)
	})
}

// stallParts returns a file system in which writes of parts block until resume is called.
func stallParts(t *testing.T, fs vfs.FS) (_ vfs.FS, resume func()) {
	resumed := make(chan struct{})
	resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(resume)
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if writesPart(op) {
			<-resumed
		}
		return nil
	})), resume
}

// While parts wait for the disk, they are read from memory, and the log keeps their commands.
func TestSnapshotWaitsForParts(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newArchiveCluster(t, vtime.Net(t, 0), 1, keepAll)
		mem := vfs.NewCrashableMem()
		stalled, resume := stallParts(t, mem)
		cl.add(stalled)
		cl.write(0, 10)
		cl.check(0)
		cl.net.WaitFor("the start of a snapshot", func() bool {
			names, _ := mem.List("store/images/" + cl.groups[0].ID().String())
			return len(names) > 0
		})
		cl.write(0, 2)
		cl.net.WaitFor("the log to be measured", func() bool { return cl.groups[0].Status().LogBytes >= 12*testPartSize })
		if n := cl.metric(0, "snapshots_written_total"); n > 0 {
			t.Errorf("%v snapshots were written", n)
		}
		left := mem.CrashClone(vfs.CrashCloneCfg{})
		resume()
		cl.stop(0)
		cl.fs[0] = left
		cl.restart(0)
		cl.check(0)
	})
}

// inflater is an archive that adds a part of 12 MiB for each command.
type inflater struct {
	archive
	data []byte
}

func (m *inflater) Apply(groups.ApplyContext, []byte) archiveState {
	m.parts.Put(m.next, m.data)
	m.next++
	return archiveState{}
}

// Applying pauses while more than 32 MiB of parts wait for the disk. Queries continue.
func TestPartsApplyBackpressure(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newArchiveCluster(t, vtime.Net(t, 0), 1, keepAll)
		stalled, resume := stallParts(t, vfs.NewMem())
		cl.add(stalled)
		g, err := groups.Join(cl.net.Node(0), cl.key, func() *inflater { return &inflater{data: make([]byte, 12<<20)} },
			fastBootstrap, groups.WithStorage(cl.stores[0]))
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if _, err := g.Execute(cl.ctx, nil); err != nil {
				t.Fatal(err)
			}
		}
		short, cancel := context.WithTimeout(cl.ctx, 300*time.Millisecond)
		defer cancel()
		done := make(chan error, 1)
		go func() {
			_, err := g.Execute(cl.ctx, nil)
			done <- err
		}()
		if err := g.When().Committed().Reaches(short, 4); err == nil {
			t.Error("a command was applied while 36 MiB were waiting")
		}
		if res, err := g.Query(cl.ctx, struct{}{}, groups.Weak); err != nil || res.Value.next != 3 {
			t.Errorf("the state has %d parts: %v", res.Value.next, err)
		}
		resume()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// The power fails at random steps of writing and removing parts and snapshots. Each restart has all acknowledged
// commands, and removes the files that the crash left behind.
func TestPowerLossWithParts(t *testing.T) {
	tier.Need(t, tier.CI, "it opens a store for each of many crashes")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		type crash struct {
			fs           *vfs.MemFS
			acknowledged int64
		}
		var mu sync.Mutex // guards crashes, steps and rng
		var crashes []crash
		var acknowledged atomic.Int64
		mem, rng, steps := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 33)), 0
		const keep = 6
		cl := newArchiveCluster(t, vtime.Net(t, 0), 1, keep)
		cl.add(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			relevant := strings.Contains(op.Path, "/parts/") || strings.Contains(op.Path, "/images/")
			if !relevant || op.Kind != errorfs.OpRename && op.Kind != errorfs.OpRemove && op.Kind != errorfs.OpFileSync && op.Kind != errorfs.OpOpenDir {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			steps++
			if acknowledged.Load() > 0 && steps%tier.Pick(11, 11, 2) == 0 {
				n := acknowledged.Load()
				crashes = append(crashes, crash{mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * rng.IntN(3), RNG: rng}), n})
			}
			return nil
		})))
		for range 4 {
			for range 6 * testPartSize / testCommandSize {
				if err := cl.tryWrite(0); err != nil {
					t.Fatal(err)
				}
				acknowledged.Add(1)
			}
			cl.waitCompacted(0)
		}
		cl.stop(0)
		all := cl.written
		mu.Lock()
		defer mu.Unlock()
		if len(crashes) == 0 {
			t.Fatal("no crash was simulated")
		}
		t.Logf("%d crashes in %d steps", len(crashes), steps)
		for _, c := range crashes {
			cl.fs[0] = c.fs
			cl.restart(0)
			s := cl.state(0)
			size := int(s.next)*testPartSize + len(s.tail)
			if int64(size) < c.acknowledged*testCommandSize {
				t.Fatalf("%d commands were acknowledged, but only %d survived", c.acknowledged, size/testCommandSize)
			}
			cl.written = all[:size]
			cl.check(0)
			cl.waitFiles(0, int(s.next-s.first), 3*keep)
			cl.stop(0)
		}
	})
}
