package streams_test

import (
	"testing"
	"time"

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
