package collections_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

type (
	counterClient = collections.MapClient[string, int]
	jobClient     = collections.PriorityQueueClient[int, string, int]
)

// anyClient holds the methods that all clients have.
type anyClient interface {
	When() *collections.ClientWhen
	Connection() collections.Connection
	Close() error
}

// mustConnect is mustOpen for a client.
//
//go:noinline
func mustConnect[C anyClient](t *testing.T) func(C, error) C {
	return func(c C, err error) C {
		t.Helper()
		checkNoError(t, err)
		t.Cleanup(func() { c.Close() })
		ctx, cancel := context.WithTimeout(t.Context(), onlineTimeout)
		defer cancel()
		checkNoError(t, c.When().Online(ctx))
		return c
	}
}

func connectCounters(t *testing.T, node *mosaik.Network, opts ...collections.Option) *counterClient {
	t.Helper()
	return mustConnect[*counterClient](t)(collections.NewMapClient[string, int](node, "m", opts...))
}

func connectJobs(t *testing.T, node *mosaik.Network, opts ...collections.Option) *jobClient {
	t.Helper()
	return mustConnect[*jobClient](t)(collections.NewPriorityQueueClient[int, string, int](node, "jobs", opts...))
}

// localAndRemote runs a test with a client on the node of the replica, and with a client on another node.
func localAndRemote(t *testing.T, do func(t *testing.T, member, client *mosaik.Network)) {
	for i, name := range []string{"local", "remote"} {
		t.Run(name, func(t *testing.T) {
			withNet(t, 2, func(t *testing.T, net *testnet.Net) { do(t, net.Node(0), net.Node(i)) })
		})
	}
}

// expect returns a function that compares the results of a call, without a final nil error, with want.
//
//go:noinline
func expect(t *testing.T, want string) func(...any) {
	return func(results ...any) {
		t.Helper()
		if n := len(results) - 1; results[n] == nil {
			results = results[:n]
		}
		if got := strings.TrimSpace(fmt.Sprintln(results...)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// brief drops the version of an outcome.
func brief[T any](o collections.Outcome[T], err error) (T, bool, error) { return o.Value, o.OK, err }

func collect[T any](items iter.Seq2[T, error]) (all []T, err error) {
	for item, err := range items {
		if err != nil {
			return all, err
		}
		all = append(all, item)
	}
	return all, nil
}

func checkIs(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Errorf("got the error %v, want it to match %q", err, target)
		}
	}
}

func TestMapClient(t *testing.T) {
	t.Parallel()
	localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
		ctx, m := t.Context(), openCounters(t, member)
		c := connectCounters(t, client)
		expect(t, fmt.Sprint(collections.Connection{Online: true, Member: member.ID(), Local: member == client}))(c.Connection())
		expect(t, "0 false")(c.Get(ctx, "a"))
		expect(t, "0 false")(brief(c.Put(ctx, "a", 1)))
		expect(t, "1 false")(brief(c.PutIfAbsent(ctx, "a", 2)))
		expect(t, "3 true")(brief(c.Add(ctx, "a", 2)))
		expect(t, "3 false")(brief(c.CompareAndSwap(ctx, "a", 1, 4)))
		expect(t, "4 true")(brief(c.CompareAndSwap(ctx, "a", 3, 4)))
		expect(t, "8 true")(brief(c.Update(ctx, "a", func(v int, _ bool) (int, bool) { return 2 * v, true })))
		expect(t, "3 true")(brief(c.PutAll(ctx, maps.All(map[string]int{"b/1": 1, "b/2": 2, "c": 3}))))
		expect(t, "8 true")(m.Get("a"))
		expect(t, "[{b/1 1} {b/2 2}]")(collect(c.Prefix(ctx, "b/")))
		expect(t, "[{b/2 2} {c 3}]")(collect(c.Range(ctx, "b/2", "")))
		page, err := c.Page(ctx, collections.PageQuery[string]{After: new("a"), Prefix: new("b"), Limit: 1})
		expect(t, fmt.Sprint("[{b/1 1}] true ", m.Version()))(page.Items, page.More, page.Version, err)

		mustWrite[int](t)(c.Put(ctx, "brief", 1, collections.TTL(time.Second)))
		time.Sleep(2 * time.Second)
		expect(t, "false")(c.Has(ctx, "brief"))

		var export bytes.Buffer
		checkNoError(t, c.Export(ctx, &export))
		expect(t, "4 true")(brief(c.Clear(ctx)))
		expect(t, "4 true")(brief(c.Import(ctx, &export)))
		s, err := c.Status(ctx)
		expect(t, "map 4 true 1")(s.Kind, s.Len, s.Deduplicates, len(s.Group.Members)+map[bool]int{false: 1}[member == client], err)

		keyed := collections.WithIdempotencyKey(ctx, "k")
		expect(t, "9 true")(brief(c.Add(keyed, "a", 1)))
		expect(t, "9 true")(brief(m.Add(keyed, "a", 1)))
		_, err = c.Add(keyed, "a", 2)
		checkIs(t, err, collections.ErrKeyReused)
		for range 2 {
			expect(t, "10 true")(brief(c.Add(collections.WithSequence(ctx, "s", 7), "a", 1)))
		}
		expect(t, "7 true")(c.LastSequence(ctx, "s"))
		_, err = c.Put(ctx, strings.Repeat("k", 4<<20), 1)
		checkIs(t, err, groups.ErrTooLarge)

		checkNoError(t, c.Close())
		_, _, err = c.Get(ctx, "a")
		checkIs(t, err, collections.ErrClosed)
	})
}

func TestApplyIsAtomic(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		type write = collections.MapWrite[string, int]
		ctx, m := t.Context(), openCounters(t, net.Node(0))
		for _, apply := range []func(context.Context, write) (collections.Outcome[string], error){m.Apply, connectCounters(t, net.Node(1)).Apply} {
			mustWrite[int](t)(m.Clear(ctx))
			mustWrite[int](t)(m.Put(ctx, "a", 1))
			w := write{
				If:     []collections.Condition[string, int]{{Key: "b", Absent: true}, {Key: "a", Value: 2}},
				Put:    []collections.MapPut[string, int]{{Key: "b", Value: 1}, {Key: "c", Value: 2, TTL: time.Second}},
				Delete: []string{"a"},
			}
			expect(t, "a false")(brief(apply(ctx, w)))
			checkEntries(t, m.All(), map[string]int{"a": 1})
			w.If[1].Value = 1
			expect(t, "true")(brief(apply(ctx, w)))
			checkEntries(t, m.All(), map[string]int{"b": 1, "c": 2})
			expect(t, "b false")(brief(apply(ctx, w)))
			time.Sleep(2 * time.Second)
			checkEntries(t, m.All(), map[string]int{"b": 1})
		}
	})
}

func TestClientsOfOtherKinds(t *testing.T) {
	t.Parallel()
	localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
		ctx := t.Context()
		sets, vecs := collections.DefineSet[string]("s"), collections.DefineVec[int]("v", collections.Bounded(4))
		cells, onces := collections.DefineCell[int]("c"), collections.DefineOnce[int]("o")
		for _, h := range []handle{must(sets.Writer(member)), must(vecs.Writer(member)), must(cells.Writer(member)), must(onces.Writer(member))} {
			defer h.Close()
		}

		set := mustConnect[*collections.SetClient[string]](t)(sets.Client(client))
		expect(t, "3 true")(brief(set.AddAll(ctx, "b", "a", "c")))
		expect(t, "b true")(brief(set.Remove(ctx, "b")))
		expect(t, "true")(set.Has(ctx, "a"))
		expect(t, "[a c]")(collect(set.All(ctx)))

		vec := mustConnect[*collections.VecClient[int]](t)(vecs.Client(client))
		expect(t, "5 true")(brief(vec.Extend(ctx, 0, 1, 2, 3, 4)))
		expect(t, "4 true")(vec.Back(ctx))
		expect(t, "2 false")(brief(vec.CompareAndSwap(ctx, 1, 7, 8)))
		for range 2 {
			expect(t, "8 true")(brief(vec.CompareAndSwap(collections.WithIdempotencyKey(ctx, "k"), 1, 2, 8)))
		}
		expect(t, "1 true")(brief(vec.CompareAndRemove(ctx, 0, 1)))
		page, err := vec.Page(ctx, 1, 1)
		expect(t, "[{1 3}] true 2")(page.Items, page.More, page.Next, err)
		expect(t, "[{0 8} {1 3} {2 4}]")(collect(vec.All(ctx)))

		cell := mustConnect[*collections.CellClient[int]](t)(cells.Client(client))
		expect(t, "2 false")(brief(cell.Add(ctx, 2)))
		expect(t, "2 true")(cell.Load(ctx))

		once := mustConnect[*collections.OnceClient[int]](t)(onces.Client(client))
		time.AfterFunc(time.Second, func() { once.Store(ctx, 5) })
		expect(t, "5")(once.Wait(ctx))
		expect(t, "5 false")(brief(once.Store(ctx, 6)))
	})
}

// Pages are limited by count and by size, and a loop over them sees each key once.
func TestClientPages(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		m := mustOpen[*collections.Map[int, string]](t)(collections.NewMap[int, string](net.Node(0), "m"))
		c := mustConnect[*collections.MapClient[int, string]](t)(collections.NewMapClient[int, string](net.Node(1), "m"))
		mustWrite[int](t)(m.PutAll(ctx, func(yield func(int, string) bool) {
			for i := -6; i < 2500 && yield(i, strings.Repeat("x", max(min(-i, 1), 0)*900_000)); i++ {
			}
		}))
		page, err := c.Page(ctx, collections.PageQuery[int]{})
		expect(t, "5 true")(len(page.Items), page.More, err)
		page, err = c.Page(ctx, collections.PageQuery[int]{After: new(-1), To: new(2000)})
		expect(t, "1000 0 true")(len(page.Items), page.Items[0].Key, page.More, err)
		next := -6
		for e, err := range c.All(ctx) {
			if err != nil || e.Key != next {
				t.Fatalf("got the key %d and the error %v, want the key %d", e.Key, err, next)
			}
			next++
		}
		changes, err := collect(c.Changes(ctx, 0))
		expect(t, "2500 2506")(next, len(changes), err)
	})
}

func TestQueueClientListings(t *testing.T) {
	t.Parallel()
	localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
		ctx, q := t.Context(), openJobs(t, member)
		c := connectJobs(t, client)
		jobs := numberedJobs(2100)
		for i := range jobs {
			jobs[i].Priority = i % 3
		}
		expect(t, "2100 true")(brief(c.Enqueue(ctx, jobs...)))
		for range 2 {
			checkNoError(t, must(c.Take(ctx, time.Second)).Fail(ctx, collections.Permanent(errors.New("broken"))))
		}
		if got := must(collect(c.Jobs(ctx))); !slices.Equal(got, slices.Collect(q.Jobs())) {
			t.Error("Jobs differs from the replica")
		}
		if got := must(collect(c.Ascend(ctx))); !slices.Equal(got, slices.Collect(q.Ascend())) {
			t.Error("Ascend differs from the replica")
		}
		if got := must(collect(c.FailedJobs(ctx))); len(got) != 2 || !slices.Equal(got, slices.Collect(q.FailedJobs())) {
			t.Errorf("FailedJobs returned %v", got)
		}
		page := must(c.Page(ctx, collections.JobQuery{State: new(collections.JobReady), Limit: 1}))
		expect(t, "00008 3")(page.Items[0].Entry.Key, page.Next)
		mustWrite[int](t)(c.Remove(ctx, "00008"))
		expect(t, "00011")(must(c.Page(ctx, collections.JobQuery{Cursor: page.Cursor, Limit: 1})).Items[0].Entry.Key)
		expect(t, "00014")(must(c.Page(ctx, collections.JobQuery{Skip: page.Next, Limit: 1})).Items[0].Entry.Key)
		expect(t, "broken")(must(c.Lookup(ctx, "00002")).Value.LastError)
		expect(t, "{0 00000 0} true")(c.Min(ctx))

		expect(t, "1 false")(brief(c.PushIf(ctx, nil, 0, 9, "00001", 7)))
		expect(t, "1 true")(brief(c.PushIf(ctx, new(1), 0, 9, "00001", 7)))
		expect(t, "{9 00001 7} true")(brief(c.PopMax(ctx)))
		must(c.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 3}))
		expect(t, "3")(must(c.Policy(ctx)).MaxAttempts)
		expect(t, "2 true")(brief(c.PurgeFailed(ctx)))
	})
}

// A member needs no Go types. Clients declare theirs through it, and see the versions of the type like replicas.
func TestClientTypes(t *testing.T) {
	t.Parallel()
	type v1 = priceOld
	type v2 = priceNew
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx, client := t.Context(), net.Node(1)
		jsonMap(t, net, 0, collections.Voter(), collections.Quota(100))
		untyped := mustConnect[*collections.MapClient[text, text]](t)(collections.NewMapClient[text, text](client, "m"))
		expect(t, "false")(untyped.Has(ctx, `"a"`))
		expect(t, "[]")(collect(untyped.All(ctx)))
		_, err := untyped.Put(ctx, `"a"`, `1`)
		checkIs(t, err, collections.ErrNotApplied)

		before := mustConnect[*collections.MapClient[string, v1]](t)(collections.NewMapClient[string, v1](client, "m"))
		after := mustConnect[*collections.MapClient[string, v2]](t)(collections.NewMapClient[string, v2](client, "m"))
		mustWrite[v1](t)(before.Put(ctx, "a", v1{1}))
		expect(t, "{2 3} true")(brief(after.CompareAndSwap(ctx, "a", v2{1, ""}, v2{2, "3"})))
		expect(t, "{4} true")(brief(before.Update(ctx, "a", func(v v1, _ bool) (v1, bool) { return v1{2 * v.Cents}, true })))
		expect(t, `{"Cents":4,"From":"3"} true`)(untyped.Get(ctx, `"a"`))
		mustWrite[text](t)(untyped.Put(ctx, `"b"`, `{"Cents":5,"From":"6"}`))
		expect(t, "{5 6} true")(after.Get(ctx, "b"))
		_, err = after.Put(ctx, strings.Repeat("k", 100), v2{})
		checkIs(t, err, collections.ErrQuotaExceeded, collections.ErrNotApplied)

		wrong := must(collections.NewMapClient[string, string](client, "m"))
		defer wrong.Close()
		checkIs(t, wrong.When().Online(ctx), collections.ErrTypeMismatch)
		_, _, err = wrong.Get(ctx, "a")
		checkIs(t, err, collections.ErrTypeMismatch)
		_, err = wrong.Put(ctx, "a", "x")
		checkIs(t, err, collections.ErrTypeMismatch, collections.ErrNotApplied)
	})
}

func TestClientWithGoTypesOnJSONValues(t *testing.T) {
	t.Parallel()
	type order = priceOld
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		m := mustOpen[*collections.Map[string, any]](t)(collections.NewMap[string, any](net.Node(0), "m"))
		mustWrite[any](t)(m.Put(ctx, "a", map[string]any{"Cents": 1, "other": true}))
		c := mustConnect[*collections.MapClient[string, order]](t)(collections.NewMapClient[string, order](net.Node(1), "m"))
		expect(t, "{2} true")(brief(c.CompareAndSwap(ctx, "a", order{1}, order{2})))
		expect(t, "map[Cents:2 other:true] true")(m.Get("a"))
		expect(t, "2 false")(brief(connectCounters(t, net.Node(1)).Add(ctx, "n", 2)))
	})
}

// Clients are not members, and all clients of a node share one link.
func TestManyClientsChangeNoMembership(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		m := openCounters(t, net.Node(0))
		for i := range 1000 {
			mustWrite[int](t)(connectCounters(t, net.Node(1+i%2)).Add(t.Context(), "n", 1))
		}
		n, _ := m.Get("n")
		expect(t, "1000 1 []")(n, len(m.Status().Group.Members), net.Node(1).Discovery().Me().Groups())
	})
}

// A client moves to the replica of its own node when that is opened, and away when it is closed.
func TestClientPrefersLocalThenNearMember(t *testing.T) {
	t.Parallel()
	withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
		for _, far := range []int{0, 2} {
			net.SetLink(3, far, testnet.Link{Delay: 40 * time.Millisecond})
			net.SetLink(far, 3, testnet.Link{Delay: 40 * time.Millisecond})
		}
		openMembers(t, net, collections.NewMap[string, int])
		time.Sleep(10 * time.Second) // heartbeats measure the round-trip times
		c := connectCounters(t, net.Node(3))
		expect(t, "1")(net.IndexOf(c.Connection().Member))
		local := openCounters(t, net.Node(3), collections.Observer())
		net.WaitFor("the client uses the local replica", func() bool { return c.Connection().Local })
		checkNoError(t, local.Close())
		expect(t, "1 false")(brief(c.Add(t.Context(), "n", 1)))
	})
}

// Concurrent writes share requests, and each still gets its own result and is checked against the quota. The results are
// too large for one response.
func TestClientBatchesConcurrentWrites(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		const n, size = 24, 700_000
		net.SetLinks(testnet.Link{Delay: time.Millisecond})
		ctx := t.Context()
		m := mustOpen[*collections.Map[int, string]](t)(collections.NewMap[int, string](net.Node(0), "m"))
		c := mustConnect[*collections.MapClient[int, string]](t)(collections.NewMapClient[int, string](net.Node(1), "m"))
		concurrently := func(do func(i int)) {
			var writers sync.WaitGroup
			for i := range n {
				writers.Go(func() { do(i) })
			}
			writers.Wait()
		}
		mustWrite[int](t)(c.Clear(ctx))
		concurrently(func(i int) { must(m.Put(ctx, i, strings.Repeat("x", size+i))) })
		concurrently(func(i int) {
			out, err := c.Delete(ctx, i)
			expect(t, fmt.Sprint(size+i))(len(out.Value), err)
		})

		awaitQuota(mustOpen[*collections.Map[int, string]](t)(collections.NewMap[int, string](net.Node(0), "m", collections.Quota(10_500))), 10_500)
		time.Sleep(time.Second)
		var stored atomic.Int32
		concurrently(func(i int) {
			if _, err := c.Put(ctx, i, strings.Repeat("x", 1000)); err == nil {
				stored.Add(1)
			} else {
				checkIs(t, err, collections.ErrQuotaExceeded, collections.ErrNotApplied)
			}
		})
		expect(t, "10 10")(stored.Load(), m.Len())
	})
}
