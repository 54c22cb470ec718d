package pebble_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// simulatedWithStores runs a test in virtual time, in a separate process, because Pebble's global pools cannot be shared between
// virtual and real time.
func simulatedWithStores(t *testing.T, test func(*testing.T, *testnet.Sim)) {
	t.Helper()
	t.Parallel()
	if inSubprocess() {
		simulated(t, test)
	} else {
		runInSubprocess(t)
	}
}

// filesBelow returns the paths of the files below dir.
func filesBelow(fs vfs.FS, dir string) (paths []string) {
	names, _ := fs.List(dir)
	for _, name := range names {
		path := dir + "/" + name
		if info, err := fs.Stat(path); err == nil && info.IsDir() {
			paths = append(paths, filesBelow(fs, path)...)
		} else {
			paths = append(paths, path)
		}
	}
	return paths
}

// filesWith returns the paths of the files in a store that contain text.
func filesWith(fs vfs.FS, text []byte) (paths []string) {
	for _, path := range filesBelow(fs, "store") {
		f, err := fs.Open(path)
		if err != nil {
			continue
		}
		content, _ := io.ReadAll(f)
		f.Close()
		if bytes.Contains(content, text) {
			paths = append(paths, path)
		}
	}
	return paths
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// Expired items leave every file of every replica within two minutes, although the log is idle and one replica is restarted in
// between. The replicas then survive a power loss.
func TestRemovedItemsLeaveTheDisk(t *testing.T) {
	tier.Need(t, tier.CI, "it takes more than a second of CPU time")
	simulatedWithStores(t, func(t *testing.T, sim *testnet.Sim) {
		disks, stores, logs := make([]*vfs.MemFS, 3), make([]logstore.Store, 3), make([]*collections.Log[[]byte], 3)
		start := func(i int) {
			stores[i] = open(t, "store", pebble.WithFS(disks[i]), pebble.WithMemTable(256<<10))
			l, err := collections.NewLog[[]byte](sim.Node(i), "events", collections.ExpectMembers(3), collections.KeepFor(20*time.Second),
				collections.WithStorage(stores[i]))
			if err != nil {
				t.Fatal(err)
			}
			logs[i] = l
		}
		stop := func(i int) {
			crashed := disks[i].CrashClone(vfs.CrashCloneCfg{})
			sim.Kill(i)
			stores[i].Close()
			disks[i] = crashed
		}
		for i := range disks {
			disks[i] = vfs.NewCrashableMem()
			sim.Add()
			start(i)
			defer stop(i)
		}
		sim.DiscoverAll(t.Context())
		// The items reach tables, recycled write-ahead logs, and an entry file.
		marker := randomBytes(32)
		for n := range 40 {
			size := 20 << 10
			if n == 30 {
				size = 200 << 10
			}
			if _, err := logs[0].Append(t.Context(), append(randomBytes(size), marker...)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(15 * time.Second)
		if files := strings.Join(filesWith(disks[1], marker), " "); !strings.Contains(files, ".sst") || !strings.Contains(files, ".log") ||
			!strings.Contains(files, "entries/") || !strings.Contains(files, "parts/") {
			t.Fatalf("the items are only in %s", files)
		}
		time.Sleep(10 * time.Second)
		stop(2)
		time.Sleep(25 * time.Second)
		sim.Restart(2)
		start(2)
		time.Sleep(90 * time.Second)
		for i := range disks {
			if files := filesWith(disks[i], marker); len(files) > 0 {
				t.Errorf("node %d still has the items in %v", i, files)
			}
			stop(i)
		}
		for i := range disks {
			sim.Restart(i)
			start(i)
		}
		sim.DiscoverAll(t.Context())
		if info, err := logs[2].Info(t.Context()); err != nil || info.Next != 41 {
			t.Errorf("after a power loss: %+v, %v", info, err)
		}
	})
}

// A trim into the middle of a part erases only the items before it.
func TestTrimmedItemsLeaveTheDisk(t *testing.T) {
	simulatedWithStores(t, func(t *testing.T, sim *testnet.Sim) {
		fs := vfs.NewMem()
		store := open(t, "store", pebble.WithFS(fs))
		defer store.Close()
		l, err := collections.NewLog[[]byte](sim.Add(), "events", collections.ExpectMembers(1), collections.WithStorage(store))
		if err != nil {
			t.Fatal(err)
		}
		defer sim.Kill(0)
		trimmed, kept := randomBytes(32), randomBytes(32)
		if _, err := l.Append(t.Context(), trimmed, kept); err != nil {
			t.Fatal(err)
		}
		if err := l.Trim(t.Context(), collections.AtOffset(2)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(130 * time.Second)
		if a, b := filesWith(fs, trimmed), filesWith(fs, kept); len(a) > 0 || len(b) == 0 {
			t.Errorf("the trimmed item is in %v, and the other item in %v", a, b)
		}
	})
}

// The entries of a deleted log leave the write-ahead logs and the tables, even if the power fails right after the deletion.
func TestDeletedLogLeavesTheDisk(t *testing.T) {
	simulatedWithStores(t, func(t *testing.T, _ *testnet.Sim) {
		for _, c := range []struct{ inTable, crash bool }{{false, false}, {true, false}, {true, true}} {
			// Pebble may compress a block with less random data, and filesWith would then miss it.
			fs, deleted, kept := vfs.NewCrashableMem(), randomBytes(2048), randomBytes(2048)
			s := open(t, "store", pebble.WithFS(fs))
			restart := func() {
				fs = fs.CrashClone(vfs.CrashCloneCfg{})
				closeAll(t, s)
				s = open(t, "store", pebble.WithFS(fs))
			}
			for g, data := range map[id.ID][]byte{group: deleted, otherGroup: kept} {
				l, n := openLog(t, s, g)
				put(t, l, n, logstore.Batch{Entries: []*raftpb.Entry{entry(1, 1, string(data))}})
				closeAll(t, l)
				if c.inTable {
					restart()
				}
			}
			if c.inTable {
				if err := pebble.CompactAll(t.Context(), s); err != nil {
					t.Fatal(err)
				}
			}
			if err := s.(logstore.Eraser).EraseLog(group); err != nil {
				t.Fatal(err)
			}
			if c.crash {
				restart()
			}
			time.Sleep(2 * time.Minute)
			if a, b := filesWith(fs, deleted), filesWith(fs, kept); len(a) > 0 || len(b) == 0 {
				t.Errorf("%+v: the deleted entry is in %v, and the other entry in %v", c, a, b)
			}
			l, _ := openLog(t, s, otherGroup)
			if got, err := l.Entries(1, 2, 1<<20); err != nil || !bytes.Equal(got[0].Data, kept) {
				t.Errorf("%+v: the other log has lost its entry: %v", c, err)
			}
			closeAll(t, l)
			if n, err := pebble.PendingPurges(s); n != 0 || err != nil {
				t.Errorf("%+v: %d purge requests remain, %v", c, n, err)
			}
			closeAll(t, s)
		}
	})
}

// A damaged part, entry file and snapshot of a follower are found and repaired although nothing reads them.
func TestDamageIsFoundInTheBackground(t *testing.T) {
	tier.Need(t, tier.CI, "it takes more than a second of CPU time")
	simulatedWithStores(t, func(t *testing.T, sim *testnet.Sim) {
		cl := newArchiveCluster(t, sim.Net, 3, keepAll)
		cl.ctx, cl.opts = t.Context(), append(cl.opts, groups.WithRetention(groups.Retention{Keep: 100, MaxBytes: 1 << 20}))
		for range 3 {
			cl.add(vfs.NewMem())
		}
		cl.waitVoters(3)
		cl.write(0, 9)
		large := randomBytes(2 * testPartSize)
		if _, err := cl.groups[0].Execute(cl.ctx, large); err != nil {
			t.Fatal(err)
		}
		cl.written = append(cl.written, large...)
		time.Sleep(20 * time.Second)
		victim := 0
		if cl.groups[0].IsLeader() {
			victim = 1
		}
		cl.flipByte(victim, 0)
		for _, dir := range []string{"store/entries", "store/images"} {
			path := filesBelow(cl.fs[victim], dir)[0]
			content := readFile(t, cl.fs[victim], path)
			content[3] ^= 1
			writeFile(t, cl.fs[victim], path, content)
		}
		time.Sleep(2 * time.Minute)
		s := sim.Node(victim).Status().Stores[0]
		if s.DamageFound != 3 || s.Damaged != 0 || s.Verified.IsZero() || cl.metric(victim, "damage_found_total") != 3 || cl.metric(victim, "files_damaged") != 0 {
			t.Errorf("the store's status is %+v", s)
		}
		if s := sim.Node(2).Status().Stores[0]; s.DamageFound != 0 {
			t.Errorf("an intact store's status is %+v", s)
		}
		cl.stop(victim)
		cl.restart(victim)
		cl.check(victim)
		if n := cl.metric(victim, "snapshot_received_bytes_total"); n > 1.5*testPartSize {
			t.Errorf("the member fetched %v bytes", n)
		}
	})
}

// setFreeSpace makes a file system in memory report that it has 1 GiB, and therefore a reserve of 256 MiB.
func setFreeSpace(fs vfs.FS, free uint64) {
	fs.(*vfs.MemFS).TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 1 << 30, AvailBytes: free, UsedBytes: 1<<30 - free})
	time.Sleep(2 * time.Second)
}

// AddsData implements groups.CommandClassifier.
func (*archive) AddsData(data []byte) bool { return len(data) > 0 }

// A member rejects commands that add data if its own disk is full, or if the voters with space are not a quorum.
func TestFullDisksRejectCommands(t *testing.T) {
	simulatedWithStores(t, func(t *testing.T, sim *testnet.Sim) {
		cl := newArchiveCluster(t, sim.Net, 3, keepAll)
		for range 3 {
			fs := vfs.NewMem()
			setFreeSpace(fs, 1<<30)
			cl.add(fs)
		}
		cl.waitVoters(3)
		expect := func(rejected ...bool) {
			t.Helper()
			for i, want := range rejected {
				if err := cl.tryWrite(i); errors.Is(err, groups.ErrDiskFull) != want || errors.Is(err, groups.ErrNotApplied) != want {
					t.Fatalf("a write on node %d returned %v", i, err)
				}
			}
		}
		time.Sleep(time.Minute) // The group is quiescent.
		setFreeSpace(cl.fs[2], 255<<20)
		expect(false, false, true)
		setFreeSpace(cl.fs[1], 255<<20)
		expect(true, true, true)
		cl.check(0, 1, 2)
		if _, err := cl.groups[1].Execute(cl.ctx, nil); err != nil {
			t.Errorf("a delete returned %v", err)
		}
		setFreeSpace(cl.fs[2], 300<<20)
		expect(false, true, false)
	})
}

// The logs of a store stay within its budget, which is 8 MiB here because the disk is nearly full.
func TestLogsShareOneBudget(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	simulatedWithStores(t, func(t *testing.T, sim *testnet.Sim) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		fs := vfs.NewMem()
		setFreeSpace(fs, 272<<20)
		store := open(t, "store", pebble.WithFS(fs))
		defer store.Close()
		sim.Add()
		defer sim.Kill(0)
		var all []*archiveGroup
		for n := range 4 {
			g := joinArchive(t, sim.Node(0), groups.RandomKey(), archives(testPartSize, keepAll), groups.ExpectMembers(1), groups.WithStorage(store),
				groups.WithName(fmt.Sprint("tenant ", n)))
			all = append(all, g)
			for range 24 {
				if _, err := g.Execute(ctx, make([]byte, 256<<10)); err != nil {
					t.Fatal(err)
				}
			}
		}
		time.Sleep(30 * time.Second)
		total := int64(0)
		for _, g := range all {
			total += g.Status().LogBytes
		}
		if total > 8<<20 || total < 4<<20 {
			t.Errorf("after 24 MiB of commands, the logs have %d KiB", total>>10)
		}
	})
}
