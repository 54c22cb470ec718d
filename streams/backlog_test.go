package streams_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// A stalled consumer buffers at most one and a half windows, no matter how often it is disconnected and resubscribes.
func TestBacklogIsBoundedAcrossResubscriptions(t *testing.T) {
	const window = 8
	for name, local := range map[string]bool{"from a peer": false, "on one node": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				var got uint64
				p := produce[int](t, net.Node(0), streams.BufferSize(window), streams.OnLag(streams.Disconnect))
				from := net.Node(1)
				if local {
					from = net.Node(0)
				}
				var lost uint64
				c := consume[int](t, from, streams.BufferSize(window), fastBackoff, streams.OnGap(func(g streams.Gap) { lost += g.Lost }))
				sent := 0
				for range 20 {
					for range 4 * window {
						if p.TrySend(sent+1) == nil {
							sent++
						}
						synctest.Wait()
					}
					time.Sleep(7 * time.Second) // a subscription that stays open this long resets the backoff
				}
				waiting := drain(t, c)
				if len(waiting) > window+window/2 {
					t.Errorf("%d items are buffered with a window of %d", len(waiting), window)
				}
				got += uint64(len(waiting))
				// Once there is room, the consumer resubscribes and is notified of the gap.
				within(t, time.Minute, "subscribed again", subscribed(p.When()))
				send(t, p, -1)
				sent++
				for {
					within(t, time.Minute, "receive", func(ctx context.Context) error {
						v, err := c.Recv(ctx)
						got++
						if v == -1 {
							waiting = nil
						}
						return err
					})
					if waiting == nil {
						break
					}
				}
				if got+lost != uint64(sent) {
					t.Errorf("%d received and %d missed of %d", got, lost, sent)
				}
			})
		})
	}
}
