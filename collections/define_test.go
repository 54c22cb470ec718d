package collections_test

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/testnet"
)

// These definitions correspond to the collection macros of the reference implementation.
var (
	defMap   = collections.DefineMap[int, int]("x")
	defVec   = collections.DefineVec[int]("x")
	defSet   = collections.DefineSet[int]("x")
	defCell  = collections.DefineCell[int]("x")
	defOnce  = collections.DefineOnce[int]("x")
	defQueue = collections.DefinePriorityQueue[int, string, int]("x", collections.Bounded(5))
)

// A definition opens both writers and readers. All definitions have the same name, because collections of different
// kinds are independent.
//
// spec: collections/map/construct_from_def, collections/map/construct_from_macro
// spec: collections/vec/construct_from_def, collections/vec/construct_from_macro
// spec: collections/set/construct_from_def, collections/set/construct_from_macro
// spec: collections/cell/construct_from_def, collections/cell/construct_from_macro
// spec: collections/once/construct_from_def, collections/once/construct_from_macro
// spec: collections/depq/construct_from_def, collections/depq/construct_from_macro
// spec: collections/depq/bounded_collection_macro
func TestDefinitions(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		ctx, w, r, late := t.Context(), net.Node(0), net.Node(1), net.Node(2)

		m := mustOpen[*collections.Map[int, int]](t)(defMap.Writer(w))
		mr := mustOpen[*collections.MapReader[int, int]](t)(defMap.Reader(r))
		waitVersion(t, mustWrite[int](t)(m.Put(ctx, 1, 10)).Version, mr)
		checkEntries(t, mr.All(), map[int]int{1: 10})

		v := mustOpen[*collections.Vec[int]](t)(defVec.Writer(w))
		vr := mustOpen[*collections.VecReader[int]](t)(defVec.Reader(r))
		waitVersion(t, mustWrite[int](t)(v.PushBack(ctx, 5)).Version, vr)
		checkEntries(t, vr.All(), map[int]int{0: 5})

		s := mustOpen[*collections.Set[int]](t)(defSet.Writer(w))
		sr := mustOpen[*collections.SetReader[int]](t)(defSet.Reader(r))
		waitVersion(t, mustWrite[int](t)(s.Add(ctx, 5)).Version, sr)
		if !sr.Has(5) || sr.Len() != 1 {
			t.Error("the set's reader does not have the element")
		}

		c := mustOpen[*collections.Cell[int]](t)(defCell.Writer(w))
		cr := mustOpen[*collections.CellReader[int]](t)(defCell.Reader(r))
		waitVersion(t, mustWrite[int](t)(c.Store(ctx, 7)).Version, cr)
		if x, ok := cr.Load(); !ok || x != 7 {
			t.Errorf("the cell's reader has %d", x)
		}

		o := mustOpen[*collections.Once[int]](t)(defOnce.Writer(w))
		or := mustOpen[*collections.OnceReader[int]](t)(defOnce.Reader(r))
		waitVersion(t, mustWrite[int](t)(o.Store(ctx, 42)).Version, or)
		for i, h := range []*collections.OnceReader[int]{or, mustOpen[*collections.OnceReader[int]](t)(defOnce.Reader(late))} {
			if x, ok := h.Load(); !ok || x != 42 {
				t.Errorf("reader %d has %d", i, x)
			}
		}

		q := mustOpen[*collections.PriorityQueue[int, string, int]](t)(defQueue.Writer(w))
		qr := mustOpen[*collections.PriorityQueueReader[int, string, int]](t)(defQueue.Reader(r))
		for i, k := range []string{"k0", "k1", "k2", "k3", "k4", "k5"} {
			waitVersion(t, mustWrite[int](t)(q.Push(ctx, i, k, i)).Version, qr)
		}
		if qr.Len() != 5 || qr.Has("k0") || qr.Status().Bound != 5 {
			t.Errorf("the queue has %d entries", qr.Len())
		}
	})
}

// checkExcluded checks that a handle is still offline and empty after 5 s.
func checkExcluded(t *testing.T, h handle, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if err := h.When().Online(ctx); err == nil || h.Len() != 0 {
		t.Errorf("an unauthorized node joined: Online returned %v, %d elements", err, h.Len())
	}
}

// spec: collections/auth/map_auth_tickets
// spec: collections/auth/vec_auth_tickets
// spec: collections/auth/set_auth_tickets
// spec: collections/auth/cell_auth_tickets
// spec: collections/auth/once_auth_tickets
// spec: collections/auth/priority_queue_auth_tickets
func TestTickets(t *testing.T) {
	t.Parallel()
	for _, k := range allKinds {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			withNet(t, 3, func(t *testing.T, net *testnet.Net) {
				i := tickettest.New("a")
				i.Give(t, time.Hour, net.Node(0), net.Node(1))
				w := mustOpen[driver](t)(k.open(net.Node(0), "x", false, collections.RequireTicket(i)))
				r := mustOpen[driver](t)(k.open(net.Node(1), "x", true, collections.RequireTicket(i)))
				_, v, err := w.exec(t.Context(), k.verb, k.args)
				if err != nil {
					t.Fatal(err)
				}
				waitVersion(t, v, r)
				if got, err := r.dump(); err != nil || got != k.shows {
					t.Errorf("the reader has %s, %v", got, err)
				}
				out, err := k.open(net.Node(2), "x", true, collections.RequireTicket(i))
				checkExcluded(t, out, err)
			})
		})
	}
}

// spec: collections/auth/different_auths_produce_different_group_ids
// spec: collections/auth/macros_different_validators_group_ids
func TestValidatorsChangeGroupID(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		seen := make(map[id.ID]int)
		a, b := collections.RequireTicket(tickettest.New("a")), collections.RequireTicket(tickettest.New("b"))
		for i, opts := range [][]collections.Option{nil, {a}, {b}, {a, b}, {b, a}, {collections.WithSecret("s")}, {collections.WithSecret("t")}} {
			m, err := collections.DefineMap[int, int]("x", opts...).Writer(net.Node(0))
			if err != nil {
				t.Fatal(err)
			}
			group := m.Status().Group.Group
			if other, twice := seen[group]; twice {
				t.Errorf("options %d and %d yield the same group id", other, i)
			}
			seen[group] = i
		}
	})
}

// spec: collections/auth/collection_macro_with_require_ticket
// spec: collections/auth/collection_macro_with_multiple_tickets
func TestDefinitionWithTickets(t *testing.T) {
	t.Parallel()
	a, b := tickettest.New("a"), tickettest.New("b")
	for what, def := range map[string]collections.MapDef[int, int]{
		"one":  collections.DefineMap[int, int]("x", collections.RequireTicket(b)),
		"both": collections.DefineMap[int, int]("x", collections.RequireTicket(a), collections.RequireTicket(b)),
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			withNet(t, 3, func(t *testing.T, net *testnet.Net) {
				a.Give(t, time.Hour, net.Nodes()...)
				b.Give(t, time.Hour, net.Nodes()[:2]...)
				m := mustOpen[*collections.Map[int, int]](t)(def.Writer(net.Node(0)))
				r := mustOpen[*collections.MapReader[int, int]](t)(def.Reader(net.Node(1)))
				waitVersion(t, mustWrite[int](t)(m.Put(t.Context(), 1, 100)).Version, r)
				checkEntries(t, r.All(), map[int]int{1: 100})
				out, err := def.Reader(net.Node(2))
				checkExcluded(t, out, err)
			})
		})
	}
}

// A collection with a secret is not accessible by its name alone.
//
// defects: 34
func TestSecret(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		w := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(0), "x", collections.WithSecret("right")))
		o := mustWrite[int](t)(w.Put(t.Context(), 1, 1))
		for i, opts := range [][]collections.Option{nil, {collections.WithSecret("wrong")}} {
			r, err := collections.NewMapReader[int, int](net.Node(1+i), "x", opts...)
			checkExcluded(t, r, err)
		}
		r := mustOpen[*collections.MapReader[int, int]](t)(collections.NewMapReader[int, int](net.Node(1), "x", collections.WithSecret("right")))
		waitVersion(t, o.Version, r)
		checkEntries(t, r.All(), map[int]int{1: 1})
	})
}
