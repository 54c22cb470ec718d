package streams_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// A consumer that was running before the producer gets a gap for the undelivered items that are not in the history.
func TestUndeliveredItemsAreNotReplayed(t *testing.T) {
	for _, history := range []int{0, 4} {
		t.Run(fmt.Sprint("history ", history), func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				net.SetLinks(testnet.Link{Delay: 50 * time.Millisecond})
				reader := startReader(t, net.Node(1))
				time.Sleep(time.Minute)
				p := produce[int](t, net.Node(0), streams.OnlineWhen(streams.AtLeast(0)), streams.History(history))
				undelivered := p.Undelivered(t.Context())
				sendSequence(t, p, 10)
				within(t, 3*time.Second, "subscribed", subscribed(p.When()))
				send(t, p, 10)
				closesWithin(t, time.Second, p.Close)
				reader(history+1, streams.Gap{Lost: uint64(10 - history), Exact: true, Cause: streams.Away})
				if got := slices.Collect(undelivered); len(got) != 10 {
					t.Errorf("the undelivered items are %v, want 10 items", got)
				}
			})
		})
	}
}

// Consumers that subscribe late still receive the first items that another consumer's queue has accepted.
func TestStartupReplaysItemsBetweenUndeliveredItems(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: 50 * time.Millisecond})
		local := startReader(t, net.Node(0), streams.Keys("0"))
		even, all := startReader(t, net.Node(1), streams.Keys("0")), startReader(t, net.Node(1))
		time.Sleep(time.Minute)
		p := produce[int](t, net.Node(0), streams.WithKey(func(i int) string { return fmt.Sprint(i % 2) }))
		undelivered := p.Undelivered(t.Context())
		sendSequence(t, p, 4)
		closesWithin(t, time.Second, p.Close)
		local(2)
		even(2)
		gap := streams.Gap{Lost: 1, Exact: true, Cause: streams.Lagged}
		all(2, gap, gap)
		if got := slices.Collect(undelivered); !slices.Equal(got, []int{1, 3}) {
			t.Errorf("the undelivered items are %v, want [1 3]", got)
		}
	})
}

// A consumer that subscribes while the producer waits for a full queue receives the items that are not undelivered.
func TestReplayedItemsAreNotUndelivered(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: 50 * time.Millisecond})
		stalled := consume[int](t, net.Node(0), streams.BufferSize(1))
		reader := startReader(t, net.Node(1))
		time.Sleep(time.Minute)
		p := produce[int](t, net.Node(0), streams.BufferSize(1))
		undelivered := p.Undelivered(t.Context())
		time.AfterFunc(time.Second, func() { stalled.Close() })
		sendSequence(t, p, 10)
		closesWithin(t, 5*time.Second, p.Close)
		reader(10)
		if got := slices.Collect(undelivered); len(got) != 0 {
			t.Errorf("the items %v were both received and undelivered", got)
		}
	})
}
