package collections_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

type text = collections.JSON

// Typed handles and JSON handles on one node share a collection. In the scripts, handle 0 is typed, handle 1 is a JSON
// handle on the same node, and handle 2 is a typed handle on another node.
func TestJSONAndTypedHandlesShareCollection(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		typed, json opener
		text        string
	}{
		"map": {openMap[int, int], openMap[text, text], `
			fill 1 3 | 1=10 2=20
			1 put 2 21 = 20 true | 1=10 2=21
			1 add 3 30 | 1=10 2=21 3=30
			1 cas 3 30 31 = 31 true | 1=10 2=21 3=31
			1 sum 1 5 = 15 true | 1=15 2=21 3=31
			2 delete 1 = 15 true | 2=21 3=31
			1 delete 2 = 21 true | 3=31
			put 3 32 = 31 true | 3=32
			1 clear = 1 true | nothing`},
		"set": {openSet[string], openSet[text], `
			addall a b | a b
			1 add "c" = "c" true | a b c
			1 remove "a" | b c`},
		"vec": {openVec[int], openVec[text], `
			extend 1 2 3 | 1 2 3
			1 push 4 | 1 2 3 4
			1 popfront = 1 true | 2 3 4
			2 pop = 4 true | 2 3
			1 set 0 5 = 2 true | 5 3`},
		"cell": {openCell[int], openCell[text], `
			store 1 | 1
			1 cas 1 2 = 2 true | 2
			1 sum 3 = 5 true | 5
			store 6 = 5 true | 6`},
		"once": {openOnce[int], openOnce[text], `
			store 1 | 1
			1 store 2 = 1 false | 1`},
		"queue": {openQueue[int, string, int], openQueue[text, text, text], `
			pushall 1:a=1 2:b=2 3:c=3 | 1:a=1 2:b=2 3:c=3
			1 push 4:"d"=4 | 1:a=1 2:b=2 3:c=3 4:d=4
			popmax = {4 d 4} true | 1:a=1 2:b=2 3:c=3
			1 popmin = {1 "a" 1} true | 2:b=2 3:c=3
			1 below 3 = 1 true | 3:c=3`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withNet(t, 2, func(t *testing.T, net *testnet.Net) {
				st := &scriptRun{t: t, net: net}
				for i, open := range []opener{c.typed, c.json, c.typed} {
					h, err := open(net.Node(i/2), "x", false)
					if err != nil {
						t.Fatal(err)
					}
					waitOnline(t, h)
					st.all = append(st.all, unquoted{h})
				}
				for step := range strings.Lines(strings.TrimSpace(c.text)) {
					st.step(strings.TrimSpace(step))
				}
			})
		})
	}
}

// unquoted removes JSON quotes from a dump, so that JSON handles and typed handles can be compared.
type unquoted struct{ driver }

func (u unquoted) dump() (string, error) {
	s, err := u.driver.dump()
	return strings.ReplaceAll(s, `"`, ""), err
}

func jsonMap(t *testing.T, net *testnet.Net, node int, opts ...collections.Option) *collections.Map[text, text] {
	t.Helper()
	return mustOpen[*collections.Map[text, text]](t)(collections.NewMap[text, text](net.Node(node), "m", opts...))
}

// Watch, Tx and Update on one handle see the writes of the other handle.
func TestJSONAndTypedHandlesInteroperate(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		typed, json := intMap(t, net.Node(0), "m"), jsonMap(t, net, 0)
		mustWrite[int](t)(typed.Put(t.Context(), 1, 10))
		var seen []string
		from := collections.Version(0)
		for c := range json.Watch(t.Context(), 0) {
			seen, from = append(seen, c.Kind.String()+" "+string(c.Key+c.New)), c.Resume
			break
		}
		if _, err := json.Tx(t.Context(), func(tx *collections.Tx[text, text]) error {
			v, _ := tx.Get("1")
			tx.Put("2", v+"0")
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		mustWrite[text](t)(json.Update(t.Context(), "1", func(v text, _ bool) (text, bool) { return v + "1", true }))
		mustWrite[int](t)(typed.Update(t.Context(), 1, func(v int, _ bool) (int, bool) { return v + 1, true }))
		checkEntries(t, typed.All(), map[int]int{1: 102, 2: 100})
		for c := range json.Watch(t.Context(), from) {
			seen = append(seen, c.Kind.String()+" "+string(c.Key+c.New))
			if len(seen) == 4 {
				break
			}
		}
		if want := []string{"put 110", "put 2100", "put 1101", "put 1102"}; !slices.Equal(seen, want) {
			t.Errorf("the JSON handle saw %q, want %q", seen, want)
		}

		// A transaction must write through its own handle. A write through the other handle aborts it.
		_, err := json.Tx(t.Context(), func(*collections.Tx[text, text]) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		set := mustOpen[*collections.Set[int]](t)(collections.NewSet[int](net.Node(0), "s"))
		jsonSet := mustOpen[*collections.Set[text]](t)(collections.NewSet[text](net.Node(0), "s"))
		_, err = set.Tx(t.Context(), func(ctx context.Context, tx *collections.Set[int]) error {
			_, err := jsonSet.Add(ctx, "1")
			return err
		})
		if !errors.Is(err, collections.ErrNotApplied) || set.Len() != 0 {
			t.Errorf("a write through another handle: %v, %d elements", err, set.Len())
		}
	})
}

// Both typed handles and JSON handles can claim jobs.
func TestJSONAndTypedHandlesClaimJobs(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		typed := openJobs(t, net.Node(0))
		json := mustOpen[*collections.PriorityQueue[text, text, text]](t)(collections.NewPriorityQueue[text, text, text](net.Node(0), "jobs"))
		mustWrite[int](t)(typed.Push(t.Context(), 2, "b", 20))
		mustWrite[text](t)(json.Push(t.Context(), "1", `"a"`, "10"))
		job, err := json.Take(t.Context(), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		if e := job.Entry(); e != (collections.Entry[text, text, text]{Priority: "2", Key: `"b"`, Value: "20"}) {
			t.Errorf("took %+v", e)
		}
		other := mustTake(t, typed, time.Second)
		if e := other.Entry(); e.Key != "a" || e.Value != 10 {
			t.Errorf("took %+v", e)
		}
		if err := errors.Join(job.Done(t.Context()), other.Return(t.Context(), time.Hour)); err != nil {
			t.Fatal(err)
		}
		if got := jobStates(typed); got != "a delayed 1" {
			t.Errorf("the queue has %q", got)
		}
	})
}

// A JSON handle gets the priority type from the schema, even if it only watches.
func TestWatchQueueAsJSON(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		mustWrite[int](t)(openJobs(t, net.Node(0)).Push(t.Context(), 2, "b", 20))
		r := mustOpen[*collections.PriorityQueueReader[text, text, text]](t)(collections.NewPriorityQueueReader[text, text, text](net.Node(1), "jobs"))
		for c := range r.Watch(t.Context(), 0) {
			if c.New != (collections.Entry[text, text, text]{Priority: "2", Key: `"b"`, Value: "20"}) {
				t.Errorf("got %+v", c.New)
			}
			break
		}
	})
}

// Handles can be opened and closed in any order. A typed handle reads what was written while no typed handle was open,
// even if the node's first handle was a JSON handle.
func TestReopenTypedHandleWithJSONHandleOpen(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		other := intMap(t, net.Node(1), "m")
		mustWrite[int](t)(other.Put(t.Context(), 1, 1))
		json := jsonMap(t, net, 0)
		want := map[int]int{1: 1}
		for i := 2; i < 6; i++ {
			typed, err := collections.NewMap[int, int](net.Node(0), "m")
			if err != nil {
				t.Fatal(err)
			}
			waitOnline(t, typed)
			for k, v := range want {
				if got, ok := typed.Get(k); !ok || got != v {
					t.Errorf("handle %d: %d has %d, %v", i, k, got, ok)
				}
			}
			want[i] = i
			mustWrite[int](t)(typed.Put(t.Context(), i, i))
			checkEntries(t, typed.All(), want)
			if err := typed.Close(); err != nil {
				t.Fatal(err)
			}
			want[1] = 10 * i
			waitVersion(t, mustWrite[int](t)(other.Put(t.Context(), 1, want[1])).Version, json)
		}
		if v, ok := json.Get("1"); !ok || v != "50" {
			t.Errorf("the JSON handle has %q, %v", v, ok)
		}
	})
}

// Two versions of a value type work together on one node as they do on separate nodes.
func TestTwoVersionsOfATypeOnOneNode(t *testing.T) {
	t.Parallel()
	type before = priceOld
	type after = priceNew
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		first := mustOpen[*collections.Map[string, before]](t)(collections.NewMap[string, before](net.Node(0), "m"))
		mustWrite[before](t)(first.Put(t.Context(), "a", before{1}))
		second := mustOpen[*collections.Map[string, after]](t)(collections.NewMap[string, after](net.Node(0), "m"))
		mustWrite[after](t)(second.Put(t.Context(), "b", after{2, "x"}))
		checkEntries(t, first.All(), map[string]before{"a": {1}, "b": {2}})
		if got := maps.Collect(second.All()); !maps.Equal(got, map[string]after{"a": {Cents: 1}, "b": {2, "x"}}) {
			t.Errorf("the later version has %v", got)
		}
		if v, ok := first.Get("b"); !ok || v.Cents != 2 {
			t.Errorf("b is %v, %v", v, ok)
		}
		if v, ok := second.Get("a"); !ok || v.Cents != 1 {
			t.Errorf("a is %v, %v", v, ok)
		}
	})
}

// A typed handle declares its types in the background. A JSON handle on its node can write before that has finished.
func TestJSONHandleWritesBeforeDeclaration(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Put", "Update"} {
		t.Run(method, func(t *testing.T) {
			withNet(t, 1, func(t *testing.T, net *testnet.Net) {
				typed, typedErr := collections.NewMap[int, int](net.Node(0), "m")
				json, jsonErr := collections.NewMap[text, text](net.Node(0), "m")
				if err := errors.Join(typedErr, jsonErr); err != nil {
					t.Fatal(err)
				}
				defer typed.Close()
				defer json.Close()
				if method == "Put" {
					mustWrite[text](t)(json.Put(t.Context(), "1", "10"))
				} else {
					mustWrite[text](t)(json.Update(t.Context(), "1", func(text, bool) (text, bool) { return "10", true }))
				}
				checkEntries(t, typed.All(), map[int]int{1: 10})
			})
		})
	}
}

// An empty write sends no command, so it does not wait for the declaration of a typed handle, which needs a quorum.
func TestEmptyJSONWritesNeedNoQuorum(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		node, three := net.Node(0), collections.ExpectMembers(3)
		_, typedMapErr := collections.NewMap[string, int](node, "m", three)
		_, typedQueueErr := collections.NewPriorityQueue[int, string, int](node, "q", three)
		m, mapErr := collections.NewMap[text, text](node, "m", three)
		q, queueErr := collections.NewPriorityQueue[text, text, text](node, "q", three)
		checkNoError(t, errors.Join(typedMapErr, typedQueueErr, mapErr, queueErr))
		start := time.Now()
		_, putErr := m.PutAll(t.Context(), maps.All(map[text]text{}))
		_, enqueueErr := q.Enqueue(t.Context())
		if took := time.Since(start); putErr != nil || enqueueErr != nil || took > 0 {
			t.Errorf("after %v, PutAll returned %v, and Enqueue %v", took, putErr, enqueueErr)
		}
	})
}

// An empty write on a new client returns the version of the collection.
func TestEmptyWriteOfClientHasVersion(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		m := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(0), "m"))
		written := mustWrite[int](t)(m.Put(t.Context(), 1, 1))
		client, err := collections.NewMapClient[int, int](net.Node(1), "m")
		checkNoError(t, err)
		if empty := mustWrite[int](t)(client.PutAll(t.Context(), maps.All(map[int]int{}))); empty.Version < written.Version {
			t.Errorf("the version is %d, want at least %d", empty.Version, written.Version)
		}
	})
}

func TestClosedJSONHandleWithoutTypes(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		json, err := collections.NewMap[text, text](net.Node(0), "m")
		checkNoError(t, err)
		checkNoError(t, json.Close())
		if _, err := json.Put(t.Context(), "1", "10"); !errors.Is(err, collections.ErrClosed) || !errors.Is(err, collections.ErrNotApplied) {
			t.Fatalf("Put returned %v", err)
		}
	})
}
