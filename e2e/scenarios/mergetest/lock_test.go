package mergetest

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/testnet"
)

// Both sides of a conflict would keep granting a lock, and a copy of its state would help no operator.
func TestCompactedLocksMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net, dir := testnet.Simulated(t, 0), t.TempDir()
		var locks []*collections.Lock
		for _, name := range []string{"a", "b"} {
			store := must(pebble.Open(filepath.Join(dir, name)))
			defer store.Close()
			node := net.Add(mosaik.WithStorage(store))
			defer node.Close()
			lock := must(collections.NewLock(node, "lock", collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 1, MaxEntries: 2}))))
			must(lock.Acquire(t.Context()))
			time.Sleep(time.Minute) // the renewals fill the log
			if !lock.Status().Group.LogCut {
				t.Fatal("the log is not compacted")
			}
			locks = append(locks, lock)
		}
		net.DiscoverAll(t.Context())
		net.WaitFor("the merge", func() bool {
			a, b := locks[0].Status().Group, locks[1].Status().Group
			return a.Online && b.Online && a.History == b.History
		})
		if copies := must(filepath.Glob(filepath.Join(dir, "*", "dropped"))); len(copies) > 0 {
			t.Errorf("the stores have copies in %q", copies)
		}
	})
}
