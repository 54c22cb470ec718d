package main

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// snapshotCounter is a counter that supports snapshots.
type snapshotCounter struct{ counter }

func (c *snapshotCounter) Snapshot() (groups.View, error) {
	return groups.BytesView(binary.BigEndian.AppendUint64(nil, uint64(c.n))), nil
}

func (c *snapshotCounter) Restore(r io.Reader) error {
	var b [8]byte
	_, err := io.ReadFull(r, b[:])
	c.n = int64(binary.BigEndian.Uint64(b[:]))
	return err
}

// TestStoreBackupRestoreDelete backs up a group from a stopped node, restores it into other stores, checks that a node
// starts with the restored state, and deletes the group.
//
// The test runs in real time, because "mosaik node" calls signal.Notify, which does not work in a synctest bubble.
func TestStoreBackupRestoreDelete(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	key, file := groups.RandomKey(), filepath.Join(t.TempDir(), "backup")
	// execute starts a node with its store in dir, executes one command per amount, and stops the node.
	execute := func(dir string, amounts ...int64) (last groups.Result[int64], group string) {
		t.Helper()
		store, err := pebble.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		net := testnet.Loopback(t, 0)
		g, err := groups.Join(net.Add(mosaik.WithStorage(store), mosaik.WithKeyFile(dir+".key")), key, func() *snapshotCounter { return new(snapshotCounter) },
			groups.WithConsensus(groups.Consensus{BootstrapDelay: 300 * time.Millisecond, Patience: time.Minute}),
			groups.WithRetention(groups.Retention{Keep: 2, MaxEntries: 4}))
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range amounts {
			if last, err = g.Execute(ctx, a); err != nil {
				t.Fatal(err)
			}
		}
		net.Close(0)
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		return last, g.ID().String()
	}
	must := func(want string, args ...string) {
		t.Helper()
		out, err := run(t, append([]string{"store"}, args...)...)
		if err != nil {
			t.Fatalf("%v: %v", args, err)
		}
		mustContain(t, out, want)
	}
	fails := func(want string, args ...string) {
		t.Helper()
		if out, err := run(t, append([]string{"store"}, args...)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q\n%s", args, err, want, out)
		}
	}

	first := t.TempDir()
	_, group := execute(first, 1, 2, 3, 4, 5, 6, 7, 8)
	must("name       snapshotCounter", "list", first)
	must("after 8 commands", "backup", first, "snapshotCounter", file)
	must("name       snapshotCounter", "check", file)
	fails("already exists", "backup", first, group[:10], file)
	fails("has no group", "backup", first, "nothing", file+"2")
	fails("the store already has the group", "restore", first, file)

	second := filepath.Join(t.TempDir(), "new", "store")
	node := filepath.Dir(second)
	if err := os.MkdirAll(node, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(node, "node.key"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	// The target is the node's data directory instead of its store.
	fails("neither a store nor empty: it contains node.key", "restore", node, file)
	must("made a new store in "+second+"\ngroup "+group+" begins with the state after 8 commands", "restore", second, file)
	fails("is not a store directory; did you mean "+second+"?", "restore", node, file)
	fails("is not a store directory; did you mean "+second+"?", "list", node)
	if _, err := run(t, "node", "net", "--data", second); err == nil || !strings.Contains(err.Error(), "this node's store is in "+filepath.Join(second, "store")) {
		t.Errorf("--data is a store directory: got %v", err)
	}
	fails("the store already has the group", "restore", second, file)
	must("name       snapshotCounter\n  begins     with a backup of group "+group[:10]+" after 8 commands", "list", second)
	if last, _ := execute(second, 100); last.Value != 136 || last.Index != 9 {
		t.Errorf("after the restore: got %+v, want value 136 at index 9", last)
	}
	if last, _ := execute(second, 100); last.Value != 236 || last.Index != 10 {
		t.Errorf("after a restart: got %+v, want value 236 at index 10", last)
	}
	must("a state that it was given", "list", second)

	must("--yes deletes it", "delete", second, group)
	must("10 commands", "list", second)
	must("deleted", "delete", second, "snapshotCounter ("+group[:10]+")", "--yes")
	must("holds no groups", "list", second)
	fails("has no group", "delete", second, group, "--yes")

	volume := t.TempDir() // mimics a newly formatted volume
	if err := os.Mkdir(filepath.Join(volume, "lost+found"), 0); err != nil {
		t.Fatal(err)
	}
	must("made a new store in "+volume, "restore", volume, file)
	if last, _ := execute(volume, 100); last.Value != 136 {
		t.Errorf("after a restore into an empty volume: got %+v, want value 136", last)
	}

	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, data[:len(data)-3], 0o600); err != nil {
		t.Fatal(err)
	}
	fails("truncated", "check", file)
	fails("truncated", "restore", second, file)
	must("holds no groups", "list", second)
	fails(syscall.ENOENT.Error(), "list", filepath.Join(second, "none"))
	third := filepath.Join(t.TempDir(), "new", "store")
	fails("truncated", "restore", third, file)
	_, isDirectory := os.ReadFile(filepath.Dir(file)) // The text depends on the system.
	fails(errors.Unwrap(isDirectory).Error(), "restore", third, filepath.Dir(file))
	if _, err := os.Stat(filepath.Dir(third)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("restoring a corrupt backup created a directory: %v", err)
	}
}
