package collections_test

import (
	"context"
	"errors"
	"math/big"
	"net/netip"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/testnet"
)

type amountMap = collections.Map[exportedKey, exportedValue]

// amountOf returns a value that has n in a big.Int, behind a pointer, in a slice and in a map.
func amountOf(n int64) exportedValue {
	return exportedValue{Int: *big.NewInt(n), Rat: big.NewRat(n, 1), Bytes: []byte{byte(n)}, Names: map[int64]string{n: ""}}
}

// increment modifies the memory to which v refers.
func increment(v exportedValue) exportedValue {
	v.Int.Bits()[0]++
	v.Rat.Add(v.Rat, big.NewRat(1, 1))
	v.Bytes[0]++
	clear(v.Names)
	v.Names[v.Int.Int64()] = ""
	return v
}

func checkAmount(t *testing.T, what string, v exportedValue, want int64) {
	t.Helper()
	if _, ok := v.Names[want]; !ok || v.Int.Int64() != want || v.Rat.Num().Int64() != want || v.Bytes[0] != byte(want) {
		t.Errorf("%s: got %v, %v, %v and %v, want %d", what, &v.Int, v.Rat, v.Bytes, v.Names, want)
	}
}

func present[T any](v T, _ bool) T { return v }

// A value that is modified in place counts once if it is written, and not at all otherwise.
func TestChangeInPlace(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		ctx, key := t.Context(), exportedKey{}
		var maps []*amountMap
		for _, node := range net.Nodes() {
			maps = append(maps, must(collections.NewMap[exportedKey, exportedValue](node, "m", collections.ExpectMembers(3))))
		}
		check := func(what string, want int64) {
			for _, m := range maps {
				checkNoError(t, m.Strong(ctx))
				checkAmount(t, what, present(m.Get(key)), want)
			}
			synctest.Wait() // the reads build the index
		}
		transact := func(m *amountMap, result error) error {
			return errorOf(m.Tx(ctx, func(tx *collections.Tx[exportedKey, exportedValue]) error {
				tx.Put(key, increment(present(tx.Get(key))))
				return result
			}))
		}
		must(maps[0].Put(ctx, key, amountOf(100)))
		check("Put", 100)
		checkIs(t, transact(maps[0], errors.New("abort")), collections.ErrNotApplied)
		check("an aborted Tx", 100)
		increment(present(maps[1].Get(key)))
		check("Get", 100)

		net.Isolate(0)
		time.Sleep(30 * time.Second)
		checkIs(t, errorOf(maps[0].Put(ctx, key, increment(present(maps[0].Get(key))))), collections.ErrNotApplied)
		net.Heal()
		checkNoError(t, maps[0].When().Online(ctx)) // the dial backoff can exceed the timeout of a write
		must(maps[0].Put(ctx, key, increment(present(maps[0].Get(key)))))
		check("a retried Get and Put", 101)

		var wg sync.WaitGroup
		for _, m := range maps {
			wg.Go(func() {
				for range 10 {
					must(m.Update(ctx, key, func(v exportedValue, _ bool) (exportedValue, bool) { return increment(v), true }))
					must(0, transact(m, nil))
				}
			})
		}
		wg.Wait()
		check("concurrent Update and Tx", 161)
	})
}

func TestCallerOwnsValues(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx, node, key := t.Context(), net.Node(0), exportedKey{}
		m, client := mapOf[[]byte](t, node), must(collections.NewMapClient[string, []byte](node, "m"))
		cell, vec := must(collections.NewCell[exportedValue](node, "c")), must(collections.NewVec[exportedValue](node, "v"))
		queue := must(collections.NewPriorityQueue[float64, exportedKey, exportedValue](node, "q"))
		log, logClient := must(collections.NewLog[[]byte](node, "l")), must(collections.NewLogClient[[]byte](node, "l"))
		must(m.Put(ctx, "k", []byte{1}))
		must(cell.Store(ctx, amountOf(1)))
		must(vec.PushBack(ctx, amountOf(1)))
		must(queue.Push(ctx, 0, key, amountOf(1)))
		must(log.Append(ctx, []byte{1}))
		modify := func(read string, value []byte) {
			if value[0] != 1 {
				t.Errorf("%s returns a value that another caller has modified", read)
			}
			value[0]++
		}
		for range 3 {
			modify("Map.Get", present(m.Get("k")))
			modify("Map.PutIfAbsent", must(m.PutIfAbsent(ctx, "k", nil)).Value)
			modify("MapClient.Lookup", must(client.Lookup(ctx, "k")).Value)
			modify("Cell.Load", present(cell.Load()).Bytes)
			modify("Vec.Get", present(vec.Get(0)).Bytes)
			for _, v := range m.All() {
				modify("Map.All", v)
			}
			for c := range m.Watch(ctx, 0) {
				modify("Map.Watch", c.New)
				break
			}
			for item := range log.Tail(ctx, collections.Position{}) {
				modify("Log.Tail", item.Value)
				break
			}
			for item := range logClient.Tail(ctx, collections.Position{}) {
				modify("LogClient.Tail", item.Value)
				break
			}
			job := must(queue.Take(ctx, time.Minute))
			modify("PriorityQueue.Take", job.Entry().Value.Bytes)
			checkNoError(t, job.Fail(ctx, context.DeadlineExceeded))
			synctest.Wait() // the reads build the indexes
		}
		clear(m.Status().Values)
		if m.Status().Values[0] == "" {
			t.Error("Status shares its types with the replica")
		}
	})
}

// ShareValues affects only its own handle. The indexes of both handles follow all changes.
func TestShareValues(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		sharing, owning := must(collections.NewMap[string, []byte](net.Node(0), "m", collections.ShareValues())), mapOf[[]byte](t, net.Node(0))
		check := func(want string) {
			t.Helper()
			for _, m := range []*collections.Map[string, []byte]{sharing, owning} {
				has := m.Has("k")
				synctest.Wait() // the read builds the index
				v, ok := m.Get("k")
				if string(v) != want || ok != (want != "") || has != ok {
					t.Fatalf("Get returns %q and %v, and Has returns %v; want %q", v, ok, has, want)
				}
				if ok && (&v[0] == &present(m.Get("k"))[0]) != (m == sharing) {
					t.Errorf("two reads share their memory: got %v, want %v", m != sharing, m == sharing)
				}
			}
		}
		for _, remove := range []func(){
			func() { must(owning.Delete(ctx, "k")) },
			func() { must(owning.Clear(ctx)) },
			func() { time.Sleep(time.Minute + time.Millisecond) },
		} {
			for _, value := range []string{"first", "second"} {
				must(owning.Put(ctx, "k", []byte(value), collections.TTL(time.Minute)))
				check(value)
			}
			remove()
			check("")
		}
	})
}

func TestHasReferences(t *testing.T) {
	t.Parallel()
	type deadline time.Time
	for want, values := range map[bool][]any{
		false: {0, "", exportedKey{}, color{}, time.Time{}, deadline{}, [2]netip.Addr{}, netip.Prefix{}, netip.AddrPort{}, [0]func(){}},
		true:  {[]byte{}, map[int]int{}, new(int), new(time.Time), big.Int{}, [1]any{}, exportedValue{}},
	} {
		for _, v := range values {
			if got := coding.HasReferences(reflect.TypeOf(v)); got != want {
				t.Errorf("%T: got %v, want %v", v, got, want)
			}
		}
	}
}

func TestHasCopiesNoValue(t *testing.T) {
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		m := mapOf[[]byte](t, net.Node(0))
		must(m.Put(t.Context(), "k", []byte("value")))
		m.Has("k")
		synctest.Wait() // the read builds the index
		if n := testing.AllocsPerRun(1000, func() { m.Has("k") }); n > 0 {
			t.Errorf("Has allocates %v times", n)
		}
	})
}
