package pebble_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// countersBackup returns a backup of a counters group after the given number of commands.
func countersBackup(t testing.TB, net *testnet.Net, commands int) []byte {
	t.Helper()
	g, err := groups.Join(net.Node(0), groups.RandomKey(), newCounters, fastBootstrap, groups.WithStorage(logstore.Memory()))
	if err != nil {
		t.Fatal(err)
	}
	for i := range commands {
		if _, err := g.Execute(t.Context(), fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	var out bytes.Buffer
	if _, err := g.Backup(t.Context(), &out); err != nil {
		t.Fatal(err)
	}
	if err := g.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// A node loses power at each step of bootstrapping a group from a backup. It restarts either without the group, which
// it then bootstraps again, or with the complete state. It never has an empty group.
func TestCrashDuringBootstrapFromBackup(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		const commands = 20
		net := vtime.Net(t, 1)
		data := countersBackup(t, net, commands)
		from := groups.StartFrom(groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(data)), nil
		}))
		mem := vfs.NewCrashableMem()
		var mu sync.Mutex // guards crashed
		var crashed []*vfs.MemFS
		fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
				mu.Lock()
				defer mu.Unlock()
				crashed = append(crashed, mem.CrashClone(vfs.CrashCloneCfg{}))
			}
			return nil
		}))
		s := open(t, "store", pebble.WithFS(fs))
		mu.Lock()
		crashed = nil // Ignore the writes of Open.
		mu.Unlock()
		key := groups.RandomKey()
		bootstrap := func(s logstore.Store) *countersGroup {
			t.Helper()
			g, err := groups.Join(net.Node(0), key, newCounters, fastBootstrap, groups.WithStorage(s), from)
			if err != nil {
				t.Fatal(err)
			}
			res, err := g.Execute(t.Context(), "one more")
			if err != nil || res.Index != commands+1 {
				t.Fatalf("%+v, %v", res, err)
			}
			return g
		}
		bootstrap(s)
		net.Kill(0)
		mu.Lock()
		all := crashed
		mu.Unlock()
		closeAll(t, s)

		lastWithoutGroup, firstWithGroup := -1, -1 // the last crash without the group, and the first crash with it
		for i, left := range all {
			s := open(t, "store", pebble.WithFS(left.CrashClone(vfs.CrashCloneCfg{})))
			stored, err := groups.InspectStore(t.Context(), s)
			if err != nil {
				t.Fatal(err)
			}
			closeAll(t, s)
			switch {
			case len(stored) == 0 || stored[0].Err == nil && stored[0].History == "":
				lastWithoutGroup = i
			case stored[0].Err != nil || stored[0].Committed < commands:
				t.Fatalf("after a crash at step %d of %d: %+v", i, len(all), stored[0])
			case firstWithGroup < 0:
				firstWithGroup = i
			}
		}
		if lastWithoutGroup < 0 || firstWithGroup < 0 {
			t.Fatalf("of %d steps the last without the group is %d, the first with it %d", len(all), lastWithoutGroup, firstWithGroup)
		}
		for _, i := range []int{lastWithoutGroup, firstWithGroup} {
			net.Restart(0)
			s := open(t, "store", pebble.WithFS(all[i]))
			g := bootstrap(s)
			total, err := g.Query(t.Context(), "", groups.Strong)
			if err != nil || total.Index != commands+1 {
				t.Errorf("after a crash at step %d: %+v, %v", i, total, err)
			}
			net.Kill(0)
			closeAll(t, s)
		}
	})
}
