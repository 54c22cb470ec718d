package collections_test

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/testnet"
)

func exceedsQuota[T any](t *testing.T, what string) func(T, error) {
	return func(_ T, err error) {
		t.Helper()
		if !errors.Is(err, collections.ErrQuotaExceeded) || !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("%s: got %v, want a rejection by the quota", what, err)
		}
	}
}

// awaitQuota waits until the handle knows the quota.
func awaitQuota(h interface{ Status() collections.Status }, quota int64) {
	for h.Status().Quota != quota {
		time.Sleep(10 * time.Millisecond)
	}
}

// The quota of one writer applies to all writers. A full collection accepts the writes that do not grow it.
func TestQuota(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		type outcome = collections.Outcome[string]
		ctx, value := t.Context(), strings.Repeat("x", 300)
		open := func(i int, opts ...collections.Option) *collections.Map[string, string] {
			return mustOpen[*collections.Map[string, string]](t)(collections.NewMap[string, string](net.Node(i), "m", opts...))
		}
		first := open(0, collections.Quota(1000))
		var writers sync.WaitGroup
		for key := range strings.SplitSeq("abcdefghij", "") {
			writers.Go(func() { first.Put(ctx, key, value) })
		}
		writers.Wait()
		if s := first.Status(); s.Len != 3 || s.Size < 900 || s.Size > 1000 {
			t.Fatalf("ten concurrent writes left %d elements with %d bytes, want 3", s.Len, s.Size)
		}
		mustWrite[int](t)(first.Clear(ctx))

		second := open(1)
		awaitQuota(second, 1000)
		for _, key := range []string{"a", "b", "c"} {
			mustWrite[string](t)(second.Put(ctx, key, value))
		}
		exceedsQuota[outcome](t, "a new key")(second.Put(ctx, "d", value))
		exceedsQuota[outcome](t, "a larger value")(second.Put(ctx, "a", value+value))
		exceedsQuota[outcome](t, "Update")(second.Update(ctx, "a", func(s string, _ bool) (string, bool) { return s + s, true }))
		mustWrite[string](t)(second.Put(ctx, "a", strings.ToUpper(value)))
		if o := mustWrite[string](t)(second.PutIfAbsent(ctx, "a", value+value)); o.OK {
			t.Error("PutIfAbsent replaced a value")
		}
		mustWrite[string](t)(first.Delete(ctx, "a"))
		mustWrite[string](t)(second.Put(ctx, "d", value))

		open(2, collections.Quota(400))
		awaitQuota(first, 400)
		mustWrite[string](t)(first.Put(ctx, "b", "smaller"))
		exceedsQuota[outcome](t, "above a lowered quota")(first.Put(ctx, "e", ""))
		open(2, collections.Quota(0))
		awaitQuota(first, 0)
		mustWrite[string](t)(first.Put(ctx, "e", value+value+value))
	})
}

func TestQuotaOptionKeepsRunTimeChange(t *testing.T) {
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		open := func(quota int64) *collections.Map[string, string] {
			m := mustOpen[*collections.Map[string, string]](t)(collections.NewMap[string, string](net.Node(0), "m", collections.Quota(quota)))
			time.Sleep(time.Minute)
			return m
		}
		checkNoError(t, bridge.Collections.Replica(open(1000)).Configure(t.Context(), collectionadmin.Settings{Revision: 1}))
		m := open(2000)
		if got := m.Status().Quota; got != 2000 {
			t.Errorf("after a change of the option, the quota is %d", got)
		}
		checkNoError(t, bridge.Collections.Replica(m).Configure(t.Context(), collectionadmin.Settings{Revision: 2, Quota: new(int64(5000))}))
		if got := open(2000).Status().Quota; got != 5000 {
			t.Errorf("after a change at run time and a restart, the quota is %d", got)
		}
	})
}

// Workers can drain a queue that is at its quota. A Bounded list at its quota accepts a push that evicts an element of
// the same size.
func TestQuotaOfOtherKinds(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx, value, quota := t.Context(), strings.Repeat("x", 300), collections.Quota(400)
		q := mustOpen[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](net.Node(0), "q", quota))
		mustWrite[string](t)(q.Push(ctx, 1, "a", value))
		exceedsQuota[collections.Outcome[string]](t, "Push")(q.Push(ctx, 1, "b", value))
		job, err := q.Take(ctx, time.Minute)
		if err == nil {
			err = job.Done(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
		mustWrite[string](t)(q.Push(ctx, 1, "b", value))

		v := mustOpen[*collections.Vec[string]](t)(collections.NewVec[string](net.Node(0), "v", quota, collections.Bounded(1)))
		for _, s := range []string{value, value, value + value} {
			if _, err := v.PushBack(ctx, s); errors.Is(err, collections.ErrQuotaExceeded) != (s != value) {
				t.Errorf("PushBack of %d bytes: %v", len(s), err)
			}
		}
	})
}

// The quota rejects a write only because of the collection's size, not because of concurrent calls or a stale replica.
func TestQuotaUnderConcurrency(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		type stringMap = collections.Map[string, string]
		ctx, value := t.Context(), strings.Repeat("x", 1000)
		server := mustOpen[*stringMap](t)(collections.NewMap[string, string](net.Node(0), "m", collections.Quota(5000)))
		m := mustOpen[*stringMap](t)(collections.NewMap[string, string](net.Node(1), "m", collections.Observer()))
		awaitQuota(m, 5000)
		net.SetLink(0, 1, testnet.Link{Delay: 5 * time.Millisecond})
		mustWrite[string](t)(m.Put(ctx, "a", value))

		var calls sync.WaitGroup
		for range 8 {
			calls.Go(func() {
				for range 4 {
					m.Put(ctx, "a", value)
				}
			})
		}
		synctest.Wait()
		if _, err := m.Put(ctx, "b", value); err != nil {
			t.Errorf("a Put during concurrent overwrites: %v", err)
		}
		calls.Wait()

		mustWrite[string](t)(server.Delete(ctx, "b"))
		exceedsQuota[collections.Outcome[string]](t, "PutIfAbsent on a stale replica")(m.PutIfAbsent(ctx, "b", strings.Repeat(value, 10)))

		// makes the first attempts conflict, so that the updates are batched
		mustWrite[string](t)(server.Put(ctx, "a", "changed"))
		for i := range 6 {
			calls.Go(func() {
				_, err := m.Update(ctx, "a", func(string, bool) (string, bool) { return strings.Repeat(value, 10), i == 5 })
				if errors.Is(err, collections.ErrQuotaExceeded) != (i == 5) {
					t.Errorf("update %d: %v", i, err)
				}
			})
			time.Sleep(time.Millisecond)
		}
		calls.Wait()
	})
}

// memoryWarnings is a log handler that counts the warnings about the memory limit.
type memoryWarnings struct {
	slog.Handler
	seen chan struct{}
}

func (memoryWarnings) Enabled(context.Context, slog.Level) bool { return true }
func (w memoryWarnings) WithAttrs([]slog.Attr) slog.Handler     { return w }
func (w memoryWarnings) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "near its memory limit") {
		w.seen <- struct{}{}
	}
	return nil
}

// A growing collection logs a warning when the heap is near GOMEMLIMIT, and not before.
func TestMemoryWarning(t *testing.T) { // not parallel, because it changes the memory limit of the process
	withNet(t, 0, func(t *testing.T, net *testnet.Net) {
		warnings := memoryWarnings{slog.DiscardHandler, make(chan struct{}, 10)}
		logged := net.Add(mosaik.WithLogger(slog.New(warnings)))
		m := mustOpen[*collections.Map[string, string]](t)(collections.NewMap[string, string](logged, "m"))
		grow := func(keys ...string) int {
			for _, key := range keys {
				mustWrite[string](t)(m.Put(t.Context(), key, strings.Repeat("x", 600<<10)))
			}
			synctest.Wait()
			return len(warnings.seen)
		}
		if n := grow("a", "b"); n != 0 {
			t.Fatalf("%d warnings without a limit", n)
		}
		runtime.GC()
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 20))
		if n := grow("c", "d"); n != 1 {
			t.Errorf("%d warnings above the limit, want 1", n)
		}
	})
}
