package pebble_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// New members fetch the parts, whether or not they have a store. A member that was away fetches only what it missed.
func TestPartsAreFetchedOnlyIfMissing(t *testing.T) {
	tier.Need(t, tier.CI, "it writes many parts on several nodes")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := startArchive(t, 3, keepAll)
		cl.write(0, 30)
		cl.waitCompacted(0, 1, 2)
		cl.waitFiles(2, 30, 30)
		cl.stop(2)
		cl.write(0, 10)
		for _, i := range []int{0, 1} { // The size of the log in a status may predate these writes.
			cl.net.WaitFor("the compaction of entries that the stopped member lacks", func() bool {
				index, err := pebble.CompactedIndex(cl.stores[i], cl.groups[i].ID())
				return err == nil && int(index) > len(cl.written)/testCommandSize-15
			})
		}
		before := cl.metric(2, "snapshot_received_bytes_total")
		cl.restart(2)
		durable, volatile := cl.add(vfs.NewMem()), cl.add(nil)
		cl.check(0, 1, 2, durable, volatile)
		if n := cl.metric(2, "snapshot_received_bytes_total") - before; n < 5*testPartSize || n > 12*testPartSize {
			t.Errorf("the member missed 10 parts and fetched %.1f", n/testPartSize)
		}
		cl.waitFiles(durable, 40, 40)
	})
}

// A group without stores keeps its parts in memory. A new member gets them from several members.
func TestPartsInMemory(t *testing.T) {
	t.Parallel()
	simulated(t, func(t *testing.T, sim *testnet.Sim) {
		cl := newArchiveCluster(t, sim.Net, 3, 20)
		for range 3 {
			cl.add(nil)
		}
		cl.waitVoters(3)
		cl.write(0, 30)
		cl.waitCompacted(0, 1, 2)
		cl.check(cl.add(nil, groups.WithPreference(groups.Observer)))
		for i := range 3 {
			if n := cl.metric(i, "snapshot_sent_bytes_total"); !cl.groups[i].IsLeader() && n < testPartSize {
				t.Errorf("follower %d sent only %v bytes", i, n)
			}
		}
	})
}

// A fetch takes several times as long as the other members retain a snapshot, while parts are added and deleted. The
// new member keeps the parts of each attempt, reports no failure, and votes only once it has caught up. The others
// retain only a limited number of deleted parts for it.
func TestJoinOutlastsSnapshots(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	if !inSubprocess() {
		runInSubprocess(t) // Pebble's global pools cannot be shared between virtual and real time.
		return
	}
	simulated(t, func(t *testing.T, sim *testnet.Sim) {
		const keep = 150
		cl := newArchiveCluster(t, sim.Net, 2, keep)
		cl.add(vfs.NewMem())
		cl.add(vfs.NewMem())
		cl.waitVoters(2)
		cl.write(0, keep)
		cl.waitCompacted(0, 1)
		late := cl.add(vfs.NewMem())
		for i := range late {
			sim.SetLink(i, late, testnet.Link{Delay: time.Millisecond, Bandwidth: 2 * testPartSize})
		}
		for !cl.groups[late].Status().Online { // 2 parts per second are added, and 4 are fetched.
			if st := cl.groups[0].Status(); st.Voters > 2 && cl.metric(late, "snapshots_installed_total") == 0 {
				t.Fatalf("the new member votes without the state: %s", st)
			}
			if n := max(len(cl.partFiles(0)), len(cl.partFiles(1))); n > keep+25 { // Four times MaxBytes are 16 parts.
				t.Fatalf("the fetch makes a member retain %d deleted parts", n-keep)
			}
			cl.write(0, 1)
			time.Sleep(500 * time.Millisecond)
			if cl.ctx.Err() != nil || cl.metric(late, "stuck")+cl.metric(late, "snapshot_fetches_failed_total") > 0 {
				t.Fatal(cl.groups[late].Status())
			}
		}
		cl.check(late)
		if n := cl.metric(late, "snapshot_received_bytes_total"); n > 1.1*float64(len(cl.written)) {
			t.Errorf("fetched %v bytes, but only %d were written", n, len(cl.written))
		}
	})
}

// All three members are replaced in turn. Each old member loses its disk as soon as it has left.
func TestPartsSurviveReplacementOfAllMembers(t *testing.T) {
	tier.Need(t, tier.CI, "it writes many parts on several nodes")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := startArchive(t, 3, 25)
		cl.write(0, 30)
		cl.waitCompacted(0, 1, 2)
		for old := range 3 {
			fresh := cl.add(vfs.NewMem())
			cl.write(old, 3)
			cl.net.WaitFor("the new member to join", func() bool { return len(cl.groups[old].Members()) == 4 })
			if err := cl.groups[old].Leave(cl.ctx); err != nil {
				t.Fatal(err)
			}
			if files := cl.partFiles(old); len(files) > 0 {
				t.Errorf("Leave kept %d parts", len(files))
			}
			cl.stop(old)
			cl.write(fresh, 1)
		}
		cl.waitVoters(3)
		cl.check(3, 4, 5)
	})
}

// The file of a deleted part is removed, unless a reader has the part open. An idle group takes a snapshot to free the
// files. A restart does not open any part.
func TestPartFilesAreRemoved(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		var opened atomic.Int64
		cl := newArchiveCluster(t, vtime.Net(t, 0), 1, 10)
		cl.add(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpOpen && strings.Contains(op.Path, "/parts/") {
				opened.Add(1)
			}
			return nil
		})))
		cl.write(0, 10)
		cl.waitCompacted(0)
		cl.stop(0)
		cl.restart(0)
		s := cl.state(0)
		if n := opened.Load(); n > 0 {
			t.Errorf("the restart opened %d parts", n)
		}
		oldest, err := s.parts.Open(0)
		if err != nil {
			t.Fatal(err)
		}
		cl.write(0, 30)
		cl.check(0)
		if _, err := cl.groups[0].Execute(cl.ctx, nil); err != nil {
			t.Fatal(err)
		}
		cl.waitFiles(0, 1, 1)
		if _, err := s.parts.Open(0); !errors.Is(err, groups.ErrNoPart) {
			t.Errorf("opened a deleted part: %v", err)
		}
		if b, err := io.ReadAll(io.NewSectionReader(oldest, 0, 1<<20)); err != nil || !bytes.Equal(b, cl.written[:testPartSize]) {
			t.Errorf("read %d bytes from an open part that was deleted: %v", len(b), err)
		}
		oldest.Close()
		cl.waitFiles(0, 0, 0)
		if _, err := oldest.ReadAt(make([]byte, 1), 0); !errors.Is(err, groups.ErrClosed) {
			t.Errorf("read a closed part: %v", err)
		}
	})
}

// A store has the layout for parts from the Join of a PartKeeper on, even after the group is deleted.
func TestLayoutOfStoreWithParts(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newArchiveCluster(t, vtime.Net(t, 0), 1, keepAll)
		checkLayout := func(when string, s logstore.Store, want byte) {
			t.Helper()
			if got, err := pebble.Layout(s); err != nil || !bytes.Equal(got, []byte{want}) {
				t.Errorf("%s: the layout is %x, %v; want %d", when, got, err, want)
			}
		}
		cl.add(vfs.NewMem())
		checkLayout("before the first part", cl.stores[0], 2)
		other := joinArchive(t, cl.net.Node(0), groups.RandomKey(), cl.newArchive, groups.WithStorage(cl.stores[0]))
		cl.write(0, 1)
		cl.waitFiles(0, 1, 1)
		cl.stop(0)

		s := open(t, "store", pebble.WithFS(cl.fs[0]))
		defer s.Close()
		for _, g := range []*archiveGroup{cl.groups[0], other} {
			if err := groups.DeleteStored(cl.ctx, s, g.ID()); err != nil {
				t.Fatal(err)
			}
			checkLayout("after DeleteStored", s, 2)
		}
		cl.waitFiles(0, 0, 0)
		if _, err := groups.Join(cl.net.Restart(0), cl.key, newCounters, groups.WithStorage(s)); err != nil {
			t.Fatal(err)
		}
		checkLayout("with a group without parts", s, 2)
		cl.net.Kill(0)
	})
}

// Backups of running and of stopped members include the parts, whichever way they are restored.
func TestBackupOfParts(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := startArchive(t, 1, 12)
		cl.write(0, 20)
		cl.net.WaitFor("a snapshot to replace the log", func() bool { return cl.groups[0].Status().LogCut })
		if err := cl.tryWrite(0); err != nil { // The state also has a tail.
			t.Fatal(err)
		}
		var running, stopped bytes.Buffer
		if _, err := cl.groups[0].Backup(cl.ctx, &running); err != nil {
			t.Fatal(err)
		}
		cl.check(0)
		cl.stop(0)
		s := open(t, "store", pebble.WithFS(cl.fs[0]), pebble.ReadOnly())
		defer s.Close()
		if _, err := groups.BackupStore(cl.ctx, s, cl.groups[0].ID(), &stopped); err != nil {
			t.Fatal(err)
		}
		for _, backup := range [][]byte{running.Bytes(), stopped.Bytes()} {
			if info, err := groups.CheckBackup(bytes.NewReader(backup)); err != nil || int(info.Index) != len(cl.written)/testCommandSize {
				t.Errorf("%v, %v", info, err)
			}
			fs := vfs.NewMem()
			target := open(t, "store", pebble.WithFS(fs))
			if _, err := bridge.Groups.Restore(cl.ctx, target, cl.groups[0].ID(), bytes.NewReader(backup)); err != nil {
				t.Fatal(err)
			}
			closeAll(t, target)
			restored := cl.add(fs, groups.BootstrapAlone())
			cl.check(restored)
			cl.stop(restored)
			cl.restart(restored)
			cl.check(restored)
			cl.stop(restored)
		}
		cl.check(cl.add(nil, groups.BootstrapAlone(), startFrom(running.Bytes())))

		g, err := groups.Join(cl.net.Add(), cl.key, newCounters, fastBootstrap, groups.BootstrapAlone(), startFrom(running.Bytes()))
		if err != nil {
			t.Fatal(err)
		}
		cl.net.WaitFor("the backup to be rejected", func() bool { return strings.Contains(g.Status().String(), "not a PartKeeper") })
		cl.net.Kill(cl.net.Len() - 1)
	})
}

func startFrom(backup []byte) groups.Option {
	return groups.StartFrom(groups.BackupFrom(func(context.Context) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(backup)), nil }))
}

// A new state machine starts with the parts of its predecessor.
func TestPredecessorWithParts(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := startArchive(t, 1, keepAll)
		cl.write(0, 8)
		cl.stop(0)
		earlier := cl.newArchive
		cl.newArchive = func() *archive { return &archive{signature: "archive v2", partSize: testPartSize, keep: keepAll} }
		cl.opts = append(cl.opts, groups.StartFrom(groups.Predecessor(earlier)))
		cl.restart(0)
		cl.write(0, 1)
		cl.check(0)
	})
}

// If two compacted histories merge, the loser gets the winner's parts, and hands its own to the application as a backup.
func TestDivergenceWithParts(t *testing.T) {
	t.Parallel()
	simulated(t, func(t *testing.T, sim *testnet.Sim) {
		cl := newArchiveCluster(t, sim.Net, 1, keepAll)
		for range 2 {
			cl.net.Add()
			cl.stores = append(cl.stores, nil)
		}
		sim.Cut(0, 1)
		opts := append(cl.opts, groups.BootstrapAlone(), groups.MergeRepropose())
		var written [2][]byte
		for i := range written {
			cl.groups = append(cl.groups, joinArchive(t, cl.net.Node(i), cl.key, cl.newArchive, opts...))
			cl.written = nil
			cl.write(i, 12-2*i)
			cl.waitCompacted(i)
			written[i] = cl.written
		}
		sim.Heal()
		cl.net.DiscoverAll(cl.ctx)
		cl.net.WaitFor("the merge", func() bool { return cl.groups[0].Status().History == cl.groups[1].Status().History })
		cl.written = written[0]
		cl.check(0, 1)

		var backup bytes.Buffer
		if n, err := cl.groups[1].Divergences()[0].Snapshot.WriteTo(&backup); err != nil || n != int64(backup.Len()) {
			t.Fatalf("wrote %d of %d bytes: %v", n, backup.Len(), err)
		}
		cl.groups[1] = joinArchive(t, cl.net.Node(1), groups.RandomKey(), cl.newArchive, groups.BootstrapAlone(), startFrom(backup.Bytes()))
		cl.written = written[1]
		cl.check(1)
	})
}
