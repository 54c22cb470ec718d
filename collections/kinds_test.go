package collections_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// An expired entry is hidden from reads, is removed on all nodes at the same version, and is reported as Expired.
func TestExpiry(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		m := intMap(t, net.Node(0), "m")
		other := intMap(t, net.Node(1), "m")
		r := intMapReader(t, net.Node(2), "m")
		if _, err := m.Put(t.Context(), 1, 10, collections.TTL(3*time.Second)); err != nil {
			t.Fatal(err)
		}
		o := mustWrite[int](t)(m.Put(t.Context(), 2, 20))
		waitVersion(t, o.Version, other, r)
		if _, ok := r.Get(1); !ok || r.Len() != 2 {
			t.Error("the entry expired too early")
		}
		time.Sleep(3*time.Second + 100*time.Millisecond)
		for i, h := range []*collections.MapReader[int, int]{&m.MapReader, &other.MapReader, r} {
			if _, ok := h.Get(1); ok || h.Len() != 1 {
				t.Errorf("node %d shows an entry that has expired", i)
			}
		}
		var at []collections.Version
		for _, h := range []*collections.MapReader[int, int]{&m.MapReader, &other.MapReader, r} {
			for c := range h.Watch(t.Context(), o.Version) {
				if c.Kind != collections.Expired || c.Key != 1 || c.Old != 10 {
					t.Errorf("%+v", c)
				}
				at = append(at, c.Version)
				break
			}
		}
		if at[0] != at[1] || at[1] != at[2] {
			t.Errorf("removed at %v", at)
		}
	})
}

// A lock has one holder at a time, its tokens increase, and it becomes free after the lease time if the holder crashes.
func TestLock(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		var locks []*collections.Lock
		for i := range 3 {
			l := mustOpen[*collections.Lock](t)(collections.NewLock(net.Node(i), "l", collections.LeaseTime(3*time.Second)))
			locks = append(locks, l)
		}
		first, err := locks[0].Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		select {
		case <-first.Done():
			t.Fatal("the lease expired despite renewals")
		default:
		}
		if holder, ok := locks[1].Holder(); !ok || holder == "" {
			t.Error("the holder has no name")
		}
		got := make(chan *collections.Lease)
		go func() {
			l, err := locks[1].Acquire(t.Context())
			if err != nil {
				t.Error(err)
			}
			got <- l
		}()
		select {
		case <-got:
			t.Fatal("the lock has two holders")
		case <-time.After(5 * time.Second):
		}
		if err := first.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		second := <-got
		if second.Token() <= first.Token() {
			t.Errorf("token %d after %d", second.Token(), first.Token())
		}
		time.Sleep(time.Second)
		start := time.Now()
		net.Kill(1)
		third, err := locks[2].Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took < 2*time.Second || took > 10*time.Second || third.Token() <= second.Token() {
			t.Errorf("token %d after %d, %v after the crash", third.Token(), second.Token(), took)
		}
		if err := third.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := first.Release(t.Context()); !errors.Is(err, collections.ErrLost) {
			t.Errorf("a second release: %v", err)
		}
	})
}

// Concurrent transfers between accounts preserve the total.
func TestTx(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		ms := []*collections.Map[int, int]{intMap(t, net.Node(0), "m"), intMap(t, net.Node(1), "m"), intMap(t, net.Node(2), "m")}
		for k := range 4 {
			mustWrite[int](t)(ms[0].Put(t.Context(), k, 100))
		}
		finished := make(chan error)
		for i, m := range ms {
			go func() {
				for n := range 20 {
					_, err := m.Tx(t.Context(), func(tx *collections.Tx[int, int]) error {
						from, to := (i+n)%4, (i+2*n+1)%4
						a, _ := tx.Get(from)
						tx.Put(from, a-1)
						b, _ := tx.Get(to)
						tx.Put(to, b+1)
						return nil
					})
					if err != nil {
						finished <- err
						return
					}
				}
				finished <- nil
			}()
		}
		for range ms {
			if err := <-finished; err != nil {
				t.Fatal(err)
			}
		}
		if err := ms[1].Strong(t.Context()); err != nil {
			t.Fatal(err)
		}
		sum := 0
		for v := range ms[1].Values() {
			sum += v
		}
		if sum != 400 {
			t.Errorf("the sum is %d", sum)
		}
		if _, err := ms[0].Tx(t.Context(), func(*collections.Tx[int, int]) error { return errors.New("no") }); !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("an aborted transaction: %v", err)
		}
	})
}

// A JSON handle reads and writes a typed collection, and a program with incompatible types can do neither.
func TestJSONAndMismatch(t *testing.T) {
	t.Parallel()
	type price = priceNew
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		m := mustOpen[*collections.Map[string, price]](t)(collections.NewMap[string, price](net.Node(0), "m"))
		mustWrite[price](t)(m.Put(t.Context(), "BTC", price{100, "x"}))
		j := mustOpen[*collections.Map[collections.JSON, collections.JSON]](t)(collections.NewMap[collections.JSON, collections.JSON](net.Node(1), "m"))
		if v, ok := j.Get(`"BTC"`); !ok || v != `{"Cents":100,"From":"x"}` {
			t.Errorf("as JSON: %q %v", v, ok)
		}
		o, err := j.Put(t.Context(), `"ETH"`, `{"Cents": 5}`)
		if err != nil {
			t.Fatal(err)
		}
		waitVersion(t, o.Version, m)
		if v, ok := m.Get("ETH"); !ok || v.Cents != 5 {
			t.Errorf("written as JSON: %v", v)
		}
		if _, err := j.Put(t.Context(), `"ETH"`, `{"Cents": "many"}`); !errors.Is(err, collections.ErrNotApplied) || !strings.Contains(err.Error(), "Cents") {
			t.Errorf("a wrong type: %v", err)
		}
		wrong, err := collections.NewMap[string, string](net.Node(2), "m")
		if err != nil {
			t.Fatal(err)
		}
		defer wrong.Close()
		err = wrong.When().Online(t.Context())
		if !errors.Is(err, collections.ErrTypeMismatch) {
			t.Errorf("Online with another type: got %v, want ErrTypeMismatch", err)
		}
		t.Log(err)
		if _, err := wrong.Put(t.Context(), "x", ""); !errors.Is(err, collections.ErrTypeMismatch) || !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("Put with another type: got %v, want ErrTypeMismatch", err)
		}
		var file bytes.Buffer
		if err := m.Export(t.Context(), &file); err != nil {
			t.Fatal(err)
		}
		t.Log(file.String())
		whole := file.String()
		if _, err := m.Import(t.Context(), strings.NewReader(whole[:len(whole)-15])); !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("a truncated file: %v", err)
		}
		mustWrite[int](t)(m.Clear(t.Context()))
		if o := mustWrite[int](t)(m.Import(t.Context(), strings.NewReader(whole))); o.Value != 2 || m.Len() != 2 {
			t.Errorf("import: %+v", o)
		}
	})
}

// A JSON handle can import a queue, as the mosaik command does.
func TestImportQueueAsJSON(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		type text = collections.JSON
		q := mustOpen[*collections.PriorityQueue[int, string, int]](t)(collections.NewPriorityQueue[int, string, int](net.Node(0), "q"))
		j := mustOpen[*collections.PriorityQueue[text, text, text]](t)(collections.NewPriorityQueue[text, text, text](net.Node(1), "q"))
		o := mustWrite[int](t)(j.Import(t.Context(), strings.NewReader(`{"priority":-3,"key":"a","value":1}`)))
		waitVersion(t, o.Version, q)
		if e, ok := q.Min(); !ok || e.Priority != -3 || e.Key != "a" || e.Value != 1 {
			t.Errorf("imported: %+v %v", e, ok)
		}
	})
}

// A bounded list keeps the latest elements, at whichever end they are added. Watch reports the evictions.
func TestBoundedVec(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		v := mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](net.Node(0), "v", collections.Bounded(3)))
		other := mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](net.Node(1), "v"))
		var watched []int
		var resume collections.Version
		check := func(what string, want ...int) {
			t.Helper()
			if err := other.Strong(ctx); err != nil {
				t.Fatal(err)
			}
			var got []int
			for _, x := range other.All() {
				got = append(got, x)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: the list has %v, want %v", what, got, want)
			}
			for c := range other.Watch(ctx, resume) {
				resume = c.Resume
				if c.Kind == collections.Inserted {
					watched = slices.Insert(watched, c.At, c.New)
				} else {
					watched = slices.Delete(watched, c.At, c.At+1)
				}
				if slices.Equal(watched, want) {
					break
				}
			}
		}
		mustWrite[int](t)(v.Extend(ctx, 1, 2, 3, 4, 5))
		check("Extend", 3, 4, 5)
		mustWrite[int](t)(other.PushBack(ctx, 6)) // this handle was opened without Bounded
		check("PushBack", 4, 5, 6)
		mustWrite[int](t)(v.PushFront(ctx, 7))
		check("PushFront", 7, 4, 5)
		mustWrite[int](t)(v.Insert(ctx, 2, 8))
		check("Insert", 4, 8, 5)
		if s := v.Status(); s.Bound != 3 || s.Note != "" {
			t.Errorf("bound %d, %q", s.Bound, s.Note)
		}
	})
}
