package pebble_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/base/platform"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// runWithPrivateMounts runs the current test in a separate process with its own mount namespace.
func runWithPrivateMounts(t *testing.T) {
	t.Helper()
	cmd := proctest.Self(subprocessEnv + "=1")
	cmd.Args = append(cmd.Args, "-test.run=^"+t.Name()+"$", "-test.v")
	attr := &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}, GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	probe := proctest.Self(subprocessEnv + "=1")
	probe.Args, probe.SysProcAttr = append(probe.Args, "-test.run=^$"), attr
	if err := probe.Run(); err != nil {
		tier.Unavailable(t, "mount namespaces are not available")
	}
	cmd.SysProcAttr = attr
	t.Log(proctest.MustRun(t, cmd))
}

// smallDisk mounts a file system of 128 MiB, whose default reserve is 48 MiB.
func smallDisk(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=128m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

// Three replicas fill their disks. Only writes that add data are rejected, a trim frees its space, and writes resume. A single
// member without any space then stalls without stopping the others, and catches up once it has space.
func TestFullDisks(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	if !inSubprocess() {
		runWithPrivateMounts(t)
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	net := testnet.Loopback(t, 0)
	var dirs []string
	for i := range 3 {
		dirs = append(dirs, smallDisk(t))
		store := open(t, filepath.Join(dirs[i], "store"))
		net.Add(mosaik.WithStorage(store))
		t.Cleanup(func() {
			net.Kill(i)
			store.Close()
		})
	}
	net.Add()
	net.DiscoverAll(ctx)
	var logs []*collections.Log[[]byte]
	for i := range dirs {
		l, err := collections.NewLog[[]byte](net.Node(i), "events", collections.ExpectMembers(3), collections.WithGroup(fastBootstrap))
		must(l, err)
		logs = append(logs, l)
	}
	client, err := collections.NewLogClient[[]byte](net.Node(3), "events")
	must(client, err)
	net.WaitFor("three voters", func() bool { return logs[0].Status().Group.Voters == 3 })
	item, appended := make([]byte, 256<<10), uint64(0)
	rand.Read(item)
	tryAppend := func() error {
		_, err := logs[0].AppendFrom(ctx, "source", appended+1, item)
		if err == nil {
			appended++
		} else if !errors.Is(err, collections.ErrDiskFull) || !errors.Is(err, collections.ErrNotApplied) {
			t.Fatal(err)
		}
		return err
	}
	for tryAppend() == nil {
	}
	t.Logf("the disks are full after %d MiB", appended/4)

	// Other files take the space that compaction frees.
	fill := func(i int, leave int64) {
		var fs syscall.Statfs_t
		must(nil, syscall.Statfs(dirs[i], &fs))
		f, err := os.OpenFile(filepath.Join(dirs[i], "other"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		must(f, err)
		defer f.Close()
		f.Write(make([]byte, max(int64(fs.Bavail)*int64(fs.Bsize)-leave, 0)))
	}
	allFull := func() bool {
		return !slices.ContainsFunc([]int{0, 1, 2}, func(i int) bool {
			s := net.Node(i).Status()
			return !s.Stores[0].Full || !slices.Contains(s.NoteCodes, status.CodeDiskFull)
		})
	}
	var appendedByClient uint64
	net.WaitFor("rejections on all members", func() bool {
		for i := range dirs {
			fill(i, 30<<20)
		}
		if !allFull() {
			return false
		}
		_, err := client.Append(ctx, nil)
		if err == nil && !allFull() { // A compaction has freed space in the meantime.
			appendedByClient++
			return false
		}
		if !errors.Is(err, collections.ErrDiskFull) || !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("a client's append returned %v", err)
		}
		return true
	})
	must(logs[0].AppendFrom(ctx, "source", appended, item)) // a repetition of an applied write
	job, err := client.Workers("w").Take(ctx, time.Minute)
	must(job, err)
	must(nil, job.Done(ctx))
	must(nil, logs[1].Cursor("audit").Commit(ctx, collections.Item[[]byte]{Offset: 1}))
	must(logs[2].Backup(ctx, io.Discard))
	must(nil, client.SetRetention(ctx, collections.KeepBytes(512<<20)))
	must(nil, client.Trim(ctx, collections.Next()))
	net.WaitFor("the removed items to leave the disks", func() bool {
		return !slices.ContainsFunc(dirs, func(dir string) bool { return diskUsage(t, filepath.Join(dir, "store", "parts"), "*") > 4<<20 })
	})
	for _, dir := range dirs {
		must(nil, os.Truncate(filepath.Join(dir, "other"), 0))
	}
	net.WaitFor("writes to resume", func() bool { return tryAppend() == nil })

	net.WaitFor("a member without space to stall", func() bool {
		fill(2, 0)
		return tryAppend() == nil && net.Node(2).Status().Groups[0].Code == status.CodeDiskStalled
	})
	must(nil, os.Remove(filepath.Join(dirs[2], "other")))
	net.WaitFor("that member to catch up", func() bool { return logs[2].Status().Group.Online })
	if info, err := logs[2].Info(ctx); err != nil || info.Next != appended+appendedByClient+1 {
		t.Errorf("after %d appends, the member has %+v, %v", appended+appendedByClient, info, err)
	}
}

// The disk is full below the reserve of inodes, until it has a sixteenth more.
func TestInodeReserve(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	if !inSubprocess() {
		runWithPrivateMounts(t)
		return
	}
	for total, reserve := range map[int]uint64{256: 64, 4200: 1024} {
		dir := smallDisk(t)
		if err := syscall.Mount("", dir, "", syscall.MS_REMOUNT, fmt.Sprint("nr_inodes=", total)); err != nil {
			t.Fatal(err)
		}
		s, files := open(t, filepath.Join(dir, "store")), 0
		expect := func(free uint64, full bool) {
			t.Helper()
			for now, _ := platform.Inodes(dir); now != free; now, _ = platform.Inodes(dir) {
				var err error
				if now > free {
					files++
					err = os.WriteFile(fmt.Sprint(dir, "/", files), nil, 0o600)
				} else {
					err = os.Remove(fmt.Sprint(dir, "/", files))
					files--
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			if got := pebble.MeasureSpace(s); got.Full != full || strings.Contains(got.Shortage, "inodes") != full {
				t.Errorf("with %d of %d inodes, the space is %+v", free, total, got)
			}
		}
		closeAll(t, s) // Only the test may create files and measure.
		expect(reserve, false)
		expect(reserve-1, true)
		expect(reserve+reserve/16-1, true)
		expect(reserve+reserve/16, false)
	}
}
