package collections_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

type counterMap = collections.Map[string, int]

func openCounters(t *testing.T, node *mosaik.Network, opts ...collections.Option) *counterMap {
	t.Helper()
	return mustOpen[*counterMap](t)(collections.NewMap[string, int](node, "m", opts...))
}

func outcomeText[T any](o collections.Outcome[T], err error) (string, error) {
	return fmt.Sprintf("%+v", o), err
}

// Each write is repeated on a member that restored a snapshot after all writes, and returns its first outcome.
func TestIdempotencyKeyCoversEveryWrite(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		type handles struct {
			m *counterMap
			v *collections.Vec[int]
			q *jobQueue
		}
		open := func(i int) handles {
			short := collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 1, MaxEntries: 2}))
			return handles{openCounters(t, net.Node(i), short), mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](net.Node(i), "v", short)), openJobs(t, net.Node(i), short)}
		}
		many := make(map[string]int)
		for i := range 40 { // several batches
			many[fmt.Sprint(i, strings.Repeat("x", 10_000))] = i
		}
		writes := []func(context.Context, handles) (string, error){
			func(ctx context.Context, h handles) (string, error) {
				return outcomeText(h.m.PutAll(ctx, maps.All(many)))
			},
			func(ctx context.Context, h handles) (string, error) { return outcomeText(h.m.Clear(ctx)) },
			func(ctx context.Context, h handles) (string, error) {
				return outcomeText(h.m.CompareAndSwap(ctx, "a", 22, 0))
			},
			func(ctx context.Context, h handles) (string, error) { return outcomeText(h.m.PutIfAbsent(ctx, "a", 1)) },
			func(ctx context.Context, h handles) (string, error) { return outcomeText(h.m.Add(ctx, "a", 10)) },
			func(ctx context.Context, h handles) (string, error) {
				return outcomeText(h.m.Update(ctx, "a", func(n int, _ bool) (int, bool) { return 2 * n, true }))
			},
			func(ctx context.Context, h handles) (string, error) {
				version, err := h.m.Tx(ctx, func(tx *collections.Tx[string, int]) error {
					if tx.Has("paid") {
						return errors.New("paid twice")
					}
					tx.Put("paid", 1)
					return nil
				})
				return fmt.Sprint(version), err
			},
			func(ctx context.Context, h handles) (string, error) { return outcomeText(h.v.Extend(ctx, 1, 2, 3)) },
			func(ctx context.Context, h handles) (string, error) { return outcomeText(h.v.PopFront(ctx)) },
			func(ctx context.Context, h handles) (string, error) { return outcomeText(h.q.Push(ctx, 1, "a", 1)) },
			func(ctx context.Context, h handles) (string, error) {
				return outcomeText(h.q.Enqueue(ctx, intSpec{Key: "b"}))
			},
			func(ctx context.Context, h handles) (string, error) { return outcomeText(h.q.PopMax(ctx)) },
		}
		run := func(h handles) (outcomes []string) {
			for i, write := range writes {
				outcome, err := write(collections.WithIdempotencyKey(t.Context(), fmt.Sprint("key ", i)), h)
				if err != nil {
					t.Fatalf("write %d: %v", i, err)
				}
				outcomes = append(outcomes, outcome)
			}
			return outcomes
		}
		first := run(open(0))
		time.Sleep(5 * time.Second)
		h := open(1)
		for i, outcome := range run(h) {
			if outcome != strings.Replace(first[i], "Duplicate:false", "Duplicate:true", 1) {
				t.Errorf("write %d returned %s and then %s", i, first[i], outcome)
			}
		}
		if got := fmt.Sprint(maps.Collect(h.m.All()), h.v.Len(), jobStates(h.q)); got != "map[a:22 paid:1] 2b ready 0" {
			t.Errorf("the collections hold %s", got)
		}
	})
}

func TestIdempotencyKeyErrorsAndExpiry(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		m, ctx := openCounters(t, net.Node(0), collections.Quota(5)), collections.WithIdempotencyKey(t.Context(), "k")
		mustWrite[int](t)(m.Add(ctx, "a", 1))
		_, other := m.Add(ctx, "a", 2)
		_, tx := m.Tx(ctx, func(*collections.Tx[string, int]) error { return nil })
		if !errors.Is(other, collections.ErrKeyReused) || !errors.Is(tx, collections.ErrKeyReused) {
			t.Errorf("other requests with the key: got %v and %v", other, tx)
		}
		for _, key := range []string{"", strings.Repeat("k", collections.MaxIdempotencyKey+1)} {
			if _, err := m.Add(collections.WithIdempotencyKey(ctx, key), "a", 1); !errors.Is(err, collections.ErrNotApplied) {
				t.Errorf("a key of %d bytes: got %v", len(key), err)
			}
		}

		mustWrite[int](t)(m.Delete(t.Context(), "a"))
		mustWrite[int](t)(m.Put(t.Context(), "bbb", 1))
		time.Sleep(10*time.Minute - time.Second)
		if o := mustWrite[int](t)(m.Add(ctx, "a", 1)); o.Value != 1 || m.Has("a") {
			t.Errorf("a repetition that would exceed the quota returned %+v", o)
		}
		mustWrite[int](t)(m.Clear(t.Context()))
		time.Sleep(time.Second)
		if o := mustWrite[int](t)(m.Add(ctx, "a", 5)); o.Value != 5 {
			t.Errorf("after the key has expired, Add returned %+v", o)
		}
	})
}

// Every member sends every write while the members are partitioned in turn.
func TestConcurrentRepetitionsAreAppliedOnce(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		const writes = 30
		net.SetLinks(testnet.Link{Delay: 20 * time.Millisecond})
		var all []*counterMap
		for _, node := range net.Nodes() {
			all = append(all, openCounters(t, node))
		}
		time.Sleep(3 * time.Second)
		var senders sync.WaitGroup
		for _, m := range all {
			senders.Go(func() {
				for i := 0; i < writes; {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					_, keyed := m.Update(collections.WithIdempotencyKey(ctx, fmt.Sprint(i)), "keyed", func(n int, _ bool) (int, bool) { return n + 1, true })
					_, numbered := m.Add(collections.WithSequence(ctx, "file", uint64(3*(writes-i))), "numbered", 1)
					cancel()
					if keyed == nil && numbered == nil {
						i++
					}
				}
			})
		}
		for i := range 3 {
			time.Sleep(time.Second)
			net.Isolate(i)
			time.Sleep(3 * time.Second)
			net.Heal()
		}
		senders.Wait()
		last, _, err := all[0].LastSequence(t.Context(), "file")
		if got := maps.Collect(all[0].All()); err != nil || last != 3*writes || got["keyed"] != writes || got["numbered"] != writes {
			t.Errorf("the map holds %v, and the last sequence number is %d (%v)", got, last, err)
		}
	})
}

func TestSequenceNumbersDoNotExpire(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		m := openCounters(t, net.Node(0))
		for range 2 {
			for n := range uint64(3) {
				_, err := m.Tx(collections.WithSequence(t.Context(), "orders", n), func(tx *collections.Tx[string, int]) error {
					total, _ := tx.Get("total")
					tx.Put("total", total+1)
					return nil
				})
				checkNoError(t, err)
			}
			time.Sleep(12 * time.Minute)
		}
		if total, _ := m.Get("total"); total != 3 {
			t.Errorf("the total is %d, want 3", total)
		}
	})
}

func TestDeduplicationActivatesAfterAMemberHasCrashed(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		m := openCounters(t, net.Node(0))
		openCounters(t, net.Node(1))
		openCounters(t, net.Node(2))
		net.WaitFor("three voters", func() bool { return m.Status().Group.Voters == 3 })
		net.PowerOff(2)
		mustWrite[int](t)(m.Add(collections.WithIdempotencyKey(t.Context(), "k"), "a", 1))
	})
}
