package collections_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// Versions of value types. Tests share them, because the compiler needs about half a second for each further type of a
// collection.
type (
	priceOld struct{ Cents int }
	priceNew struct {
		Cents int
		From  string
	}
	priceNarrow struct{ Cents int16 }
)

// withTwoVersions opens a map on two nodes with two versions of the value type. The old program writes old under the
// key "old", and then the new program writes new under the key "new".
func withTwoVersions[Old, New any](t *testing.T, old Old, new New, check func(t *testing.T, before *collections.Map[string, Old], after *collections.Map[string, New])) {
	t.Helper()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		before := mustOpen[*collections.Map[string, Old]](t)(collections.NewMap[string, Old](net.Node(0), "m"))
		mustWrite[Old](t)(before.Put(t.Context(), "old", old))
		after := mustOpen[*collections.Map[string, New]](t)(collections.NewMap[string, New](net.Node(1), "m"))
		o := mustWrite[New](t)(after.Put(t.Context(), "new", new))
		waitVersion(t, o.Version, before)
		check(t, before, after)
	})
}

// checkView checks the entries that a program sees, through both All and Get.
func checkView[V comparable](t *testing.T, name string, m *collections.Map[string, V], want map[string]V) {
	t.Helper()
	if got := maps.Collect(m.All()); !maps.Equal(got, want) {
		t.Errorf("the %s program sees %+v, want %+v", name, got, want)
	}
	for k, v := range want {
		if got, ok := m.Get(k); !ok || got != v {
			t.Errorf("the %s program gets %+v, %v for %s, want %+v", name, got, ok, k, v)
		}
	}
}

// The following tests cover the rows of the table in docs/guide/types.md: what programs with the old and the new type each
// see.

func TestAddedField(t *testing.T) {
	t.Parallel()
	type before = priceOld
	type after = priceNew
	withTwoVersions(t, before{1}, after{2, "x"}, func(t *testing.T, old *collections.Map[string, before], new *collections.Map[string, after]) {
		checkView(t, "old", old, map[string]before{"old": {1}, "new": {2}})
		checkView(t, "new", new, map[string]after{"old": {1, ""}, "new": {2, "x"}})

		// Each program can swap and update the values that the other program wrote.
		if o := mustWrite[after](t)(new.CompareAndSwap(t.Context(), "old", after{Cents: 1}, after{3, "y"})); !o.OK {
			t.Errorf("the new program swaps an old value: %+v", o)
		}
		if o := mustWrite[before](t)(old.CompareAndSwap(t.Context(), "new", before{2}, before{4})); !o.OK {
			t.Errorf("the old program swaps a new value: %+v", o)
		}
		o := mustWrite[before](t)(old.Update(t.Context(), "old", func(v before, _ bool) (before, bool) { return before{v.Cents + 10}, true }))
		waitVersion(t, o.Version, new)
		checkView(t, "old", old, map[string]before{"old": {13}, "new": {4}})
		checkView(t, "new", new, map[string]after{"old": {13, "y"}, "new": {4, "x"}})
		if s := new.Status(); s.Reason != "" || len(s.Values) != 2 || !strings.Contains(s.Values[1], "From") {
			t.Errorf("types: %q %q", s.Reason, s.Values)
		}
	})
}

func TestRemovedField(t *testing.T) {
	t.Parallel()
	type before = priceNew
	type after = priceOld
	withTwoVersions(t, before{1, "x"}, after{2}, func(t *testing.T, old *collections.Map[string, before], new *collections.Map[string, after]) {
		checkView(t, "old", old, map[string]before{"old": {1, "x"}, "new": {2, ""}})
		checkView(t, "new", new, map[string]after{"old": {1}, "new": {2}})
	})
}

func TestWiderInteger(t *testing.T) {
	t.Parallel()
	type before = priceNarrow
	type after = priceOld
	withTwoVersions(t, before{1}, after{2}, func(t *testing.T, old *collections.Map[string, before], new *collections.Map[string, after]) {
		checkView(t, "old", old, map[string]before{"old": {1}, "new": {2}})
		checkView(t, "new", new, map[string]after{"old": {1}, "new": {2}})
		o := mustWrite[after](t)(new.Put(t.Context(), "new", after{70_000}))
		waitVersion(t, o.Version, old)
		checkView(t, "old", old, map[string]before{"old": {1}}) // the other value does not fit
		if v, ok := old.Get("new"); ok {
			t.Errorf("the old program gets %v", v)
		}
		if _, err := old.Update(t.Context(), "new", func(before, bool) (before, bool) { return before{}, true }); !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("Update of an undecodable value: got %v, want ErrNotApplied", err)
		}
		checkView(t, "new", new, map[string]after{"old": {1}, "new": {70_000}})
	})
}

// An old program cannot pop elements that its type cannot hold, because they would be lost.
func TestPopRejectsUndecodableElement(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		oldJobs := mustOpen[*collections.PriorityQueue[int, string, int16]](t)(collections.NewPriorityQueue[int, string, int16](net.Node(0), "jobs"))
		newJobs := mustOpen[*collections.PriorityQueue[int, string, int]](t)(collections.NewPriorityQueue[int, string, int](net.Node(1), "jobs"))
		oldList := mustOpen[*collections.Vec[int16]](t)(collections.NewVec[int16](net.Node(0), "list"))
		newList := mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](net.Node(1), "list"))
		mustWrite[int](t)(newJobs.Push(t.Context(), 1, "large", 70_000))
		mustWrite[int](t)(newJobs.Push(t.Context(), 2, "small", 7))
		mustWrite[int](t)(newList.Extend(t.Context(), 70_000, 7))

		checkRejected := func(what string, err error) {
			if !errors.Is(err, collections.ErrTypeMismatch) || !errors.Is(err, collections.ErrNotApplied) {
				t.Errorf("%s: %v", what, err)
			}
		}
		_, err := oldJobs.PopMin(t.Context())
		checkRejected("PopMin", err)
		_, err = oldJobs.Tx(t.Context(), func(ctx context.Context, tx *collections.PriorityQueue[int, string, int16]) error {
			_, _ = tx.PopMin(ctx)
			return nil
		})
		checkRejected("PopMin in a transaction", err)
		_, err = oldList.PopFront(t.Context())
		checkRejected("PopFront", err)
		if o := mustWrite[collections.Entry[int, string, int16]](t)(oldJobs.PopMax(t.Context())); o.Value.Value != 7 {
			t.Errorf("PopMax: %+v", o)
		}
		if o := mustWrite[int16](t)(oldList.PopBack(t.Context())); o.Value != 7 {
			t.Errorf("PopBack: %+v", o)
		}
		if o := mustWrite[collections.Entry[int, string, int]](t)(newJobs.PopMin(t.Context())); o.Value.Value != 70_000 {
			t.Errorf("the new program pops %+v", o)
		}
		if o := mustWrite[int](t)(newList.PopFront(t.Context())); o.Value != 70_000 {
			t.Errorf("the new program pops %+v", o)
		}
	})
}

// The changes that an old program watches add up to what its reads return.
func TestWatchMatchesReadsAcrossVersions(t *testing.T) {
	t.Parallel()
	type before = priceNarrow
	type after = priceOld
	withTwoVersions(t, before{1}, after{2}, func(t *testing.T, old *collections.Map[string, before], new *collections.Map[string, after]) {
		mirror := make(map[string]before)
		for c := range old.Watch(t.Context(), 0) {
			if c.Kind == collections.Put {
				mirror[c.Key] = c.New
			} else {
				delete(mirror, c.Key)
			}
			switch {
			case c.Key == "old" && len(mirror) == 2: // all initial elements have arrived
				mustWrite[after](t)(new.Put(t.Context(), "never", after{80_000}))
				mustWrite[after](t)(new.Put(t.Context(), "new", after{70_000}))
				mustWrite[after](t)(new.Put(t.Context(), "end", after{3}))
			case c.Key == "end":
				if want := maps.Collect(old.All()); !maps.Equal(mirror, want) {
					t.Errorf("mirror %v, want %v", mirror, want)
				}
				return
			}
		}
	})
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		old := mustOpen[*collections.Vec[int16]](t)(collections.NewVec[int16](net.Node(0), "list"))
		new := mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](net.Node(1), "list"))
		mustWrite[int](t)(new.Extend(t.Context(), 1, 70_000, 3))
		var mirror []int16
		for c := range old.Watch(t.Context(), 0) {
			mirror = slices.Insert(mirror, c.At, c.New)
			if len(mirror) == 3 {
				break
			}
		}
		if want := []int16{1, 0, 3}; !slices.Equal(mirror, want) {
			t.Errorf("mirror %v, want %v", mirror, want)
		}
	})
}

func TestPointerInsteadOfValue(t *testing.T) {
	t.Parallel()
	type before = priceOld
	type after struct{ Cents *int }
	seven := 7
	withTwoVersions(t, before{1}, after{&seven}, func(t *testing.T, old *collections.Map[string, before], new *collections.Map[string, after]) {
		checkView(t, "old", old, map[string]before{"old": {1}, "new": {7}})
		if v, ok := new.Get("old"); !ok || v.Cents == nil || *v.Cents != 1 {
			t.Errorf("the new program gets %v %v", v, ok)
		}
		o := mustWrite[after](t)(new.Put(t.Context(), "new", after{nil}))
		waitVersion(t, o.Version, old)
		checkView(t, "old", old, map[string]before{"old": {1}, "new": {0}})
	})
}

func TestRenamedField(t *testing.T) {
	t.Parallel()
	type before = priceOld
	type after struct {
		Price int `mosaik:"Cents"`
	}
	withTwoVersions(t, before{1}, after{2}, func(t *testing.T, old *collections.Map[string, before], new *collections.Map[string, after]) {
		checkView(t, "old", old, map[string]before{"old": {1}, "new": {2}})
		checkView(t, "new", new, map[string]after{"old": {1}, "new": {2}})
	})
}

// Any other change of a type is a mismatch. The later program gets an error that names both types, and writes nothing.
func TestIncompatibleTypesAreRejected(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		m := intMap(t, net.Node(0), "m")
		mustWrite[int](t)(m.Put(t.Context(), 1, 1))
		q := mustOpen[driver](t)(openQueue[int, string, string](net.Node(0), "q", false))
		if _, _, err := q.exec(t.Context(), "push", []string{"1:1=1"}); err != nil {
			t.Fatal(err)
		}
		first := map[string]interface{ Status() collections.Status }{"m": m, "q": q}
		for what, c := range map[string]struct {
			open  opener
			name  string
			write string
			names []string // expected in the error
		}{
			"values":     {openMap[int, string], "m", "put 1 x", []string{"int", "string"}},
			"keys":       {openMap[string, int], "m", "put x 1", []string{"i64", "string"}},
			"wider keys": {openMap[int32, int], "m", "put 2 1", []string{"i64", "i32"}},
			"priorities": {openQueue[float64, string, string], "q", "push 1.5:2=1", []string{"i64", "f64"}},
		} {
			h, err := c.open(net.Node(1), c.name, false)
			if err != nil {
				t.Fatal(err)
			}
			err = h.When().Online(t.Context())
			if !errors.Is(err, collections.ErrTypeMismatch) {
				t.Errorf("other %s: Online returned %v, want ErrTypeMismatch", what, err)
				continue
			}
			for _, typ := range c.names {
				if !strings.Contains(err.Error(), typ) {
					t.Errorf("other %s: the error does not name %s: %v", what, typ, err)
				}
			}
			if s := h.Status(); s.Reason != err.Error() {
				t.Errorf("other %s: Status reports %q, but Online returned %q", what, s.Reason, err)
			}
			words := strings.Fields(c.write)
			if _, _, err := h.exec(t.Context(), words[0], words[1:]); !errors.Is(err, collections.ErrTypeMismatch) || !errors.Is(err, collections.ErrNotApplied) {
				t.Errorf("other %s: a write: %v", what, err)
			}
			_, _ = h.dump() // must not panic
			_, mismatch, _ := strings.Cut(err.Error(), "type: ")
			for end := time.Now().Add(writeTimeout); !strings.Contains(first[c.name].Status().Refused, mismatch); time.Sleep(time.Millisecond) {
				if time.Now().After(end) {
					t.Fatalf("other %s: the first node reports %q, want %q", what, first[c.name].Status().Refused, mismatch)
				}
			}
			h.Close()
		}
		checkEntries(t, m.All(), map[int]int{1: 1})

		// On a single node, opening the second handle already fails.
		if _, err := collections.NewMap[int, string](net.Node(0), "m"); !errors.Is(err, collections.ErrTypeMismatch) {
			t.Errorf("another type on the same node: %v", err)
		}
		if _, err := openQueue[float64, string, string](net.Node(0), "q", false); !errors.Is(err, collections.ErrTypeMismatch) {
			t.Errorf("other priorities on the same node: %v", err)
		}
	})
}

// opaqueID has its own marshaling methods, like most UUID types. Only those methods can encode its zero value.
type opaqueID [2]byte

func (o opaqueID) MarshalBinary() ([]byte, error) { return o[:], nil }

func (o *opaqueID) UnmarshalBinary(b []byte) error {
	if copy(o[:], b) != len(b) {
		return errors.New("want at most two bytes")
	}
	return nil
}

// Conditional writes work on old values even if the new field's type has its own marshaling methods.
func TestAddedFieldWithMarshaler(t *testing.T) {
	t.Parallel()
	type before = priceOld
	type after struct {
		Cents int
		M     opaqueID
	}
	withTwoVersions(t, before{1}, after{Cents: 2}, func(t *testing.T, old *collections.Map[string, before], new *collections.Map[string, after]) {
		if o := mustWrite[after](t)(new.CompareAndSwap(t.Context(), "old", after{Cents: 9}, after{})); o.OK || o.Value != (after{Cents: 1}) {
			t.Errorf("a swap of another value: %+v", o)
		}
		if o := mustWrite[after](t)(new.CompareAndSwap(t.Context(), "old", after{Cents: 1}, after{Cents: 3})); !o.OK {
			t.Errorf("a swap of the old value: %+v", o)
		}
		mustWrite[before](t)(old.Put(t.Context(), "old", before{4}))
		calls := 0
		add := func(v after) after {
			calls++
			if calls > 9 {
				t.Fatal("too many retries")
			}
			return after{v.Cents + 1, opaqueID{1, 2}}
		}
		mustWrite[after](t)(new.Update(t.Context(), "old", func(v after, _ bool) (after, bool) { return add(v), true }))
		mustWrite[before](t)(old.Put(t.Context(), "old", before{5}))
		_, err := new.Tx(t.Context(), func(tx *collections.Tx[string, after]) error {
			v, _ := tx.Get("old")
			tx.Put("old", add(v))
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		checkView(t, "new", new, map[string]after{"old": {6, opaqueID{1, 2}}, "new": {Cents: 2}})
	})
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		old := mustOpen[*collections.Vec[before]](t)(collections.NewVec[before](net.Node(0), "v"))
		o := mustWrite[int](t)(old.Extend(t.Context(), before{1}, before{2}))
		new := mustOpen[*collections.Vec[after]](t)(collections.NewVec[after](net.Node(1), "v"))
		waitVersion(t, o.Version, new)
		if i, ok := new.Index(after{Cents: 2}); i != 1 || !ok {
			t.Errorf("an old element is found at %d, %v", i, ok)
		}
	})
}

// A new type must be compatible with every declared version of the type, not only with the first.
func TestDivergedTypesAreRejected(t *testing.T) {
	t.Parallel()
	type first struct {
		N int
		F float32
	}
	type second struct {
		N    int
		F    float32
		More int
	}
	type otherField struct {
		N    int
		F    float32
		More string
	}
	type wider struct {
		N int
		F float64 // the first program cannot read it
	}
	withNet(t, 4, func(t *testing.T, net *testnet.Net) {
		a := mustOpen[collections.SlimMap](t)(collections.NewSlimMap[int, first](net.Node(0), "m"))
		must(a.Put(t.Context(), new(1), &first{N: 1}))
		b := mustOpen[collections.SlimMap](t)(collections.NewSlimMap[int, second](net.Node(1), "m"))
		must(b.Put(t.Context(), new(2), &second{N: 2, More: 2}))
		for i, open := range []func(*mosaik.Network, string) (collections.SlimMap, error){collections.NewSlimMap[int, otherField], collections.NewSlimMap[int, wider]} {
			h, err := open(net.Node(2+i), "m")
			if err != nil {
				t.Fatal(err)
			}
			defer h.Close()
			if err := h.When().Online(t.Context()); !errors.Is(err, collections.ErrTypeMismatch) {
				t.Errorf("type %d: Online returned %v, want ErrTypeMismatch", i, err)
			}
			if _, err := h.Clear(t.Context()); !errors.Is(err, collections.ErrTypeMismatch) || !errors.Is(err, collections.ErrNotApplied) {
				t.Errorf("type %d: write returned %v, want ErrTypeMismatch", i, err)
			}
		}
		checkEntries(t, collections.SlimEntries[int, second](b), map[int]second{1: {N: 1}, 2: {N: 2, More: 2}})
	})
}

// Two programs with incompatible types each bootstrap the collection. When the histories merge, the winning history
// keeps its content, and the other program gets ErrTypeMismatch.
func TestMergeWithIncompatibleTypes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2)
		net.Partition([]int{0}, []int{1})
		alone := collections.WithGroup(groups.BootstrapAlone(), groups.MergeRepropose())
		first := mustOpen[*collections.Map[string, int]](t)(collections.NewMap[string, int](net.Node(0), "m", alone))
		other := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(1), "m", alone))
		want := map[string]int{}
		for i := range 9 { // the longer history wins
			k := fmt.Sprint(i)
			want[k] = i
			mustWrite[int](t)(first.Put(t.Context(), k, i))
		}
		mustWrite[int](t)(other.Put(t.Context(), 1, 1))
		net.Heal()
		net.DiscoverAll(t.Context())
		net.WaitFor("the merge", func() bool { return len(first.Status().Group.Members) == 2 && first.Status().Refused != "" })
		if _, err := other.Put(t.Context(), 2, 2); !errors.Is(err, collections.ErrTypeMismatch) || !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("Put by the other program: %v", err)
		}
		if _, err := other.Clear(t.Context()); !errors.Is(err, collections.ErrTypeMismatch) {
			t.Errorf("Clear by the other program: %v", err)
		}
		checkEntries(t, first.All(), want)
		if first.Len() != len(want) {
			t.Errorf("%d entries", first.Len())
		}
		if err := first.Export(t.Context(), io.Discard); err != nil {
			t.Error(err)
		}
	})
}

// A JSON handle shows each value with the fields that it was written with, whether it was opened before or after a
// field was added.
func TestJSONAfterFieldWasAdded(t *testing.T) {
	t.Parallel()
	type before = priceOld
	type after = priceNew
	withNet(t, 4, func(t *testing.T, net *testnet.Net) {
		type text = collections.JSON
		old := mustOpen[*collections.Map[string, before]](t)(collections.NewMap[string, before](net.Node(0), "m"))
		mustWrite[before](t)(old.Put(t.Context(), "old", before{1}))
		early := mustOpen[*collections.Map[text, text]](t)(collections.NewMap[text, text](net.Node(1), "m"))
		new := mustOpen[*collections.Map[string, after]](t)(collections.NewMap[string, after](net.Node(2), "m"))
		o := mustWrite[after](t)(new.Put(t.Context(), "new", after{2, "x"}))
		late := mustOpen[*collections.Map[text, text]](t)(collections.NewMap[text, text](net.Node(3), "m"))
		waitVersion(t, o.Version, early, late)
		for _, m := range []*collections.Map[text, text]{early, late} {
			checkEntries(t, m.All(), map[text]text{`"old"`: `{"Cents":1}`, `"new"`: `{"Cents":2,"From":"x"}`})
		}
		if o := mustWrite[text](t)(late.CompareAndSwap(t.Context(), `"old"`, `{"Cents":1}`, `{"Cents":3}`)); !o.OK {
			t.Errorf("a swap of an old value: %+v", o)
		}
		p := mustWrite[text](t)(late.Put(t.Context(), `"late"`, `{"Cents":4,"From":"y"}`)) // written with the new type
		waitVersion(t, p.Version, new)
		checkView(t, "new", new, map[string]after{"old": {3, ""}, "new": {2, "x"}, "late": {4, "y"}})
	})
}

// A key is found under any equivalent JSON spelling, even after the node has installed a snapshot.
func TestJSONKeyAfterSnapshot(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		type text = collections.JSON
		few := shortRetention(100)
		m := mustOpen[*collections.Map[string, int]](t)(collections.NewMap[string, int](net.Node(0), "m", few))
		mustOpen[*collections.Map[string, int]](t)(collections.NewMap[string, int](net.Node(1), "m", few))
		o := mustWrite[int](t)(m.Put(t.Context(), "a", -1))
		j := mustOpen[*collections.Map[text, text]](t)(collections.NewMap[text, text](net.Node(2), "m", few))
		waitVersion(t, o.Version, j)
		net.Isolate(2)
		for i := range 50 { // more entries than the logs retain
			o = mustWrite[int](t)(m.Put(t.Context(), "a", i))
		}
		time.Sleep(time.Minute) // the other members stop waiting for the isolated node
		net.Heal()
		if err := j.When().Reaches(t.Context(), o.Version); err != nil {
			t.Fatal(err)
		}
		if v, ok := j.Get(`"\u0061"`); !ok || v != "49" {
			t.Errorf("the value is %q, %v", v, ok)
		}
	})
}

// A program whose type has lost a field can import an export that contains the field, if the field is zero.
func TestImportOfOldValues(t *testing.T) {
	t.Parallel()
	type before = priceNew
	type after = priceOld
	withTwoVersions(t, before{1, ""}, after{2}, func(t *testing.T, _ *collections.Map[string, before], new *collections.Map[string, after]) {
		var file bytes.Buffer
		if err := new.Export(t.Context(), &file); err != nil {
			t.Fatal(err)
		}
		mustWrite[int](t)(new.Clear(t.Context()))
		mustWrite[int](t)(new.Import(t.Context(), &file))
		checkView(t, "new", new, map[string]after{"old": {1}, "new": {2}})
		if _, err := new.Import(t.Context(), strings.NewReader(`{"key":"a","value":{"Cents":1,"Fro":"x"}}`)); !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("a field that no version has: %v", err)
		}
	})
}

// The JSON form of an element can be many times larger than its encoding.
func TestImportOfLongLine(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	type flag struct{ ThisOneIsEnabled bool }
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		m := mustOpen[*collections.Cell[[]flag]](t)(collections.NewCell[[]flag](net.Node(0), "m"))
		mustWrite[[]flag](t)(m.Store(t.Context(), make([]flag, 400_000)))
		var file bytes.Buffer
		if err := m.Export(t.Context(), &file); err != nil {
			t.Fatal(err)
		}
		if _, err := m.Import(t.Context(), &file); err != nil {
			t.Error(err)
		}
	})
}

// A transaction of an old program keeps the unknown fields of the elements that it removes and adds again, or fails.
func TestTransactionNeverDropsUnknownFields(t *testing.T) {
	t.Parallel()
	type before = priceOld
	type after = priceNew
	withTwoVersions(t, before{1}, after{2, ""}, func(t *testing.T, old *collections.Map[string, before], new *collections.Map[string, after]) {
		for i := range 65 {
			waitVersion(t, mustWrite[after](t)(new.Put(t.Context(), fmt.Sprint(i), after{i, "x"})).Version, old)
		}
		rewrite := func(removed, added int) error {
			_, err := old.Tx(t.Context(), func(tx *collections.Tx[string, before]) error {
				for i := range removed {
					tx.Delete(fmt.Sprint(i))
				}
				for i := range added {
					tx.Put(fmt.Sprint(i), before{-1})
				}
				return nil
			})
			return err
		}
		checkIs(t, rewrite(65, 65), collections.ErrNotApplied)
		checkNoError(t, rewrite(65, 64))
		checkNoError(t, new.Strong(t.Context()))
		if v, _ := new.Get("63"); v != (after{-1, "x"}) {
			t.Errorf("the last element is %+v", v)
		}
	})
}
