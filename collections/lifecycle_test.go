package collections_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// Readers have a replica and no vote, however many there are.
//
// defects: 46
func TestManyReaders(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	readers := tier.Pick(15, 15, 50)
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1+readers)
		for i := range readers { // each reader initially knows only the writer
			if err := net.Node(1+i).Discovery().SyncWith(t.Context(), net.Node(0).Addr()); err != nil {
				t.Fatal(err)
			}
		}
		m := intMap(t, net.Node(0), "m")
		var rs []handle
		for i := range readers {
			r, err := collections.NewMapReader[int, int](net.Node(1+i), "m")
			if err != nil {
				t.Fatal(err)
			}
			rs = append(rs, r)
		}
		for _, r := range rs {
			waitOnline(t, r)
		}
		o := mustWrite[int](t)(m.PutAll(t.Context(), parsePairs[int, int]([]string{"1=1", "2=2"})))
		waitVersion(t, o.Version, rs...)
		for i, r := range rs {
			if r.Len() != 2 {
				t.Errorf("reader %d has %d entries", i, r.Len())
			}
		}
		if s := m.Status().Group; len(s.Members) != 1+readers || s.Voters != 1 {
			t.Errorf("%d members, %d voters", len(s.Members), s.Voters)
		}
	})
}

// Readers keep their replicas after the last writer has crashed, and never become voters.
//
// defects: 46, 47
func TestReadersSurviveLastWriter(t *testing.T) {
	t.Parallel()
	withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
		m := intMap(t, net.Node(0), "m")
		rs := []*collections.MapReader[int, int]{intMapReader(t, net.Node(1), "m"), intMapReader(t, net.Node(2), "m"), intMapReader(t, net.Node(3), "m")}
		o := mustWrite[int](t)(m.Put(t.Context(), 1, 1))
		waitVersion(t, o.Version, rs[0], rs[1], rs[2])
		net.Kill(0)
		time.Sleep(time.Minute)
		for i, r := range rs {
			if s := r.Status(); s.Online || s.Reason == "" || s.Group.Role.String() != "learner" {
				t.Errorf("reader %d without the writer: online %v, %q, %v", i, s.Online, s.Reason, s.Group.Role)
			}
			checkEntries(t, r.All(), map[int]int{1: 1})
		}
	})
}

// The function passed to Update may modify its argument in place.
func TestUpdateInPlace(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		m := mustOpen[*amountMap](t)(collections.NewMap[exportedKey, exportedValue](net.Node(0), "m"))
		mustWrite[exportedValue](t)(m.Put(t.Context(), exportedKey{}, amountOf(1)))
		ctx, cancel := context.WithTimeout(t.Context(), writeTimeout)
		defer cancel()
		o := mustWrite[exportedValue](t)(m.Update(ctx, exportedKey{}, func(c exportedValue, _ bool) (exportedValue, bool) {
			return increment(c), true
		}))
		checkAmount(t, "Update", o.Value, 2)
		checkAmount(t, "Get", present(m.Get(exportedKey{})), 2)
	})
}

// Concurrent updates of one key from several nodes are all applied.
func TestUpdateContention(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		const tasks, each = 4, 15
		var ms []*collections.Map[int, int]
		var cs []*collections.Cell[int]
		for i := range 3 {
			ms = append(ms, intMap(t, net.Node(i), "m"))
			cs = append(cs, mustOpen[*collections.Cell[int]](t)(collections.NewCell[int](net.Node(i), "c")))
		}
		more := func(n int, ok bool) (int, bool) { return n + 1, ok || n == 0 }
		finished := make(chan error)
		for i := range 3 {
			for range tasks {
				go func() {
					var err error
					for range each {
						_, err1 := ms[i].Update(t.Context(), 7, more)
						_, err2 := cs[i].Update(t.Context(), more)
						err = errors.Join(err, err1, err2)
					}
					finished <- err
				}()
			}
		}
		for range 3 * tasks {
			if err := <-finished; err != nil {
				t.Fatal(err)
			}
		}
		for i := range 3 {
			if err := errors.Join(ms[i].Strong(t.Context()), cs[i].Strong(t.Context())); err != nil {
				t.Fatal(err)
			}
			v, _ := ms[i].Get(7)
			if c, _ := cs[i].Load(); v != 3*tasks*each || c != v {
				t.Errorf("node %d counts %d and %d of %d", i, v, c, 3*tasks*each)
			}
		}
	})
}

// The handles on one node share a replica, and are closed independently.
func TestHandlesShareReplica(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		a, b := intMap(t, net.Node(0), "m"), intMap(t, net.Node(0), "m")
		r := intMapReader(t, net.Node(0), "m")
		mustWrite[int](t)(a.Put(t.Context(), 1, 1))
		checkEntries(t, b.All(), map[int]int{1: 1})
		checkEntries(t, r.All(), map[int]int{1: 1})
		a.Close()
		if _, err := a.Put(t.Context(), 2, 2); !errors.Is(err, collections.ErrClosed) || !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("a write after Close: %v", err)
		}
		if _, ok := a.Get(1); ok || a.Len() != 0 {
			t.Error("a read after Close returned data")
		}
		mustWrite[int](t)(b.Put(t.Context(), 2, 2))
		checkEntries(t, r.All(), map[int]int{1: 1, 2: 2})
	})
}

// After the handle or the network is closed, every method fails with ErrClosed or returns nothing.
func TestClosed(t *testing.T) {
	t.Parallel()
	for _, closeNetwork := range []bool{false, true} {
		for _, k := range allKinds {
			t.Run(fmt.Sprint(k.name, " ", closeNetwork), func(t *testing.T) {
				t.Parallel()
				withNet(t, 1, func(t *testing.T, net *testnet.Net) {
					h := mustOpen[driver](t)(k.open(net.Node(0), "x", false))
					play := func() error {
						_, _, err := h.exec(t.Context(), k.verb, k.args)
						return err
					}
					if err := play(); err != nil {
						t.Fatal(err)
					}
					if closeNetwork {
						net.Close(0)
					} else {
						h.Close()
						h.Close()
					}
					for what, err := range map[string]error{
						"a write": play(), "Strong": h.Strong(t.Context()), "Online": h.When().Online(t.Context()), "Reaches": h.When().Reaches(t.Context(), 1000),
					} {
						if !errors.Is(err, collections.ErrClosed) {
							t.Errorf("%s: %v", what, err)
						}
					}
					if _, err := h.dump(); err != nil {
						t.Error(err)
					}
					if s := h.Status(); s.Online {
						t.Error("the status is online")
					}
				})
			})
		}
	}
}

// allKinds holds sample writes for each kind, and the expected dumps.
var allKinds = []struct {
	name  string
	open  opener
	json  opener // opens a JSON handle
	verb  string
	args  []string
	shows string

	jsonArgs  []string // arguments of a second write, as JSON
	jsonShows string   // dump of a JSON handle after both writes
	both      string   // dump of a typed handle after both writes
}{
	{"map", openMap[string, int], openMap[collections.JSON, collections.JSON], "put", []string{"a", "1"}, "a=1", []string{`"b"`, "2"}, `"a"=1 "b"=2`, "a=1 b=2"},
	{"set", openSet[string], openSet[collections.JSON], "add", []string{"a"}, "a", []string{`"b"`}, `"a" "b"`, "a b"},
	{"vec", openVec[string], openVec[collections.JSON], "push", []string{"a"}, "a", []string{`"b"`}, `"a" "b"`, "a b"},
	{"cell", openCell[string], openCell[collections.JSON], "store", []string{"a"}, "a", []string{`"b"`}, `"b"`, "b"},
	{"once", openOnce[string], openOnce[collections.JSON], "store", []string{"a"}, "a", []string{`"b"`}, `"a"`, "a"},
	{"queue", openQueue[int, string, int], openQueue[collections.JSON, collections.JSON, collections.JSON], "push", []string{"5:a=1"}, "5:a=1", []string{`-7:"b"=2`}, `-7:"b"=2 5:"a"=1`, "-7:b=2 5:a=1"},
}

// A JSON handle reads and writes collections of every kind, but cannot bootstrap them.
func TestJSONOfEachKind(t *testing.T) {
	t.Parallel()
	for _, k := range allKinds {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			withNet(t, 3, func(t *testing.T, net *testnet.Net) {
				j, err := k.json(net.Node(1), "x", false)
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				if s := j.Status(); s.Online || s.Reason == "" {
					t.Errorf("JSON alone: %+v", s)
				}
				h := mustOpen[driver](t)(k.open(net.Node(0), "x", false))
				_, v, err := h.exec(t.Context(), k.verb, k.args)
				if err != nil {
					t.Fatal(err)
				}
				if got, err := h.dump(); err != nil || got != k.shows {
					t.Errorf("dump = %s, %v", got, err)
				}
				waitOnline(t, j)
				waitVersion(t, v, j)
				if _, v, err = j.exec(t.Context(), k.verb, k.jsonArgs); err != nil {
					t.Fatal(err)
				}
				waitVersion(t, v, h)
				if got, err := h.dump(); err != nil || got != k.both {
					t.Errorf("dump = %s, %v", got, err)
				}
				late := mustOpen[driver](t)(k.json(net.Node(2), "x", true))
				for _, h := range []driver{j, late} {
					if got, err := h.dump(); err != nil || got != k.jsonShows {
						t.Errorf("as JSON: %s, %v", got, err)
					}
				}
			})
		})
	}
}

// spec: collections/once/await_value
func TestOnceWait(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		o := mustOpen[*collections.Once[int]](t)(collections.NewOnce[int](net.Node(0), "o"))
		r := mustOpen[*collections.OnceReader[int]](t)(collections.NewOnceReader[int](net.Node(1), "o"))
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := r.Wait(short); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Wait without a value: got %v, want a timeout", err)
		}
		got := make(chan int)
		go func() {
			v, err := r.Wait(t.Context())
			if err != nil {
				t.Error(err)
			}
			got <- v
		}()
		time.Sleep(time.Second)
		mustWrite[int](t)(o.Store(t.Context(), 42))
		if v := <-got; v != 42 {
			t.Errorf("the reader gets %d", v)
		}
		start := time.Now()
		if v, err := o.Wait(t.Context()); v != 42 || err != nil || time.Since(start) > 100*time.Millisecond {
			t.Errorf("the writer gets %d, %v after %v", v, err, time.Since(start))
		}
	})
}

// With a merge policy, two separately bootstrapped histories merge when their nodes meet. The result has the entries of both, even if
// their programs use different versions of the value type.
func TestSeparateHistoriesMerge(t *testing.T) {
	t.Parallel()
	type before = priceOld
	type after = priceNew
	withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
		net.Partition([]int{0, 1})
		merge := collections.WithGroup(groups.MergeRepropose())
		a := mustOpen[*collections.Map[string, before]](t)(collections.NewMap[string, before](net.Node(0), "m", merge))
		b := mustOpen[*collections.Map[string, after]](t)(collections.NewMap[string, after](net.Node(2), "m", merge))
		ra := mustOpen[*collections.MapReader[string, before]](t)(collections.NewMapReader[string, before](net.Node(1), "m", merge))
		rb := mustOpen[*collections.MapReader[string, after]](t)(collections.NewMapReader[string, after](net.Node(3), "m", merge))
		for i := range 20 {
			mustWrite[before](t)(a.Put(t.Context(), fmt.Sprint(i), before{i}))
			mustWrite[after](t)(b.Put(t.Context(), fmt.Sprint(100+i), after{i, "x"}))
		}
		net.Heal()
		net.WaitFor("the histories merge", func() bool { return a.Len() == 40 && b.Len() == 40 && ra.Len() == 40 && rb.Len() == 40 })
		mustWrite[before](t)(a.Put(t.Context(), "1000", before{7}))
		o := mustWrite[after](t)(b.Put(t.Context(), "1001", after{8, "y"}))
		waitVersion(t, o.Version, a, b, ra, rb)
		if x, y := maps.Collect(a.All()), maps.Collect(ra.All()); !maps.Equal(x, y) || len(x) != 42 || x["1001"] != (before{8}) || x["105"] != (before{5}) {
			t.Errorf("the old programs have %v and %v", x, y)
		}
		if x, y := maps.Collect(b.All()), maps.Collect(rb.All()); !maps.Equal(x, y) || len(x) != 42 || x["1000"] != (after{Cents: 7}) || x["105"] != (after{5, "x"}) {
			t.Errorf("the new programs have %v and %v", x, y)
		}
	})
}
