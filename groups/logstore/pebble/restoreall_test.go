package pebble_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node/restoring"
)

// RestoreAll restores no group if one is damaged. A log with parts then starts from the store, and under another name.
func TestRestoreAll(t *testing.T) {
	runDisaster(t, func(d *disaster, _ *mosaik.Network) {
		const items = 2000
		l, dir := d.serveLog(), d.TempDir()
		d.ok(nil, l.SetRetention(d.Context(), collections.KeepBytes(8<<10))) // makes the parts small
		d.ok(l.Append(d.Context(), make([]int, items)...))
		var logFile, lockFile bytes.Buffer
		d.ok(l.Backup(d.Context(), &logFile))
		d.ok(d.serveLock().Backup(d.Context(), &lockFile))
		d.ok(nil, os.WriteFile(filepath.Join(dir, "a.backup"), logFile.Bytes(), 0o600))

		store, err := pebble.Open("store", pebble.WithFS(vfs.NewMem()))
		d.ok(store, err)
		defer store.Close()
		restore := func(last []byte) ([]groups.BackupInfo, error) {
			d.ok(nil, os.WriteFile(filepath.Join(dir, "b.backup"), last, 0o600))
			from, err := backup.Open(dir)
			d.ok(from, err)
			defer from.Close()
			return groups.RestoreAll(d.Context(), store, from, groups.RestoreOptions{})
		}
		_, err = restore(lockFile.Bytes()[:lockFile.Len()-1])
		d.fails("a truncated backup", err, groups.ErrBadBackup)
		if stored, err := groups.InspectStore(d.Context(), store); len(stored) > 0 || err != nil {
			d.Errorf("after the failure, the store has %v, %v", stored, err)
		}
		if restored, err := restore(lockFile.Bytes()); len(restored) != 2 {
			d.Fatalf("restored %v, %v", restored, err)
		}
		_, err = restore(lockFile.Bytes())
		d.fails("a second restore", err, groups.ErrStored)

		d.net.PowerOff(1)
		d.server = d.net.Add(mosaik.WithStorage(store))
		defer d.server.Close()
		renamed, err := collections.NewLog[int](d.server, "other", collections.WithGroup(groups.StartFrom(groups.BackupIn(dir, "l"))))
		d.ok(renamed, err)
		d.online(renamed.When().Online)
		for _, l := range []*collections.Log[int]{d.serveLog(), renamed} {
			n := 0
			for item, err := range l.Read(d.Context(), collections.Oldest(), collections.Next()) {
				d.ok(item, err)
				n++
			}
			if n != items {
				d.Errorf("read %d items, want %d", n, items)
			}
		}
	})
}

// A backup of a durable member without a quorum names the command that saves it.
func TestBackupWithoutQuorum(t *testing.T) {
	runDisaster(t, func(d *disaster, _ *mosaik.Network) {
		store, err := pebble.Open("store", pebble.WithFS(vfs.NewMem()))
		d.ok(store, err)
		defer store.Close()
		net := d.net.Add(mosaik.WithStorage(store))
		defer net.Close()
		d.ok(collections.NewLog[int](net, "alone", collections.WithGroup(groups.ExpectMembers(3))))
		if _, err := backup.Write(d.Context(), net, io.Discard); err == nil || !strings.Contains(err.Error(), "mosaik store backup") {
			d.Errorf("got %v", err)
		}
	})
}

// An earlier release ignores the marks of an interrupted restore. The groups that it has started keep their writes after an upgrade.
func TestUpgradeAfterInterruptedRestore(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	runWithClock(t, disk, 0, func(n *clockedNode) {
		n.write("a")
		missing := id.Of("missing")
		marked := restoring.Groups{missing: "missing"}
		for _, g := range n.net.Node(0).Status().Groups {
			marked[g.ID] = g.Name
		}
		n.check(nil, errors.Join(n.orders.Close(), n.sessions.Close(), restoring.Add(n.store, marked)))
		if _, err := collections.NewLog[int](n.net.Node(0), "orders", collections.WithStorage(n.store)); !errors.Is(err, restoring.ErrUnfinished) {
			n.Errorf("with a group that is still missing, NewLog returned %v", err)
		}
		n.check(nil, groups.DeleteStored(n.Context(), n.store, missing))
	})
	runWithClock(t, disk, time.Hour, func(n *clockedNode) { n.want(1) })
}
