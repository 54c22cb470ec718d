package collections_test

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// mirror maintains a copy of a map through Watch. It keeps its resume position between loops.
type mirror struct {
	entries map[int]int
	resume  collections.Version
	resets  int
}

// catchUp watches r until the mirror equals it.
func (m *mirror) catchUp(t *testing.T, r *collections.MapReader[int, int]) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	want := maps.Collect(r.All())
	if m.entries == nil {
		m.entries = make(map[int]int)
	}
	for c := range r.Watch(ctx, m.resume) {
		switch m.resume = c.Resume; c.Kind {
		case collections.Reset:
			clear(m.entries)
			m.resets++
		case collections.Put:
			m.entries[c.Key] = c.New
		case collections.Deleted:
			delete(m.entries, c.Key)
		}
		if maps.Equal(m.entries, want) {
			return
		}
	}
	if !maps.Equal(m.entries, want) {
		t.Errorf("the mirror has %v, want %v", m.entries, want)
	}
}

// putEach sets each key to value with a separate write.
func putEach(t *testing.T, m *collections.Map[int, int], value int, keys ...int) {
	t.Helper()
	for _, k := range keys {
		mustWrite[int](t)(m.Put(t.Context(), k, value))
	}
}

// openOnThreeNodes opens a collection on three nodes, and reopens it on each node that restarts.
func openOnThreeNodes[H handle](t *testing.T, net *testnet.Sim, open func(*mosaik.Network, string, ...collections.Option) (H, error), opts ...collections.Option) []H {
	hs := make([]H, 3)
	join := func(i int, node *mosaik.Network) {
		var err error
		if hs[i], err = open(node, "c", append(opts, collections.ExpectMembers(3))...); err != nil {
			t.Error(err)
		}
	}
	net.OnRestart(join)
	for i, node := range net.Nodes() {
		join(i, node)
	}
	for _, h := range hs {
		waitOnline(t, h)
	}
	return hs
}

// Two of three members crash, and the third continues without the writes that only they had. A watcher that has seen
// those writes gets a Reset, on whichever node it resumes.
func TestWatchResetsAfterLostWrites(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		ms := openOnThreeNodes(t, net, collections.NewMap[int, int])
		net.WaitFor("three voters", func() bool { return ms[0].Status().Group.Voters == 3 })
		lost, last := []int{0, 1}, 2
		if ms[2].Status().Group.Role == groups.Leader {
			lost, last = []int{0, 2}, 1
		}
		putEach(t, ms[0], 1, 1, 2)
		waitVersion(t, ms[0].Version(), ms[last])
		var f mirror
		net.Isolate(last)
		putEach(t, ms[0], 2, 3, 4, 5)
		f.catchUp(t, &ms[0].MapReader)
		for _, i := range lost {
			net.Kill(i)
		}
		net.Heal()
		time.Sleep(time.Second)
		for _, i := range lost {
			net.Restart(i)
		}
		net.WaitFor("the survivor is online", func() bool {
			s := ms[last].Status()
			return s.Online && len(s.Group.Lineage) == 1 && s.Group.Lineage[0].Lossy
		})
		f.catchUp(t, &ms[last].MapReader)
		putEach(t, ms[last], 3, 6, 7, 8, 9)
		waitVersion(t, ms[last].Version(), ms[0])
		f.catchUp(t, &ms[0].MapReader)
		if f.resets == 0 {
			t.Error("the mirror got no Reset")
		}
	})
}

// A partitioned node forks the history. It commits a transaction on a list that depends on elements that the other
// nodes have removed. After the merge the transaction has no effect. The list has not changed since the version that
// the transaction read, but that version belongs to another history.
func TestTxFromForkIsDiscarded(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		vs := openOnThreeNodes(t, net, collections.NewVec[string], collections.WithGroup(groups.AvailabilityFirst(5*time.Second)))
		net.WaitFor("three voters", func() bool { return vs[0].Status().Group.Voters == 3 })
		waitVersion(t, mustWrite[int](t)(vs[0].Extend(ctx, "a", "b", "c")).Version, vs[2])
		history := vs[2].Status().Group.History
		net.Isolate(2)
		net.WaitFor("the third node forks", func() bool {
			s := vs[2].Status()
			return s.Online && s.Group.History != history
		})
		mustWrite[int](t)(vs[0].Truncate(ctx, 1))
		for range 5 { // these writes apply only in the fork
			mustWrite[string](t)(vs[2].Set(ctx, 2, "C"))
		}
		if _, err := vs[2].Tx(ctx, func(ctx context.Context, tx *collections.Vec[string]) error {
			last, _ := tx.Back()
			_, err := tx.PushBack(ctx, "after "+last)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		net.Heal()
		net.WaitFor("the histories merge", func() bool {
			for _, v := range vs {
				if s := v.Status(); !s.Online || s.Group.History != vs[0].Status().Group.History || s.Note != "" || len(s.Group.Members) != 3 {
					return false
				}
			}
			return true
		})
		for i, v := range vs {
			if err := v.Strong(ctx); err != nil {
				t.Fatal(err)
			}
			if last, _ := v.Back(); last != "a" || v.Len() != 1 {
				t.Errorf("node %d has %d elements, the last is %q", i, v.Len(), last)
			}
		}
	})
}

// Transactions on a list commit while a member does not support Command.History.
func TestTxWithOlderMember(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		joinAsV2(t, net.Node(1), "vec", replica.KindList, "v")
		v := mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](net.Node(0), "v", collections.WithGroup(groups.WaitForUpgrade())))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := v.Tx(ctx, func(ctx context.Context, tx *collections.Vec[int]) error {
			_, err := tx.PushBack(ctx, tx.Len())
			return err
		}); err != nil || v.Len() != 1 {
			t.Errorf("%d elements: %v", v.Len(), err)
		}
	})
}

// A full list evicts its first element, except while a version 2 member is present. A transaction must see the same
// behavior as the group.
func TestFullListWithOlderMember(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		joinAsV2(t, net.Node(1), "vec", replica.KindList, "v")
		v := mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](net.Node(0), "v", collections.Bounded(3)))
		waitOnline(t, v)
		for i := range 3 {
			mustWrite[int](t)(v.PushBack(t.Context(), i+1))
		}
		var observed []int
		_, err := v.Tx(t.Context(), func(ctx context.Context, tx *collections.Vec[int]) error {
			if _, err := tx.PushBack(ctx, 4); err != nil {
				return err
			}
			_, err := tx.Set(ctx, 0, 9)
			observed = vecElements(tx)
			return err
		})
		if got := vecElements(v); err != nil || !slices.Equal(got, observed) {
			t.Errorf("the transaction saw %v, but the list is %v: %v", observed, got, err)
		}
	})
}

func vecElements(v *collections.Vec[int]) (all []int) {
	for _, x := range v.All() {
		all = append(all, x)
	}
	return all
}
