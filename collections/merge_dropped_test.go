package collections_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// A merge reports the writes that have succeeded in the losing history and have no effect in the winning history.
func TestMergeReportsDroppedWrites(t *testing.T) {
	t.Parallel()
	type use func(t *testing.T, n *mosaik.Network, side int, opts ...collections.Option)
	puts := func(t *testing.T, n *mosaik.Network, side int, opts ...collections.Option) {
		m := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](n, "c", opts...))
		for i := range 10 {
			mustWrite[int](t)(m.Put(t.Context(), i, side))
		}
	}
	// Of five successful writes, two conflict with the other side. Three further writes fail on their own side.
	conditionalPuts := func(t *testing.T, n *mosaik.Network, side int, opts ...collections.Option) {
		m := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](n, "c", opts...))
		for _, key := range []int{1, 2, 10 + side, 20 + side} {
			mustWrite[int](t)(m.PutIfAbsent(t.Context(), key, 7))
		}
		mustWrite[int](t)(m.Put(t.Context(), 3, side))
		for i := range 3 {
			mustWrite[int](t)(m.CompareAndSwap(t.Context(), 3, 100+i, 0))
		}
	}
	transactions := func(t *testing.T, n *mosaik.Network, side int, opts ...collections.Option) {
		v := mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](n, "c", opts...))
		mustWrite[int](t)(v.PushBack(t.Context(), side))
		for range 4 {
			_, err := v.Tx(t.Context(), func(ctx context.Context, tx *collections.Vec[int]) error {
				_, err := tx.PushBack(ctx, tx.Len())
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	jobs := func(t *testing.T, n *mosaik.Network, side int, opts ...collections.Option) {
		q := mustOpen[*collections.PriorityQueue[int, string, int]](t)(collections.NewPriorityQueue[int, string, int](n, "c", opts...))
		for i := range 3 {
			mustWrite[int](t)(q.Push(t.Context(), 0, string(rune('a'+3*side+i)), i))
			job, err := q.Take(t.Context(), 3*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second) // the lease is renewed
			if err := job.Done(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	lock := func(t *testing.T, n *mosaik.Network, _ int, opts ...collections.Option) {
		l := mustOpen[*collections.Lock](t)(collections.NewLock(n, "c", opts...))
		if _, err := l.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second) // the lease is renewed
	}
	none := collections.WithGroup()
	repropose := collections.WithGroup(groups.MergeRepropose())
	surface := collections.WithGroup(groups.MergeSurface())
	compact := collections.WithGroup(groups.MergeRepropose(), groups.WithRetention(groups.Retention{Keep: 1, MaxEntries: 2}))
	for name, tc := range map[string]struct {
		use  use
		opts [2]collections.Option
		want string
	}{
		"puts":                           {puts, [2]collections.Option{repropose, repropose}, ""},
		"puts behind a snapshot":         {puts, [2]collections.Option{compact, repropose}, ""},
		"conditions":                     {conditionalPuts, [2]collections.Option{repropose, repropose}, "2 acknowledged writes"},
		"conditions behind a snapshot":   {conditionalPuts, [2]collections.Option{compact, repropose}, "2 acknowledged writes"},
		"conditions with compacted logs": {conditionalPuts, [2]collections.Option{compact, compact}, "5 acknowledged writes"},
		"transactions":                   {transactions, [2]collections.Option{repropose, repropose}, "4 acknowledged writes"},
		"jobs":                           {jobs, [2]collections.Option{repropose, repropose}, "3 acknowledged writes"},
		"jobs with MergeSurface":         {jobs, [2]collections.Option{surface, surface}, "6 acknowledged writes"},
		"lock":                           {lock, [2]collections.Option{none, none}, "1 acknowledged write"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
				net.Partition([]int{0})
				for side, n := range net.Nodes() {
					tc.use(t, n, side, tc.opts[side])
				}
				time.Sleep(time.Second)
				net.Heal()
				net.WaitFor("the merge", func() bool {
					a, b := net.Node(0).Status().Groups[0], net.Node(1).Status().Groups[0]
					return a.Online && b.Online && a.History == b.History
				})
				time.Sleep(time.Second)
				got := ""
				for _, n := range net.Nodes() {
					g := n.Status().Groups[0]
					if i := slices.Index(g.NoteCodes, status.CodeWritesDropped); i >= 0 {
						count, _, _ := strings.Cut(strings.TrimPrefix(g.Notes[i], "a merge has dropped "), " of history")
						got += count
					}
				}
				if got != tc.want {
					t.Errorf("the merge reports %q, want %q", got, tc.want)
				}
			})
		})
	}
}

// A change by position is applied again only if it finds the same element.
func TestMergeKeepsSetBesideUnchangedList(t *testing.T) {
	t.Parallel()
	for pushes, want := range []string{"2", "0"} {
		withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
			ctx := t.Context()
			var lists []*collections.Vec[int]
			for _, n := range net.Nodes() {
				lists = append(lists, mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](n, "c")))
			}
			survivor, old := lists[0], lists[1]
			net.WaitFor("three voters", func() bool { return survivor.Status().Group.Voters == 3 })
			must(survivor.PushBack(ctx, 1))
			time.Sleep(time.Second)
			net.Partition([]int{0})
			time.Sleep(5 * time.Second)
			must(old.Set(ctx, 0, 2))
			net.Partition([]int{0}, []int{1}, []int{2})
			time.Sleep(30 * time.Second)
			checkNoError(t, survivor.Recover(ctx, must(survivor.RecoveryPlan(ctx))))
			for range pushes {
				must(survivor.PushFront(ctx, 0))
			}
			net.Heal()
			net.WaitFor("the merge", func() bool {
				return old.Status().Online && old.Status().Group.History == survivor.Status().Group.History
			})
			expect(t, want+" true")(survivor.Get(0))
		})
	}
}
