package collections_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/testnet"
)

// A full queue evicts only ready or delayed entries, and a push reports when its own entry was not kept.
func TestFullQueueKeepsTakenAndFailedJobs(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx, q := t.Context(), openJobs(t, net.Node(0), collections.Bounded(2)) // a dead letter does not count
		mustSetPolicy(t, q, collections.JobPolicy{MaxAttempts: 1})
		push := func(priority int, key string, evicted bool, fails error, want string) {
			t.Helper()
			o, err := q.Push(ctx, priority, key, 1)
			if got := jobStates(q); o.Evicted != evicted || !errors.Is(err, fails) || got != want {
				t.Errorf("push of %s: %+v, %v; the queue has %s, want %s", key, o, err, got, want)
			}
		}
		push(0, "dead", false, nil, "dead ready 0")
		if err := mustTake(t, q, time.Hour).Return(ctx, 0); err != nil {
			t.Fatal(err)
		}
		push(1, "runs", false, nil, "runs ready 0, dead failed 1")
		running := mustTake(t, q, time.Hour)
		const kept = ", runs taken 1, dead failed 1"
		push(5, "a", false, nil, "a ready 0"+kept)
		push(0, "lowest", true, nil, "a ready 0"+kept)
		push(5, "equal", true, nil, "a ready 0"+kept)
		push(6, "b", false, nil, "b ready 0"+kept)
		push(2, "b", false, nil, "b ready 0"+kept)
		o := mustWrite[int](t)(q.PushAll(ctx, collections.Entry[int, string, int]{Priority: 8, Key: "c"}, collections.Entry[int, string, int]{Priority: 7, Key: "d"}))
		if got := jobStates(q); !o.Evicted || got != "c ready 0"+kept {
			t.Errorf("PushAll: %+v; the queue has %s", o, got)
		}
		if o := mustWrite[int](t)(q.PushAfter(ctx, time.Hour, 3, "e", 1)); !o.Evicted {
			t.Errorf("PushAfter: %+v; the queue has %s", o, jobStates(q))
		}
		mustTake(t, q, time.Hour)
		push(9, "high", true, collections.ErrQueueFull, "c taken 1"+kept)
		push(0, "low", true, collections.ErrNotApplied, "c taken 1"+kept)
		if o, err := q.PushAll(ctx, collections.Entry[int, string, int]{Priority: 9, Key: "high"}); !errors.Is(err, collections.ErrQueueFull) || o.Value != 0 {
			t.Errorf("PushAll to a queue without waiting entries: %+v, %v", o, err)
		}
		_, err := q.Tx(ctx, func(ctx context.Context, tx *jobQueue) error {
			_, _ = tx.Push(ctx, 9, "high", 1)
			return nil
		})
		if !errors.Is(err, collections.ErrQueueFull) {
			t.Errorf("push in a transaction: %v", err)
		}
		if err := running.Done(ctx); err != nil {
			t.Error(err)
		}
		push(9, "high", false, nil, "high ready 0, c taken 1, dead failed 1")

		plain := mustOpen[*jobQueue](t)(collections.NewPriorityQueue[int, string, int](net.Node(0), "plain", collections.Bounded(2)))
		for i, evicted := range []bool{false, false, true} {
			if o := mustWrite[int](t)(plain.Push(ctx, 0, fmt.Sprint(i), i)); o.Evicted != evicted {
				t.Errorf("push %d to a queue without jobs: %+v", i, o)
			}
		}
	})
}

// Concurrent pushes from several nodes do not evict a running job.
func TestConcurrentPushesKeepRunningJob(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		qs := serverAndWorkers(t, net, collections.Bounded(4))
		job := mustTake(t, qs[0], time.Hour)
		waitVersion(t, qs[0].Version(), qs[1], qs[2])
		var pushers sync.WaitGroup
		for i := range 12 {
			pushers.Go(func() {
				if _, err := qs[i%3].Push(t.Context(), i+1, fmt.Sprint(i+1), 1); err != nil {
					t.Error(err)
				}
			})
		}
		pushers.Wait()
		if err := job.Extend(t.Context(), time.Hour); err != nil || jobStates(qs[0]) != "12 ready 0, 11 ready 0, 10 ready 0, a taken 1" {
			t.Errorf("the queue has %s: %v", jobStates(qs[0]), err)
		}
	})
}

// Export and Import preserve delays, leases and dead letters.
func TestImportKeepsJobStates(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx, from := t.Context(), openJobs(t, net.Node(0))
		mustSetPolicy(t, from, collections.JobPolicy{MaxAttempts: 1})
		to := mustOpen[*jobQueue](t)(collections.NewPriorityQueue[int, string, int](net.Node(0), "moved"))
		mustWrite[int](t)(from.Push(ctx, 0, "dead", 1))
		if err := mustTake(t, from, time.Hour).Return(ctx, 0); err != nil {
			t.Fatal(err)
		}
		mustWrite[int](t)(from.Push(ctx, 0, "running", 2))
		mustTake(t, from, 2*time.Second)
		mustWrite[int](t)(from.PushAfter(ctx, 4*time.Second, 0, "later", 3))
		mustWrite[int](t)(from.Push(ctx, 0, "ready", 4))
		start := time.Now()
		var file bytes.Buffer
		if err := from.Export(ctx, &file); err != nil {
			t.Fatal(err)
		}

		mustWrite[int](t)(to.Push(ctx, 7, "dead", 9))
		mustWrite[int](t)(to.Push(ctx, 1<<31-1, "own", 0))
		resume := to.Resume()
		if o := mustWrite[int](t)(to.Import(ctx, bytes.NewReader(file.Bytes()))); o.Value != 3 {
			t.Errorf("Import: %+v", o)
		}
		if got := jobStates(to); got != "own ready 0, dead failed 1, running delayed 0, later delayed 0, ready ready 0" {
			t.Errorf("imported %s from\n%s", got, &file)
		}
		for c := range to.Watch(ctx, resume) {
			if got := fmt.Sprint(c.Kind, c.Old, c.New); got != "put {7 dead 9} {0 dead 1}" {
				t.Errorf("the first change is %s", got)
			}
			break
		}
		var got []string
		for range 4 {
			got = append(got, fmt.Sprint(mustTake(t, to, time.Hour).Entry().Key, " ", time.Since(start).Round(time.Second)))
		}
		if want := []string{"own 0s", "ready 0s", "running 2s", "later 4s"}; !slices.Equal(got, want) {
			t.Errorf("took %q, want %q", got, want)
		}
		checkNoJob(t, to)
		mustWrite[int](t)(to.Retry(ctx, "dead"))
		if e := mustTake(t, to, time.Hour).Entry(); e.Key != "dead" || e.Value != 1 {
			t.Errorf("after Retry: %+v", e)
		}

		for members, problem := range map[string]string{
			`"state":"dead"`:                 `invalid state "dead"`,
			`"state":"delayed"`:              `"until" is required`,
			`"until":"2100-01-01T00:00:00Z"`: `"until" is required`,
		} {
			_, err := to.Import(ctx, strings.NewReader(`{"priority":0,"key":"x","value":1,`+members+"}"))
			if !errors.Is(err, collections.ErrNotApplied) || !strings.Contains(err.Error(), problem) {
				t.Errorf("import of %s: %v", members, err)
			}
		}
	})
}

// A list that v0.2 has filled beyond its capacity keeps its elements. The capacity applies once the list is within it.
func TestOverfullListKeepsElements(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx, g := t.Context(), joinAsV2(t, net.Node(1), "vec", replica.KindList, "v")
		v := mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](net.Node(0), "v", collections.Bounded(3)))
		mustWrite[int](t)(v.Extend(ctx, 1, 2, 3, 4, 5))
		before := v.Status().Group.Type
		g.Close()
		net.WaitFor("the group is upgraded", func() bool { return v.Status().Group.Type != before })
		mustWrite[int](t)(v.PushBack(ctx, 6))
		mustWrite[int](t)(v.PushFront(ctx, 0))
		if _, err := v.Tx(ctx, func(ctx context.Context, tx *collections.Vec[int]) error {
			_, err := tx.PushBack(ctx, tx.Len())
			if err == nil {
				_, err = tx.PushBack(ctx, tx.Len())
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
		if got, note := vecElements(v), v.Status().Note; !slices.Equal(got, []int{0, 1, 2, 3, 4, 5, 6, 7, 8}) || !strings.Contains(note, "not enforced") {
			t.Errorf("the list has %v, and the note %q", got, note)
		}
		mustWrite[int](t)(v.Truncate(ctx, 3))
		mustWrite[int](t)(v.PushBack(ctx, 9))
		if got, note := vecElements(v), v.Status().Note; !slices.Equal(got, []int{1, 2, 9}) || note != "" {
			t.Errorf("after Truncate the list has %v, and the note %q", got, note)
		}
	})
}
