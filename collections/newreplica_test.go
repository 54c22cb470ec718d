package collections_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func openReplica(t *testing.T, net *testnet.Sim, node int, opts ...collections.Option) *textMap {
	t.Helper()
	return mustOpen[*textMap](t)(collections.NewMap[string, string](net.Node(node), "m", opts...))
}

// openVoters opens a map on n consecutive nodes, and waits until all of them vote.
func openVoters(t *testing.T, net *testnet.Sim, first, n int, opts ...collections.Option) (all []*textMap) {
	t.Helper()
	for i := range n {
		all = append(all, openReplica(t, net, first+i, opts...))
	}
	net.WaitFor("the voters", func() bool { return all[0].Status().Group.Voters == n })
	return all
}

// putLarge writes n values of 100 kB, to the given number of keys in turn.
func putLarge(t *testing.T, m *textMap, prefix string, n, keys int) {
	t.Helper()
	for i := range n {
		must(m.Put(t.Context(), prefix+strings.Repeat("k", i%keys), strings.Repeat("v", 100_000+i)))
	}
}

func TestNewReplicaSkipsLargeLog(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	retain := collections.WithGroup(groups.WithRetention(groups.Retention{MaxEntries: 500_000}))
	observer := []collections.Option{collections.Observer()}
	for name, c := range map[string]struct {
		voters, writes, keys int
		opts                 []collections.Option
		skips                bool
	}{
		"large log":        {3, 45, 1, observer, true},
		"one voter":        {1, 45, 1, observer, true},
		"small log":        {3, 35, 1, observer, false},
		"large state":      {3, 45, 15, observer, false},
		"raised retention": {3, 45, 1, append(observer, retain), false},
		"spare":            {3, 45, 1, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
				voters := openVoters(t, net, 0, c.voters, c.opts[min(len(c.opts), 1):]...) // without Observer
				putLarge(t, voters[0], "", c.writes, c.keys)
				for i := range 3 {
					net.SetLink(i, 3, testnet.Link{Delay: 20 * time.Millisecond, Bandwidth: 500_000})
				}
				start := time.Now()
				late := openReplica(t, net, 3, c.opts...)
				waitVersion(t, voters[0].Version(), late)
				took := time.Since(start) // the log takes at least 7 s
				if skipped := late.Status().Group.LogCut; skipped != c.skips || c.skips != (took < 3*time.Second) || late.Len() != c.keys {
					t.Errorf("after %v: %d entries, skipped the log: %v", took, late.Len(), skipped)
				}
				time.Sleep(time.Minute)
				for i, m := range voters {
					if m.Status().Group.LogCut {
						t.Errorf("node %d has compacted its log", i)
					}
				}
			})
		})
	}
}

// A reader votes once its node opens a writer, so it needs the log.
func TestNewReaderReceivesLargeLog(t *testing.T) {
	t.Parallel()
	withSim(t, 5, func(t *testing.T, net *testnet.Sim) {
		putLarge(t, openVoters(t, net, 0, 3)[0], "", 45, 1)
		for i, options := range [][]collections.Option{nil, {collections.Observer()}} {
			reader := must(collections.NewMapReader[string, string](net.Node(3+i), "m", options...))
			defer reader.Close()
			net.WaitFor("the entry", func() bool { return reader.Len() == 1 })
			if reader.Status().Group.LogCut {
				t.Errorf("reader %d has skipped the log", i)
			}
		}
	})
}

// A snapshot would reset the loop, although only other keys have changed.
func TestLaggingReplicaReceivesLargeLog(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
		writer := openVoters(t, net, 0, 3)[0]
		lagging := openReplica(t, net, 3, collections.Observer())
		waitVersion(t, must(writer.Put(t.Context(), "watched", "old")).Version, lagging)
		next := make(chan collections.ChangeKind, 1)
		go func() {
			for c := range lagging.WatchKey(t.Context(), "watched", lagging.Resume()) {
				next <- c.Kind
				return
			}
		}()
		synctest.Wait()
		net.Isolate(3)
		putLarge(t, writer, "", 45, 1)
		net.Reset(net.IndexOf(writer.Status().Group.Leader), 3)
		must(writer.Put(t.Context(), "watched", "new"))
		net.Heal()
		if kind := <-next; kind != collections.Put || lagging.Status().Group.LogCut {
			t.Errorf("the loop received %v", kind)
		}
	})
}

// The voters of both histories keep their logs through a rolling restart, so a merge loses no write.
func TestMergeAfterRollingRestarts(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	withSim(t, 10, func(t *testing.T, net *testnet.Sim) {
		net.Partition([]int{0, 1, 2, 3, 4})
		merge := collections.WithGroup(groups.MergeRepropose())
		var all []*textMap
		for prefix, first := range map[string]int{"a": 0, "b": 5} {
			voters := openVoters(t, net, first, 5, merge)
			putLarge(t, voters[0], prefix, 45, 1)
			for i, old := range voters {
				checkNoError(t, old.Close())
				m := openReplica(t, net, first+i, merge)
				net.WaitFor("the restart", func() bool { return m.Len() == 1 && m.Status().Group.Voters == 5 })
				all = append(all, m)
			}
		}
		net.Heal()
		for _, m := range all {
			net.WaitFor("the entries of both histories", func() bool { return m.Len() == 2 })
		}
	})
}

// With one request at a time, a source would deliver one chunk per round trip.
func TestSnapshotFillsLongLink(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		small := collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 1, MaxEntries: 2, Chunk: 16 << 10}))
		source := openVoters(t, net, 0, 1, small)[0]
		putLarge(t, source, "", 40, 40)
		net.WaitFor("a compacted log", func() bool { return source.Status().Group.LogCut })
		net.SetLink(0, 1, testnet.Link{Delay: 125 * time.Millisecond, Bandwidth: 400_000})
		time.Sleep(15 * time.Second) // the nodes measure the round trip
		late := must(collections.NewMap[string, string](net.Node(1), "m", small))
		defer late.Close()
		net.WaitFor("the start of the fetch", func() bool { return late.Status().Group.Fetched > 0 })
		start := time.Now()
		net.WaitFor("the snapshot", func() bool { return late.Len() > 0 })
		if took := time.Since(start); took > 12*time.Second { // the data takes 10 s
			t.Errorf("the fetch took %v", took)
		}
	})
}

// One source needs longer for the snapshot than the leader waits for one to be ready, and the log would take 80 s.
func TestObserverSkipsLogOnSlowestLink(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
		voters := openVoters(t, net, 0, 3)
		putLarge(t, voters[0], "", 100, 15)
		for i := range 3 {
			net.SetLink(i, 3, testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 125e3})
		}
		time.Sleep(15 * time.Second) // the nodes measure the round trip
		start, late := time.Now(), must(collections.NewMap[string, string](net.Node(3), "m", collections.Observer()))
		defer late.Close()
		net.WaitFor("the entries", func() bool { return late.Version() == voters[0].Version() })
		if took := time.Since(start); !late.Status().Group.LogCut || took > 30*time.Second {
			t.Errorf("after %v, skipped the log: %v", took, late.Status().Group.LogCut)
		}
	})
}
