package collections_test

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// A writer removes the expired entries of the history that it has merged into, although its reads show its former, longer
// history while it catches up.
func TestEntriesExpireAfterMerge(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		net.Partition([]int{0})
		surface := collections.WithGroup(groups.MergeSurface())
		compact := collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 1, MaxEntries: 2}))
		winner := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(0), "m", surface, compact))
		loser := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(1), "m", surface))
		for i := range 10 {
			mustWrite[int](t)(winner.Put(t.Context(), i, i, collections.TTL(time.Minute)))
		}
		for i := range 30 {
			mustWrite[int](t)(loser.Put(t.Context(), 100+i, i))
		}
		net.WaitFor("a compacted log", func() bool { return winner.Status().Group.LogCut })
		net.Heal()
		// A read of the loser would start its maintainer.
		net.WaitFor("the merge", func() bool { return winner.Status().Group.Voters == 2 })
		before := winner.Version()
		if err := winner.Close(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		if loser.Version() == before {
			t.Error("no command has removed the expired entries")
		}
	})
}
