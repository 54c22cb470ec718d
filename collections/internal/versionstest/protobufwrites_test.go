package versionstest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/prototest"
)

// repeat calls write with the numbers from 1 in the background, until stop is called.
func repeat(write func(i int64)) (stop func()) {
	var writer sync.WaitGroup
	var stopped atomic.Bool
	writer.Go(func() {
		for i := int64(1); !stopped.Load(); i++ {
			write(i)
			time.Sleep(200 * time.Microsecond)
		}
	})
	time.Sleep(100 * time.Millisecond)
	return func() {
		stopped.Store(true)
		writer.Wait()
	}
}

func TestProtobufWritesTakeTurns(t *testing.T) {
	for name, identify := range map[string]func(context.Context, string) context.Context{
		"plain Puts":      func(ctx context.Context, _ string) context.Context { return ctx },
		"identified Puts": collections.WithIdempotencyKey,
	} {
		simulate(t, name, func(t *testing.T, l *lab) {
			upgraded, old := release[newBid](l, 0), must(collections.NewMapClient[string, oldBid](l.Node(2), "m"))
			defer repeat(func(i int64) {
				must(upgraded.Put(identify(l.ctx, fmt.Sprint(i)), "k", &prototest.BidV2{Refund: i}))
			})()
			if _, err := old.Put(collections.WithIdempotencyKey(l.within(2*time.Second), "old"), "k", writtenBid()); err != nil {
				t.Error(err)
			}
		})
	}

	simulate(t, "swaps", func(t *testing.T, l *lab) {
		upgraded, old := must(collections.NewVec[newBid](l.Node(0), "v")), must(collections.NewVecClient[oldBid](l.Node(2), "v"))
		for range 3 {
			must(upgraded.PushBack(l.ctx, storedBid()))
		}
		defer repeat(func(int64) { must(upgraded.Swap(l.ctx, 1, 2)) })()
		if _, err := old.Set(l.within(2*time.Second), 0, writtenBid()); err != nil {
			t.Error(err)
		}
	})

	simulate(t, "pushes", func(t *testing.T, l *lab) {
		upgraded, old := must(collections.NewVec[newBid](l.Node(0), "v")), must(collections.NewVecClient[oldBid](l.Node(2), "v"))
		must(upgraded.PushBack(l.ctx, storedBid()))
		pushed := int64(0)
		stop := repeat(func(i int64) { must(upgraded.PushBack(l.ctx, &prototest.BidV2{})); pushed = i })
		_, err := old.Set(l.within(2*time.Second), 0, writtenBid())
		stop()
		check(upgraded.Strong(l.ctx))
		if got := first(upgraded.Get(0)); err != nil || !proto.Equal(got, mergedBid()) || int64(upgraded.Len()) != pushed+1 {
			t.Errorf("got %s and %d elements after %d pushes: %v", jsonOf(got), upgraded.Len(), pushed, err)
		}
	})
}

func TestProtobufPutsSurviveMerge(t *testing.T) {
	for name, policy := range map[string]groups.Option{"MergeRepropose": groups.MergeRepropose(), "AvailabilityFirst": groups.AvailabilityFirst(time.Minute)} {
		simulate(t, name, func(t *testing.T, l *lab) {
			l.Partition([]int{0}, []int{1, 2})
			alone := collections.WithGroup(groups.BootstrapAlone(), policy)
			winner, loser := must(collections.NewMap[string, oldBid](l.Node(0), "m", alone)), must(collections.NewMap[string, oldBid](l.Node(1), "m", alone))
			client := must(collections.NewMapClient[string, oldBid](l.Node(2), "m"))
			for i := range 30 { // the longer history wins
				must(winner.Put(l.ctx, fmt.Sprint(i%4), &prototest.BidV1{Amount: 1}))
			}
			for i, m := range []bidWriter{loser, loser, client, client} {
				must(m.Put(l.ctx, fmt.Sprint(i), &prototest.BidV1{Amount: 2}))
			}
			l.Heal()
			l.DiscoverAll(l.ctx)
			l.WaitFor("the merge", func() bool { return len(winner.Status().Group.Members) == 2 })
			check(winner.Strong(l.ctx))
			for key, b := range winner.All() {
				if b.Amount != 2 {
					t.Errorf("the merge has dropped the Put of %q", key)
				}
			}
		})
	}
}

func TestProtobufWriteLimits(t *testing.T) {
	simulate(t, "removing and adding elements", func(_ *testing.T, l *lab) {
		upgraded, old := release[newBid](l, 0), release[oldBid](l, 1)
		must(upgraded.Put(l.ctx, "k", &prototest.BidV2{Legs: []newBid{{Amount: 1, Refund: 7}, {Amount: 2, Refund: 8}}}))
		remove := func(b *oldBid) { (*b).Legs = (*b).Legs[1:] }
		add := func(b *oldBid) { (*b).Legs = append((*b).Legs, &prototest.BidV1{Amount: 3}) }
		l.expectRejected(update(l, old, func(b *oldBid) { remove(b); add(b) }), "cannot both remove and add", "separate writes")
		check(errors.Join(update(l, old, remove), update(l, old, add)))
		expect(l, upgraded, &prototest.BidV2{Legs: []newBid{{Amount: 2, Refund: 8}, {Amount: 3}}})
	})

	simulate(t, "PutAll over large values", func(t *testing.T, l *lab) {
		upgraded, old := release[newBid](l, 0), release[oldBid](l, 1)
		tiny := make(map[string]oldBid)
		for i := range 30 {
			must(upgraded.Put(l.ctx, fmt.Sprint(i), &prototest.BidV2{Refund: 7, Memo: make([]byte, groups.MaxCallBytes/12)}))
			tiny[fmt.Sprint(i)] = &prototest.BidV1{Amount: 1}
		}
		tiny["new"] = &prototest.BidV1{Amount: 1}
		if out, err := old.PutAll(l.ctx, maps.All(tiny)); err != nil || out.Value != 1 {
			t.Fatalf("got %+v, %v", out, err)
		}
		check(upgraded.Strong(l.ctx))
		for key, b := range upgraded.All() {
			if key != "new" && !proto.Equal(b, &prototest.BidV2{Amount: 1, Refund: 7}) {
				t.Errorf("%s has the amount %d and the refund %d", key, b.Amount, b.Refund)
			}
		}
	})
}

// The condition on j holds from time to time, and k changes with it.
func TestProtobufApplyReportsOnlyItsConditions(t *testing.T) {
	simulate(t, "map", func(t *testing.T, l *lab) {
		m, client := release[oldBid](l, 0), must(collections.NewMapClient[string, oldBid](l.Node(2), "m"))
		defer repeat(func(i int64) {
			must(m.Tx(l.ctx, func(tx *collections.Tx[string, oldBid]) error {
				tx.Put("j", &prototest.BidV1{Amount: i % 2})
				if i%2 == 0 {
					tx.Put("k", &prototest.BidV1{Amount: i})
				}
				return nil
			}))
			time.Sleep(time.Duration(i%23) * 5 * time.Millisecond)
		})()
		w := collections.MapWrite[string, oldBid]{
			If: []collections.Condition[string, oldBid]{{Key: "j", Value: &prototest.BidV1{}}}, Put: []collections.MapPut[string, oldBid]{{Key: "k", Value: writtenBid()}},
		}
		for i := range 300 {
			ctx := collections.WithIdempotencyKey(l.ctx, fmt.Sprint(i))
			out, again := must(client.Apply(ctx, w)), must(client.Apply(ctx, w))
			if !out.OK && out.Value != "j" || !again.Duplicate || again.OK != out.OK || again.Value != out.Value {
				t.Fatalf("call %d: got %+v, and then %+v", i, out, again)
			}
		}
	})
}

func TestProtobufInJobsAndEphemeralEntries(t *testing.T) {
	simulate(t, "step of a unique job", func(t *testing.T, l *lab) {
		upgraded, old := release[newBid](l, 0), release[oldBid](l, 1)
		must(upgraded.Put(l.ctx, "k", storedBid()))
		q := must(collections.NewPriorityQueue[int, string, oldBid](l.Node(1), "q"))
		spec := collections.JobSpec[int, string, oldBid]{Key: "job", Value: writtenBid(), UniqueFor: time.Hour}
		if added := must(q.Enqueue(l.ctx, spec)).Value + must(q.Enqueue(l.ctx, spec)).Value; added != 1 {
			t.Errorf("%d jobs were added", added)
		}
		ctx, stop := context.WithCancel(l.ctx)
		defer stop()
		attempts := 0
		check(q.RunPool(ctx, collections.Pool{Workers: 1}, func(ctx context.Context, job *collections.Job[int, string, oldBid]) error {
			attempts++
			if out := must(old.Put(collections.Step(ctx, "store"), "k", job.Entry().Value)); out.Duplicate != (attempts > 1) {
				t.Errorf("attempt %d: got %+v", attempts, out)
			}
			if attempts > 1 {
				stop()
				return nil
			}
			expect(l, upgraded, mergedBid())
			must(upgraded.Put(l.ctx, "k", storedBid()))
			return collections.Snooze(0)
		}))
		expect(l, upgraded, storedBid())

		must(q.Enqueue(l.ctx, collections.JobSpec[int, string, oldBid]{Key: "other", Value: writtenBid()}))
		job := must(q.Take(l.ctx, time.Minute))
		check(job.DoneAndEnqueue(l.ctx, spec))
		if !proto.Equal(job.Entry().Value, writtenBid()) || q.Len() != 0 {
			t.Errorf("took %s, and %d jobs remain", jsonOf(job.Entry().Value), q.Len())
		}
	})

	simulate(t, "ephemeral entry", func(_ *testing.T, l *lab) {
		m := release[oldBid](l, 0)
		lease, _, err := m.PutEphemeral(l.ctx, "k", &prototest.BidV1{Amount: 1})
		check(err)
		check(m.UpdateEphemeral(l.ctx, lease, writtenBid()))
		expect(l, m, writtenBid())
	})
}
