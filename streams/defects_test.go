package streams_test

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// This file contains regression tests for defects that no other test covers. The numbers refer to
// internal/arch/defects_test.go.

// A closed producer is withdrawn from the peer entry, and consumers stop retrying. A new producer can reuse the name.
//
// defects: 25, 78
func TestClosedProducerIsWithdrawn(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		for range 3 {
			p := produce[msg](t, net.Node(0))
			c := consume[msg](t, net.Node(1))
			send(t, p, msg{"a"})
			expect(t, c, msg{"a"})
			if !net.Node(0).Discovery().Me().HasStream(p.StreamID()) {
				t.Error("the producer is not announced")
			}
			p.Close()
			if net.Node(0).Discovery().Me().HasStream(p.StreamID()) {
				t.Error("the producer is announced after it was closed")
			}
			within(t, 5*time.Second, "unsubscribed", c.When().Unsubscribed)
			time.Sleep(time.Minute)
			if st := c.Status(); len(st.Refused) > 0 {
				t.Errorf("the consumer keeps retrying: %+v", st.Refused)
			}
			c.Close()
		}
	})
}

// A subscription that has been idle for a long time is reestablished after a connection loss. GiveUp counts from the
// first failed attempt, not from the last item.
//
// defects: 82
func TestIdleSubscriptionReconnects(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		p := produce[msg](t, net.Node(0), streams.History(10))
		c := consume[msg](t, net.Node(1), streams.WithBackoff(streams.Backoff{GiveUp: time.Minute}))
		send(t, p, msg{"first"})
		expect(t, c, msg{"first"})
		for range 3 {
			time.Sleep(20 * time.Minute)
			net.Reset(0, 1)
			within(t, 5*time.Second, "unsubscribed", c.When().Unsubscribed)
			within(t, 10*time.Second, "subscribed again", subscribed(c.When()))
			send(t, p, msg{"next"})
			expect(t, c, msg{"next"})
		}
	})
}

// After a partition of any length, consumers resubscribe as soon as the nodes reconnect.
func TestConsumerResubscribesAfterPartition(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		produce[msg](t, net.Node(0))
		c := consume[msg](t, net.Node(1))
		within(t, 10*time.Second, "subscribed", subscribed(c.When()))
		net.Isolate(1)
		within(t, 20*time.Second, "unsubscribed", c.When().Unsubscribed)
		time.Sleep(2 * time.Minute)
		net.Heal()
		net.WaitFor("a connection", func() bool { return node.Of(net.Node(0)).Host.Connected(net.Node(1).ID()) })
		within(t, time.Second, "subscribed again", subscribed(c.When()))
	})
}
