package groups_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// makeBackup returns a backup of a snapCounter after the given number of commands, and their sum.
func makeBackup(t testing.TB, commands int64) ([]byte, int64) {
	t.Helper()
	net := testnet.Simulated(t, 1)
	g := joinSnapCounter(t, net.Node(0), groups.RandomKey(), new(snapFaults))
	within(t, bootstrapTimeout(), "online", g.When().Online)
	sum := int64(0)
	for i := range commands {
		sum = execute(t, g, i+1).Value
	}
	var out bytes.Buffer
	if index, err := g.Backup(t.Context(), &out); err != nil || index != groups.Index(commands) {
		t.Fatalf("backup of %d commands: %v", index, err)
	}
	return out.Bytes(), sum
}

// startFromBytes returns a StartFrom option for backup b, and counts in opened how often the backup is opened.
func startFromBytes(b []byte, opened *atomic.Int32) groups.Option {
	return groups.StartFrom(groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
		opened.Add(1)
		return io.NopCloser(bytes.NewReader(b)), nil
	}))
}

// Members that all have a backup bootstrap one group from it, with or without ExpectMembers. Later members join without
// reading the backup.
func TestStartFrom(t *testing.T) {
	t.Parallel()
	for _, expect := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			data, sum := makeBackup(t, 50)
			net := testnet.Simulated(t, 3)
			net.DiscoverAll(t.Context())
			key := groups.RandomKey()
			var opened atomic.Int32
			var gs []*counterGroup
			for i := range 3 {
				gs = append(gs, joinSnapCounter(t, net.Node(i), key, new(snapFaults), startFromBytes(data, &opened), groups.ExpectMembers(expect)))
			}
			for _, g := range gs {
				within(t, 2*bootstrapTimeout(), "online", g.When().Online)
				equal(t, "state", query(t, g, groups.Strong), groups.Result[int64]{Value: sum, Index: 50})
			}
			equal(t, "command", execute(t, gs[1], 5), groups.Result[int64]{Value: sum + 5, Index: 51})
			waitForMembership(t, gs)
			if l := gs[2].Status().Lineage; len(l) != 1 || l[0].How != groups.BegunFrom || l[0].Commands != 50 || l[0].Lossy {
				t.Errorf("lineage %v", l)
			}
			before := opened.Load()
			net.Add()
			net.DiscoverAll(t.Context())
			late := joinSnapCounter(t, net.Node(3), key, new(snapFaults), startFromBytes(data, &opened), groups.ExpectMembers(expect))
			within(t, 2*bootstrapTimeout(), "online", late.When().Online)
			equal(t, "state of a late member", query(t, late, groups.Strong), groups.Result[int64]{Value: sum + 5, Index: 51})
			if opened.Load() != before || before == 0 {
				t.Errorf("the backup was opened %d times, then %d", before, opened.Load())
			}
		})
	}
}

// A group starts from a backup file that only one member has. While no member has the file, the status names it.
func TestBackupOnOneMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, sum := makeBackup(t, 5)
		net := testnet.Simulated(t, 2)
		net.DiscoverAll(t.Context())
		key, dir := groups.RandomKey(), t.TempDir()
		var gs []*counterGroup
		for i, name := range []string{"late.backup", "missing.backup"} {
			source := groups.BackupIn(filepath.Join(dir, name), "")
			gs = append(gs, joinSnapCounter(t, net.Node(i), key, new(snapFaults), groups.ExpectMembers(2), groups.StartFrom(source)))
		}
		net.WaitFor("the status names the file", func() bool { return strings.Contains(gs[0].Status().Reason, "late.backup") })
		if err := os.WriteFile(filepath.Join(dir, "late.backup"), data, 0o600); err != nil {
			t.Fatal(err)
		}
		for _, g := range gs {
			within(t, time.Minute, "online", g.When().Online)
			equal(t, "state", query(t, g, groups.Strong), groups.Result[int64]{Value: sum, Index: 5})
		}
	})
}

// BackupIn also reads a file that Group.Backup has written.
func TestBackupInFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, sum := makeBackup(t, 5)
		path := filepath.Join(t.TempDir(), "counter.backup")
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		source := groups.BackupIn(path, "snapCounter").WithoutTime()
		g := joinSnapCounter(t, testnet.Simulated(t, 1).Node(0), groups.RandomKey(), new(snapFaults), groups.StartFrom(source))
		within(t, time.Minute, "online", g.When().Online)
		equal(t, "state", query(t, g, groups.Strong), groups.Result[int64]{Value: sum, Index: 5})
	})
}

// A member with a truncated, corrupt or empty backup does not bootstrap, and reports the reason. It bootstraps as soon
// as the backup is readable.
func TestStartFromBadBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, sum := makeBackup(t, 50)
		for name, b := range map[string][]byte{
			"truncated": data[:len(data)-1],
			"damaged":   bytes.Replace(data, []byte{100}, []byte{101}, 1),
			"empty":     nil,
		} {
			net := testnet.Simulated(t, 1)
			var repaired atomic.Bool
			g := joinSnapCounter(t, net.Node(0), groups.RandomKey(), new(snapFaults), groups.StartFrom(groups.BackupFrom(
				func(context.Context) (io.ReadCloser, error) {
					if repaired.Load() {
						return io.NopCloser(bytes.NewReader(data)), nil
					}
					return io.NopCloser(bytes.NewReader(b)), nil
				})))
			time.Sleep(30 * time.Second)
			if s := g.Status(); s.Online || !strings.Contains(s.Reason, "cannot read the initial state of the group: the backup cannot be used") {
				t.Errorf("%s: %s", name, s)
			}
			repaired.Store(true)
			within(t, time.Minute, "online", g.When().Online)
			equal(t, "state", query(t, g, groups.Strong), groups.Result[int64]{Value: sum, Index: 50})
			net.Close(0)
		}
	})
}

// If a quorum of the expected members has a backup, a member without it cannot bootstrap an empty group.
func TestStartFromPreventsEmptyBootstrap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, sum := makeBackup(t, 50)
		for without := range 3 { // cover the member with the lowest rank
			net := testnet.Simulated(t, 3)
			net.DiscoverAll(t.Context())
			key := groups.RandomKey()
			var opened atomic.Int32
			var gs []*counterGroup
			for i := range 3 {
				opts := []groups.Option{groups.ExpectMembers(3)}
				if i != without {
					opts = append(opts, startFromBytes(data, &opened))
				}
				gs = append(gs, joinSnapCounter(t, net.Node(i), key, new(snapFaults), opts...))
			}
			for _, g := range gs {
				within(t, time.Minute, "online", g.When().Online)
				equal(t, "state", query(t, g, groups.Strong), groups.Result[int64]{Value: sum, Index: 50})
			}
			for i := range 3 {
				net.Close(i)
			}
		}
	})
}

// successor is the next version of snapCounter. It restores a snapCounter snapshot and then counts each amount twice.
type successor struct{ snapCounter }

func (*successor) Signature() id.ID { return id.Of("groups test successor v2") }

func (s *successor) Apply(ctx groups.ApplyContext, amount int64) int64 {
	return s.snapCounter.Apply(ctx, 2*amount)
}

// A state machine with a different signature can restore the snapshot in a backup, but must not replay its commands.
func TestStartFromAnotherSignature(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, sum := makeBackup(t, 50)
		started := func(b []byte) (*testnet.Sim, *counterGroup) {
			net := testnet.Simulated(t, 1)
			g, err := groups.Join(net.Node(0), groups.RandomKey(), func() *successor { return &successor{*newSnapCounter()} }, startFromBytes(b, new(atomic.Int32)))
			if err != nil {
				t.Fatal(err)
			}
			return net, g
		}
		_, g := started(data)
		within(t, bootstrapTimeout(), "online", g.When().Online)
		equal(t, "a command", execute(t, g, 5), groups.Result[int64]{Value: sum + 10, Index: 51})

		_, g = started(withCall(t, data))
		time.Sleep(10 * time.Second)
		if s := g.Status(); s.Online || !strings.Contains(s.Reason, "only the original state machine can apply") {
			t.Errorf("commands of another state machine: %s", s)
		}
		if _, err := groups.Join(testnet.Simulated(t, 1).Node(0), groups.RandomKey(), newCounter, startFromBytes(data, new(atomic.Int32))); !errors.Is(err, groups.ErrNotSnapshotter) {
			t.Errorf("a state machine that is not a Snapshotter: %v", err)
		}
	})
}

// A group that starts from a saved state is not empty, so it starts beside its namesake with another signature.
func TestStartFromBesideNamesake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, sum := makeBackup(t, 5)
		net, key, name := testnet.Simulated(t, 2), groups.RandomKey(), groups.WithName("stock")
		old, err := groups.Join(net.Node(0), key, newSnapCounter, name)
		if err != nil {
			t.Fatal(err)
		}
		within(t, bootstrapTimeout(), "the old group", old.When().Online)
		execute(t, old, 1)
		net.DiscoverAll(t.Context())
		g, err := groups.Join(net.Node(1), key, func() *successor { return &successor{*newSnapCounter()} }, name, startFromBytes(data, new(atomic.Int32)))
		if err != nil {
			t.Fatal(err)
		}
		within(t, bootstrapTimeout(), "the new group", g.When().Online)
		equal(t, "the sum", execute(t, g, 0).Value, sum)
	})
}

// withCall adds a command to a backup.
func withCall(t testing.TB, b []byte) []byte {
	t.Helper()
	r, err := backup.NewReader(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	w, err := backup.NewWriter(&out, &r.Header)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(w, r); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.WriteCall(backup.Call{First: r.Header.Index + 1, Term: 1, Count: 1, Payload: []byte{14}}), w.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}
