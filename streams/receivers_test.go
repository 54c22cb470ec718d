package streams_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// An item that arrives just as one receiver times out goes to another waiting receiver.
func TestItemSurvivesReceiverTimeout(t *testing.T) {
	simulate(t, nodes(1), func(t *testing.T, net *testnet.Sim) {
		p, c := produce[int](t, net.Node(0)), consume[int](t, net.Node(0))
		within(t, 10*time.Second, "subscribed", subscribed(p.When()))
		for i := range 2000 {
			short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			got := make(chan error, 2)
			go func() { _, err := c.Recv(short); got <- err }()
			synctest.Wait()
			long, end := context.WithTimeout(t.Context(), time.Second)
			go func() { _, err := c.Recv(long); got <- err }()
			synctest.Wait()
			time.AfterFunc(time.Millisecond, func() { p.TrySend(i) })
			if a, b := <-got, <-got; a != nil && b != nil {
				t.Fatalf("round %d: %v, %v", i, a, b)
			}
			cancel()
			end()
		}
	})
}

// Closing the consumer or the node unblocks all waiting receivers.
func TestCloseUnblocksAllReceivers(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		for _, end := range []func(c *streams.Consumer[int]){
			func(c *streams.Consumer[int]) { c.Close() },
			func(*streams.Consumer[int]) { net.Close(0) },
		} {
			c := consume[int](t, net.Node(0))
			const receivers = 5
			got := make(chan error, receivers)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			for range receivers {
				go func() { _, err := c.Recv(ctx); got <- err }()
			}
			synctest.Wait()
			end(c)
			for range receivers {
				if err := <-got; !isClosed(err) {
					t.Error(err)
				}
			}
			cancel()
		}
	})
}
