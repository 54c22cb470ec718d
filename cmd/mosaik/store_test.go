package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

type counter struct{ n int64 }

func (*counter) Signature() id.ID                               { return id.Of("counter v1") }
func (c *counter) Apply(_ groups.ApplyContext, add int64) int64 { c.n += add; return c.n }
func (c *counter) Query(struct{}) int64                         { return c.n }

// run runs mosaik with args in this process and returns its standard output and standard error.
func run(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	root := rootCommand()
	root.SetArgs(args)
	root.SetOut(&out)
	root.SetErr(&out)
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}

func mustContain(t *testing.T, text string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(text, w) {
			t.Errorf("output does not contain %q:\n%s", w, text)
		}
	}
}

// TestStoreRecoverAfterQuorumLoss loses two of three durable nodes, recovers the store of the third node, and checks
// that the group accepts commands again.
func TestStoreRecoverAfterQuorumLoss(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		net := vtime.Net(t, 0)
		key := groups.RandomKey()
		longTimeout := groups.WithConsensus(groups.Consensus{Patience: time.Minute}) // tolerates a loaded host
		join := func(n *mosaik.Network, opts ...groups.Option) *groups.Group[int64, struct{}, int64] {
			g, err := groups.Join(n, key, func() *counter { return new(counter) }, append(opts, longTimeout)...)
			if err != nil {
				t.Fatal(err)
			}
			return g
		}
		var dirs []string
		var gs []*groups.Group[int64, struct{}, int64]
		var stores []interface{ Close() error }
		for range 3 {
			dir := t.TempDir()
			s, err := pebble.Open(dir)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { s.Close() })
			dirs, stores = append(dirs, dir), append(stores, s)
			net.Add(mosaik.WithStorage(s))
		}
		t.Cleanup(func() {
			for _, i := range net.Up() {
				net.Close(i)
			}
		})
		net.DiscoverAll(ctx)
		for i := range 3 {
			gs = append(gs, join(net.Node(i)))
		}
		net.WaitFor("three voters", func() bool { return gs[2].Status().Voters == 3 && gs[2].Status().Online })
		for range 5 {
			if _, err := gs[2].Execute(ctx, 2); err != nil {
				t.Fatal(err)
			}
		}
		before := gs[2].Status()
		if _, err := run(t, "store", "list", dirs[2]); err == nil || !strings.Contains(err.Error(), "in use by a running node") {
			t.Errorf("listing a store that is in use: got %v", err)
		}
		for i := range 3 {
			net.Kill(i)
		}
		if err := stores[2].Close(); err != nil {
			t.Fatal(err)
		}

		if _, err := run(t, "store", "list", t.TempDir()); err == nil {
			t.Error("an empty directory was accepted as a store")
		}
		list := func() string {
			t.Helper()
			text, err := run(t, "store", "list", dirs[2])
			if err != nil {
				t.Fatal(err)
			}
			return text
		}
		first := list()
		mustContain(t, first, before.Group.String(), "history    "+before.History, "5 commands", "commands   postcard/1 i64", "recovery   possible: recovery of history", net.Node(0).ID().String()+" (voter, durable)")
		if _, err := run(t, "store", "recover", dirs[2], "nothing"); err == nil {
			t.Error("recovering an unknown group succeeded")
		}
		text, err := run(t, "store", "recover", dirs[2])
		if err != nil {
			t.Fatal(err)
		}
		mustContain(t, text, " continues alone", "are lost", net.Node(1).ID().Short()+" is missing", "--yes does it")
		if again := list(); again != first {
			t.Errorf("a dry run changed the store from\n%s\nto\n%s", first, again)
		}
		text, err = run(t, "store", "recover", dirs[2], before.Group.String()[:12], "--yes")
		if err != nil {
			t.Fatal(err)
		}
		mustContain(t, text, "recovered")
		mustContain(t, list(), "from "+before.History, "by order", "quorum by itself")
		if text, err = run(t, "store", "recover", dirs[2], "--yes"); err != nil || !strings.Contains(text, "nothing to recover") {
			t.Errorf("second recovery: got %s, %v", text, err)
		}

		s, err := pebble.Open(dirs[2])
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		net.Restart(2)
		defer net.Close(2)
		g := join(net.Node(2), groups.WithStorage(s))
		if res, err := g.Execute(ctx, 1); err != nil || res.Value != 11 {
			t.Fatalf("%+v, %v\n%s", res, err, g.Status())
		}
	})
}

// blobs is a state machine that accepts large commands.
type blobs struct{}

func (blobs) Signature() id.ID                      { return id.Of("blobs v1") }
func (blobs) Apply(groups.ApplyContext, []byte) int { return 0 }
func (blobs) Query(struct{}) int                    { return 0 }

// A group with a damaged entry file makes "store list" fail, and "store delete" removes it.
func TestStoreWithDamagedEntryFile(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		store, err := pebble.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		net := vtime.Net(t, 0)
		g, err := groups.Join(net.Add(mosaik.WithStorage(store)), groups.RandomKey(), func() *blobs { return new(blobs) },
			groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond, Patience: time.Minute}))
		if err != nil {
			t.Fatal(err)
		}
		_, err = g.Execute(t.Context(), make([]byte, 200<<10))
		net.Close(0)
		if err := errors.Join(err, store.Close(), os.Truncate(filepath.Join(dir, "entries", "1"), 10)); err != nil {
			t.Fatal(err)
		}
		text, err := run(t, "store", "list", dir)
		if err == nil || !strings.Contains(err.Error(), "1 group cannot be read") {
			t.Errorf("listing the damaged group: got %v", err)
		}
		mustContain(t, text, g.ID().String(), "entries/1 is damaged")
		if _, err := run(t, "store", "delete", dir, g.ID().String(), "--yes"); err != nil {
			t.Fatal(err)
		}
		if text, err := run(t, "store", "list", dir); err != nil || !strings.Contains(text, "holds no groups") {
			t.Errorf("after the deletion: %q, %v", text, err)
		}
	})
}
