package streams_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestHistoryBridgesResetsOfSaturatedStream(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		const buffer = 10
		p := produce[int](t, net.Node(0), streams.BufferSize(buffer), streams.History(5*buffer))
		c := consume[int](t, net.Node(1), fastBackoff, failOnGap(t))
		defer c.Close()
		go func() {
			for i := 0; p.Send(t.Context(), i) == nil; i++ {
			}
		}()
		for i := range 2000 {
			expect(t, c, i)
			time.Sleep(10 * time.Millisecond)
			if i%100 == 99 {
				net.Reset(0, 1)
			}
		}
	})
}

func TestReplayLeavesRoomForNewItems(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		p := produce[int](t, net.Node(0), streams.BufferSize(10), streams.History(100), streams.OnlineWhen(streams.AtLeast(0)))
		send(t, p, make([]int, 100)...)
		time.Sleep(time.Minute)
		defer consume[int](t, net.Node(1)).Close()
		within(t, time.Minute, "subscribed", subscribed(p.When()))
		send(t, p, make([]int, 10)...)
		time.Sleep(time.Second)
		if queued := p.Consumers()[0].Stats().Queued; queued != 100 {
			t.Errorf("%d items are queued, want 90 of the history and 10 new ones", queued)
		}
	})
}

func TestHistoryEnlargesQueue(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		p := produce[int](t, net.Node(0), streams.BufferSize(10), streams.History(500))
		defer consume[int](t, net.Node(1)).Close()
		within(t, time.Minute, "subscribed", subscribed(p.When()))
		send(t, p, make([]int, 400)...)
		time.Sleep(time.Second)
		if consumers := p.Consumers(); len(consumers) != 1 || consumers[0].Stats().Queued != 390 {
			t.Error("the queue of a consumer that does not read lacks the 390 items beyond its window")
		}
	})
}

func TestLongReplayDoesNotStopOtherConsumers(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		p := produce[int](t, net.Node(0), streams.BufferSize(10), streams.History(500))
		fast, slow := consume[int](t, net.Node(0)), consume[int](t, net.Node(1))
		defer fast.Close()
		defer slow.Close()
		time.Sleep(time.Minute)
		var received atomic.Int64
		go func() {
			for _, err := fast.Recv(t.Context()); err == nil; _, err = fast.Recv(t.Context()) {
				received.Add(1)
			}
		}()
		go func() {
			for p.Send(t.Context(), 0) == nil && backoff.Sleep(t.Context(), 50*time.Millisecond) {
			}
		}()
		time.Sleep(time.Minute)
		net.Partition([]int{0}, []int{1})
		time.Sleep(time.Minute)
		net.Heal()
		time.Sleep(time.Minute)
		before := received.Load()
		for range 150 {
			expect(t, slow, 0)
			time.Sleep(100 * time.Millisecond)
		}
		if n := received.Load() - before; n < 30 || n > 150 {
			t.Errorf("the fast consumer received %d items while the slow one read 150", n)
		}
	})
}
