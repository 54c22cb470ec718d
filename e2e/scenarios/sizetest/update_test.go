package sizetest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// updater has the conditional writes of a map and of its client.
type updater interface {
	Update(context.Context, string, func(string, bool) (string, bool)) (collections.Outcome[string], error)
	CompareAndSwap(ctx context.Context, key, old, new string, opts ...collections.PutOption) (collections.Outcome[string], error)
}

// increment adds one to the digit with which a value starts.
func increment(old string, exists bool) (string, bool) {
	if !exists { // a replica that is behind conflicts, and calls the function again
		return "", false
	}
	return string(old[0]+1) + old[1:], true
}

// A conditional write of the largest value behaves like that of a small value.
func TestUpdateOfLargestValue(t *testing.T) {
	simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		m := replicate(t, net, 1, collections.NewMap[string, string])[0]
		client := must(collections.NewMapClient[string, string](net.Node(1), "c"))(t)
		value := func(n int) string { return fmt.Sprint(n) + largest[1:] }
		for name, h := range map[string]updater{"member": m, "client": client} {
			keyed := func(key string) context.Context { return collections.WithIdempotencyKey(ctx, name+key) }
			wantSwap := func(ctx context.Context, old, new int, ok bool) {
				t.Helper()
				if out := must(h.CompareAndSwap(ctx, "k", value(old), value(new)))(t); out.OK != ok {
					t.Fatalf("%s: the swap of %d for %d has OK %v", name, old, new, out.OK)
				}
			}
			must(m.Put(ctx, "k", value(0)))(t)
			wantText(t, must(h.Update(ctx, "k", increment))(t).Value, value(1))
			wantSwap(keyed("early"), 2, 9, false)
			for range 2 { // a repetition has the first result
				wantText(t, must(h.Update(keyed("update"), "k", increment))(t).Value, value(2))
			}
			wantSwap(keyed("early"), 2, 9, false)
			for range 2 {
				wantSwap(keyed("swap"), 2, 3, true)
			}
			wantText(t, must(h.CompareAndSwap(ctx, "k", value(2), value(9)))(t).Value, value(3))
			_, err := h.Update(ctx, "k", func(string, bool) (string, bool) { return tooLarge, true })
			wantError(t, err, groups.ErrTooLarge, "the limit is 4194304")
		}
	})
}

// Concurrent updates of a large value are each applied once, and steady writes of other keys do not starve them.
func TestLargeUpdatesBesideOtherWrites(t *testing.T) {
	simulate(t, 3, func(t *testing.T, net *testnet.Sim) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		replicas := replicate(t, net, 2, collections.NewMap[string, string])
		client := must(collections.NewMapClient[string, string](net.Node(2), "c"))(t)
		rest := largest[:groups.MaxCallBytes/2]
		must(client.Put(ctx, "k", "0"+rest))(t)
		var writers, updates sync.WaitGroup
		for _, m := range replicas {
			writers.Go(func() {
				for ctx.Err() == nil {
					_, _ = m.Put(ctx, "other", "x") // it fails when the test ends
					time.Sleep(time.Millisecond)
				}
			})
		}
		for _, h := range []updater{replicas[0], replicas[1], client} {
			updates.Go(func() {
				if _, err := h.Update(ctx, "k", increment); err != nil {
					t.Error(err)
				}
			})
		}
		updates.Wait()
		cancel()
		writers.Wait()
		check(t, replicas[0].Strong(t.Context()))
		got, _ := replicas[0].Get("k")
		wantText(t, got, "3"+rest)
	})
}

// The error for an oversized write has its size and the limit and, for an import, the line.
func TestErrorsGiveTheSize(t *testing.T) {
	simulate(t, 1, func(t *testing.T, net *testnet.Sim) {
		m := replicate(t, net, 1, collections.NewMap[string, string])[0]
		_, err := m.Import(t.Context(), strings.NewReader(`{"key":"a","value":""}`+"\n\n"+`{"key":"b","value":"`+tooLarge+`"}`))
		wantError(t, err, groups.ErrTooLarge, "line 3: the encoded element has 41943")
		wantError(t, err, groups.ErrNotApplied, "the limit is 4194304")
		if m.Len() != 0 {
			t.Error("the import has added an element")
		}
	})
}

// A conditional push compares the job with its key, and not the next job.
func TestPushIfOfLargestValue(t *testing.T) {
	simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		replicate(t, net, 1, collections.NewPriorityQueue[int, string, string])
		q := must(collections.NewPriorityQueueClient[int, string, string](net.Node(1), "c"))(t)
		old, next := "0"+largest[64:], "1"+largest[64:]
		must(q.Push(ctx, 1, "first", "small"))(t)
		must(q.Push(ctx, 2, "k", old))(t)
		for _, want := range []bool{true, false} {
			if out := must(q.PushIf(ctx, &old, 0, 2, "k", next))(t); out.OK != want {
				t.Fatalf("got OK %v, want %v", out.OK, want)
			}
		}
	})
}
