package versionstest

import (
	"context"
	"encoding/base64"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/prototest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// race starts a write of an old program, and calls setRefund after a delay. Whichever is applied first, the value must end with that
// refund. Until then, disturb runs steadily. race tries one random delay in each 15 ms, because the write is at risk for 20 ms.
func race(l *lab, write func(context.Context) error, disturb func(int64), setRefund func(), load func() newBid) {
	const step = 15 * time.Millisecond
	random := rand.New(rand.NewPCG(tier.Seed(), 0))
	for from := time.Duration(0); from < 25*step; from += step {
		delay := from + time.Duration(random.Int64N(int64(step)))
		stop := repeat(func(i int64) { disturb(i); time.Sleep(4 * time.Millisecond) })
		var writer sync.WaitGroup
		writer.Go(func() { check(write(collections.WithIdempotencyKey(l.within(time.Minute), delay.String()))) })
		time.Sleep(delay)
		stop()
		setRefund()
		writer.Wait()
		if got := load().Refund; got != 7 {
			l.t.Errorf("after a delay of %v, the refund is %d", delay, got)
		}
	}
}

// A JSON handle bypasses the wait queue, so each attempt of the old program conflicts. The new field is first set during these attempts.
func TestProtobufFieldSurvivesContention(t *testing.T) {
	simulate(t, "map", func(t *testing.T, l *lab) {
		upgraded, old := release[newBid](l, 0), must(collections.NewMapClient[string, oldBid](l.Node(2), "m"))
		script := must(collections.NewMap[string, collections.JSON](l.Node(0), "m"))
		l.SetLinks(testnet.Link{Delay: 10 * time.Millisecond})
		put := func(b newBid) {
			must(script.Put(l.ctx, "k", collections.JSON(`"base64:`+base64.StdEncoding.EncodeToString(must(proto.Marshal(b)))+`"`)))
		}
		disturb := func(i int64) { put(&prototest.BidV2{Amount: i}) }
		write := func(ctx context.Context) error { return errorOf(old.Put(ctx, "k", writtenBid())) }
		race(l, write, disturb, func() { put(storedBid()) }, func() newBid { return first(upgraded.Get("k")) })
		defer repeat(disturb)()
		if err := write(collections.WithIdempotencyKey(l.within(2*time.Second), "starved")); err != nil {
			t.Error(err)
		}
	})
}

// The old value and the new one do not fit into one command.
func TestProtobufFieldSurvivesLargeWrites(t *testing.T) {
	memo := make([]byte, groups.MaxCallBytes*5/8)
	simulate(t, "map", func(t *testing.T, l *lab) {
		upgraded, old := release[newBid](l, 0), must(collections.NewMapClient[string, oldBid](l.Node(2), "m"))
		l.SetLinks(testnet.Link{Delay: 10 * time.Millisecond})
		var took time.Duration // by an undisturbed write
		for range 2 {
			start := time.Now()
			must(old.Put(l.ctx, "k", &prototest.BidV1{Memo: memo}))
			took = time.Since(start)
		}
		for delay := time.Duration(0); delay < took; delay += took / 12 {
			must(upgraded.Put(l.ctx, "k", &prototest.BidV2{Memo: memo}))
			var writer sync.WaitGroup
			writer.Go(func() { must(old.Put(l.ctx, "k", &prototest.BidV1{Memo: memo})) })
			time.Sleep(delay)
			must(upgraded.Put(l.ctx, "k", storedBid()))
			writer.Wait()
			if got := first(upgraded.Get("k")).Refund; got != 7 {
				t.Errorf("after a delay of %v, the refund is %d", delay, got)
			}
		}
	})

	simulate(t, "queue", func(t *testing.T, l *lab) {
		upgraded := must(collections.NewPriorityQueue[int, string, newBid](l.Node(0), "q"))
		old := must(collections.NewPriorityQueueClient[int, string, oldBid](l.Node(2), "q"))
		must(upgraded.Push(l.ctx, 1, "k", &prototest.BidV2{Refund: 7, Memo: memo}))
		must(old.Push(l.ctx, 1, "k", &prototest.BidV1{Amount: 2, Memo: memo}))
		check(upgraded.Strong(l.ctx))
		if got := first(upgraded.Get("k")); got.Amount != 2 || got.Refund != 7 {
			t.Errorf("the job has the amount %d and the refund %d", got.Amount, got.Refund)
		}
	})
}
