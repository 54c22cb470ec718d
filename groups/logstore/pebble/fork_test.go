package pebble_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// forkBatch returns a batch that forks the history of a log. It changes three entries and appends one.
func forkBatch(t testing.TB, l logstore.Log) logstore.Batch {
	t.Helper()
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	old, err := l.Entries(first, last+1, math.MaxUint64)
	if err != nil {
		t.Fatal(err)
	}
	all := slices.Clone(old)
	for _, i := range []int{0, len(all) / 3, len(all) - 2} {
		all[i] = &raftpb.Entry{Index: all[i].Index, Term: all[i].Term, Type: raftpb.EntryConfChange.Enum(), Data: all[i].Data}
	}
	all = append(all, entries(last+1, last+1, 1, "of the fork")...)
	return logstore.Batch{Begin: position(first-1, 1), State: state(1, 0, last+1), Entries: all, Record: []byte("forked")}
}

// A fork writes only the entries that differ. The new log is readable immediately and survives a restart.
func TestForkWritesWhatDiffers(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	dir := t.TempDir()
	s := open(t, dir, pebble.WithTail(100_000), pebble.WithMetrics(reg))
	l, n := openLog(t, s, group)
	put(t, l, n, logstore.Batch{Begin: position(5, 1), State: state(1, 0, 5)})
	line := strings.Repeat("x", 1000)
	for at := uint64(6); at < 2000; at += 100 {
		put(t, l, n, logstore.Batch{Entries: entries(at, at+99, 1, line)})
	}
	before := metric(t, reg, "mosaik_logstore_written_bytes_total")
	b := forkBatch(t, l)
	want := make([]string, len(b.Entries))
	for i, e := range b.Entries {
		want[i] = fmt.Sprintf("%v %d %s", e.GetType(), e.GetTerm(), e.Data)
	}
	check := func(when string, l logstore.Log) {
		t.Helper()
		for _, size := range []uint64{math.MaxUint64, 10_000} {
			if v := dumpLog(t, l, size); v.first != 6 || v.record != "forked" || !slices.Equal(v.entries, want) {
				t.Fatalf("%s: %d to %d, record %q, %d entries, reading %d bytes at a time", when, v.first, v.last, v.record, len(v.entries), size)
			}
		}
	}
	seq, safe, err := l.Submit(b)
	if err != nil || safe {
		t.Fatal(safe, err)
	}
	check("before the sync", l)
	if err := n.wait(seq); err != nil {
		t.Fatal(err)
	}
	last, _ := l.LastIndex()
	if cost := metric(t, reg, "mosaik_logstore_written_bytes_total") - before; cost > 10_000 {
		t.Errorf("the fork of a log of %d MB wrote %.0f bytes", last/1000, cost)
	}
	put(t, l, n, logstore.Batch{State: state(2, 0, last)}) // This write trims the tail.
	check("after the sync", l)
	closeAll(t, l, s)
	s = open(t, dir)
	l, _ = openLog(t, s, group)
	check("after a restart", l)
	closeAll(t, l, s)
}

// TestForkIsAtomic simulates a power loss at every step of a fork. The log must be either the old or the new log.
func TestForkIsAtomic(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	mem := vfs.NewCrashableMem()
	var mu sync.Mutex // guards crashed and watch
	var crashed []*vfs.MemFS
	watch := false
	s := open(t, "store", pebble.WithTail(3000), pebble.WithFS(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if watch && op.Kind != errorfs.OpFileRead && op.Kind != errorfs.OpFileReadAt {
			for _, percent := range []int{0, 50, 100} {
				crashed = append(crashed, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng}))
			}
		}
		return nil
	}))))
	l, n := openLog(t, s, group)
	put(t, l, n, logstore.Batch{Begin: position(1, 1), State: state(1, 0, 1)})
	for at := uint64(2); at < 200; at += 20 {
		put(t, l, n, logstore.Batch{Entries: entries(at, at+19, 1, strings.Repeat("x", 100)), State: state(1, 0, at-1), Record: []byte("old")})
	}
	old := dumpLog(t, l, math.MaxUint64).String()
	b := forkBatch(t, l)
	mu.Lock()
	watch = true
	mu.Unlock()
	put(t, l, n, b)
	mu.Lock()
	watch = false
	mu.Unlock()
	forked := dumpLog(t, l, math.MaxUint64).String()
	crashed = append(crashed, mem.CrashClone(vfs.CrashCloneCfg{}))
	closeAll(t, l, s)
	before := 0
	for i, fs := range crashed {
		s := open(t, "store", pebble.WithFS(fs))
		l, n := openLog(t, s, group)
		switch v := dumpLog(t, l, math.MaxUint64); v.String() {
		case old:
			before++
			if i == len(crashed)-1 {
				t.Error("an acknowledged fork was lost")
			}
		case forked:
		default:
			t.Fatalf("crash %d of %d: %d to %d, record %q", i, len(crashed), v.first, v.last, v.record)
		}
		last, _ := l.LastIndex()
		put(t, l, n, logstore.Batch{Entries: entries(last+1, last+1, 2, "after")})
		closeAll(t, l, s)
	}
	t.Logf("%d crashes, %d of them before the fork", len(crashed), before)
	if before == 0 || before == len(crashed) {
		t.Error("all crashes had the same outcome")
	}
}

// metric returns the value of a counter.
func metric(t testing.TB, reg *prometheus.Registry, name string) float64 {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetCounter().GetValue() + f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}

// A state machine that is not a Snapshotter has a large log. Recovering its group does not rewrite that log.
func TestRecoveryDoesNotRewriteLog(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 2)
		cl.waitOnline(0, 1)
		cl.waitVoters(0, 2)
		var want []string
		for i := range tier.Pick(2, 12, 12) {
			want = append(want, fmt.Sprint(i)+strings.Repeat("x", 1<<20-100))
			cl.write(i%2, want[i])
		}
		cl.checkLines(want, 1)
		cl.net.Kill(0)
		cl.net.Close(1)
		if err := cl.stores[1].Close(); err != nil {
			t.Fatal(err)
		}
		reg := prometheus.NewRegistry()
		s := open(t, cl.dirs[1], pebble.WithMetrics(reg))
		if err := groups.RecoverStore(t.Context(), s, inspectOnlyGroup(t, s)); err != nil {
			t.Fatal(err)
		}
		if cost := metric(t, reg, "mosaik_logstore_written_bytes_total"); cost == 0 || cost > 100_000 {
			t.Errorf("the fork of a log of %d MiB wrote %.0f bytes", len(want), cost)
		}
		if after := inspectOnlyGroup(t, s); len(after.Lineage) != 1 || int(after.Commands) != len(want) || after.Last == 0 {
			t.Errorf("%+v", after)
		}
		cl.net.Restart(1)
		g, err := groups.Join(cl.net.Node(1), cl.key, newJournal, append(cl.opts, groups.WithStorage(s))...)
		if err != nil {
			t.Fatal(err)
		}
		cl.groups[1] = g
		cl.checkLines(want, 1)
		want = append(want, "after")
		cl.write(1, "after")
		cl.net.Close(1)
		closeAll(t, s)
		s = open(t, cl.dirs[1])
		t.Cleanup(func() { s.Close() })
		if after := inspectOnlyGroup(t, s); int(after.Commands) != len(want) {
			t.Errorf("%+v", after)
		}
	})
}
