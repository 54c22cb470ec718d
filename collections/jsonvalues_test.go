package collections_test

import (
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/testnet"
)

type jsonOrder struct {
	SKU string `mosaik:"sku"`
	N   int
}

func mapOf[V any](t *testing.T, node *mosaik.Network) *collections.Map[string, V] {
	return mustOpen[*collections.Map[string, V]](t)(collections.NewMap[string, V](node, "m"))
}

// openJSONValues creates a map with JSON values, and returns a JSON handle to it.
func openJSONValues(t *testing.T, node *mosaik.Network) *collections.Map[text, text] {
	mustWrite[int](t)(mapOf[any](t, node).Clear(t.Context()))
	return mustOpen[*collections.Map[text, text]](t)(collections.NewMap[text, text](node, "m"))
}

func checkStored(t *testing.T, m *collections.Map[text, text], key, want text) {
	t.Helper()
	checkNoError(t, m.Strong(t.Context()))
	if got, _ := m.Get(key); got != want {
		t.Errorf("%s is %s, want %s", key, got, want)
	}
}

func TestJSONValuesAreCanonical(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx, m := t.Context(), openJSONValues(t, net.Node(0))
		mustWrite[text](t)(m.Put(ctx, `"k"`, `{"b": [1.0, 1e20, null], "a": "\u00e9", "c": 10769150350006150715113082367}`))
		checkStored(t, m, `"k"`, `{"a":"é","b":[1,1e+20,null],"c":10769150350006150715113082367}`)
		want := map[string]any{"a": "é", "b": []any{json.Number("1"), json.Number("1e+20"), nil}, "c": json.Number("10769150350006150715113082367")}
		if got, _ := mapOf[any](t, net.Node(0)).Get("k"); !reflect.DeepEqual(got, want) {
			t.Errorf("as any: %#v", got)
		}
		if o := mustWrite[text](t)(m.CompareAndSwap(ctx, `"k"`, `{"a":"é","b":[1,1e20,null],"c":10769150350006150715113082368}`, `1`)); o.OK {
			t.Error("CompareAndSwap ignored the last digit of an integer")
		}
		mustWrite[text](t)(m.CompareAndSwap(ctx, `"k"`, `{"c":10769150350006150715113082367,"b":[1,100000000000000000000,null],"a":"é"}`, `null`))
		checkStored(t, m, `"k"`, `null`)
		for _, bad := range []text{``, `{"a":1,"a":2}`, `"\ud83d"`} {
			if _, err := m.Put(ctx, `"k"`, bad); !errors.Is(err, codec.ErrValue) || !errors.Is(err, collections.ErrNotApplied) {
				t.Errorf("Put(%s): %v", bad, err)
			}
		}
	})
}

// The first write of a handle converts its value, although the handle does not know the collection's types yet.
func TestGoTypesAdoptJSONValues(t *testing.T) {
	t.Parallel()
	withNet(t, 5, func(t *testing.T, net *testnet.Net) {
		ctx, m := t.Context(), openJSONValues(t, net.Node(0))
		mustWrite[text](t)(m.Put(ctx, `"gone"`, `true`))
		mustWrite[jsonOrder](t)(mapOf[jsonOrder](t, net.Node(1)).Put(ctx, "order", jsonOrder{"a", 2}))
		mustWrite[json.RawMessage](t)(mapOf[json.RawMessage](t, net.Node(2)).Put(ctx, "raw", json.RawMessage(`[ 1.0 ]`)))
		mustWrite[int64](t)(mapOf[int64](t, net.Node(3)).Update(ctx, "n", func(n int64, _ bool) (int64, bool) { return n + 7, true }))
		mustWrite[string](t)(mapOf[string](t, net.Node(4)).Delete(ctx, "gone"))
		checkNoError(t, m.Strong(ctx))
		checkEntries(t, m.All(), map[text]text{`"order"`: `{"N":2,"sku":"a"}`, `"raw"`: `[1]`, `"n"`: `7`})
		checkEntries(t, mapOf[int64](t, net.Node(0)).All(), map[string]int64{"n": 7})
		checkEntries(t, mapOf[jsonOrder](t, net.Node(0)).All(), map[string]jsonOrder{"order": {"a", 2}})
		if s := m.Status(); len(s.Values) != 1 || s.Refused != "" {
			t.Errorf("types %q, rejected %q", s.Values, s.Refused)
		}
	})
}

func TestGoTypesPreserveUnknownMembers(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx, m, orders := t.Context(), openJSONValues(t, net.Node(0)), mapOf[jsonOrder](t, net.Node(0))
		next := func(o jsonOrder, _ bool) (jsonOrder, bool) { return jsonOrder{o.SKU, o.N + 1}, true }
		mustWrite[text](t)(m.Put(ctx, `"k"`, `{"sku":"a","n":1,"note":"x"}`))
		mustWrite[jsonOrder](t)(orders.Update(ctx, "k", next))
		checkStored(t, m, `"k"`, `{"n":2,"note":"x","sku":"a"}`)
		mustWrite[jsonOrder](t)(orders.CompareAndSwap(ctx, "k", jsonOrder{"a", 2}, jsonOrder{"x", 2}))
		mustWrite[jsonOrder](t)(orders.CompareAndSwap(collections.WithIdempotencyKey(ctx, "swap"), "k", jsonOrder{"x", 2}, jsonOrder{"b", 2}))
		mustWrite[jsonOrder](t)(orders.CompareAndSwap(ctx, "k", jsonOrder{"a", 2}, jsonOrder{"c", 2}))
		checkStored(t, m, `"k"`, `{"n":2,"note":"x","sku":"b"}`)
		_, err := orders.Tx(ctx, func(tx *collections.Tx[string, jsonOrder]) error {
			o, _ := next(tx.Get("k"))
			tx.Put("k", o)
			return nil
		})
		checkNoError(t, err)
		checkStored(t, m, `"k"`, `{"n":3,"note":"x","sku":"b"}`)
		mustWrite[jsonOrder](t)(orders.Put(ctx, "k", jsonOrder{"d", 4}))
		checkStored(t, m, `"k"`, `{"N":4,"sku":"d"}`)

		for _, other := range []text{`{"n":1.5}`, `{"unrelated":1}`, `"text"`} {
			mustWrite[text](t)(m.Put(ctx, `"k"`, other))
			if _, err := orders.Update(ctx, "k", next); !errors.Is(err, collections.ErrTypeMismatch) || orders.Has("k") {
				t.Errorf("Update of %s: %v", other, err)
			}
			checkStored(t, m, `"k"`, other)
		}
	})
}

// A handle does not remove an element that its type cannot hold.
func TestPopLeavesOtherJSONValues(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		list := mustOpen[*collections.Vec[any]](t)(collections.NewVec[any](net.Node(0), "l"))
		mustWrite[int](t)(list.Extend(t.Context(), 1, "two"))
		ints := mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](net.Node(1), "l"))
		if o := mustWrite[int](t)(ints.PopFront(ctx)); o.Value != 1 || !o.OK {
			t.Errorf("PopFront: %+v", o)
		}
		if _, err := ints.PopFront(ctx); !errors.Is(err, collections.ErrTypeMismatch) || !errors.Is(err, collections.ErrNotApplied) || ints.Len() != 1 {
			t.Errorf("PopFront of a string: %v, %d left", err, ints.Len())
		}

		queue := mustOpen[*collections.PriorityQueue[int, string, any]](t)(collections.NewPriorityQueue[int, string, any](net.Node(0), "q"))
		mustWrite[any](t)(queue.Push(t.Context(), 2, "other", "two"))
		jobs := mustOpen[*jobQueue](t)(collections.NewPriorityQueue[int, string, int](net.Node(1), "q"))
		mustWrite[int](t)(jobs.Push(ctx, 1, "job", 1))
		if _, err := jobs.PopMax(ctx); !errors.Is(err, collections.ErrTypeMismatch) || jobs.Len() != 2 {
			t.Errorf("PopMax of a string: %v, %d left", err, jobs.Len())
		}
		if e := mustTake(t, jobs, time.Minute).Entry(); e.Value != 1 {
			t.Errorf("Take: %+v", e)
		}
	})
}

func TestAddJSONNumbers(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx, m, ints := t.Context(), openJSONValues(t, net.Node(0)), mapOf[int64](t, net.Node(1))
		mustWrite[text](t)(m.Add(t.Context(), `"n"`, `0`))
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() { mustWrite[text](t)(m.Add(ctx, `"n"`, `9007199254740993`)) })
			wg.Go(func() { mustWrite[int64](t)(ints.Add(ctx, "n", 1)) })
		}
		wg.Wait()
		checkStored(t, m, `"n"`, `90071992547409940`)
		if _, err := ints.Add(ctx, "n", math.MaxInt64); !errors.Is(err, collections.ErrOverflow) {
			t.Errorf("Add beyond int64: %v", err)
		}
		if _, err := m.Add(ctx, `"n"`, `"1"`); !errors.Is(err, collections.ErrNotNumbers) {
			t.Errorf("Add of a string: %v", err)
		}
		if o := mustWrite[text](t)(m.Add(ctx, `"n"`, `9223372036854775807`)); o.Value != `9313444029402185747` || !o.OK {
			t.Errorf("Add beyond int64 as JSON: %+v", o)
		}
	})
}

// Clients convert values like replicas.
func TestClientsAdoptJSONValues(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx, m := t.Context(), openJSONValues(t, net.Node(0))
		mustWrite[text](t)(m.Put(ctx, `"k"`, `{"sku":"a","n":1,"note":"x"}`))
		orders, err := collections.NewMapClient[string, jsonOrder](net.Node(1), "m")
		checkNoError(t, err)
		defer orders.Close()
		mustWrite[jsonOrder](t)(orders.CompareAndSwap(ctx, "k", jsonOrder{"a", 1}, jsonOrder{"b", 1}))
		mustWrite[jsonOrder](t)(orders.Update(ctx, "k", func(o jsonOrder, _ bool) (jsonOrder, bool) { return jsonOrder{o.SKU, o.N + 1}, true }))
		checkStored(t, m, `"k"`, `{"n":2,"note":"x","sku":"b"}`)

		ints, err := collections.NewMapClient[string, int64](net.Node(1), "m")
		checkNoError(t, err)
		defer ints.Close()
		mustWrite[int64](t)(ints.Add(ctx, "n", math.MaxInt64))
		if _, err := ints.Add(ctx, "n", 1); !errors.Is(err, collections.ErrOverflow) {
			t.Errorf("Add beyond int64: %v", err)
		}
		checkStored(t, m, `"n"`, `9223372036854775807`)

		passive, err := collections.NewMapClient[text, text](net.Node(1), "fresh", bridge.Collections.Passive().(collections.Option))
		checkNoError(t, err)
		defer passive.Close()
		fresh := mustOpen[*collections.Map[string, any]](t)(collections.NewMap[string, any](net.Node(0), "fresh"))
		mustWrite[any](t)(fresh.Put(ctx, "n", 1.5))
		if o := mustWrite[text](t)(passive.Add(ctx, `"n"`, `2`)); o.Value != `3.5` {
			t.Errorf("Add of a passive client: %+v", o)
		}
	})
}
