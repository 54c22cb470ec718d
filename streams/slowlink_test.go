package streams_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// slowLink has 1 Mbit/s and a round trip of 800 ms.
var slowLink = testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 125_000}

// largeItem takes 8 s on slowLink.
var largeItem = msg{strings.Repeat("0123456789", 100_000)}

// overSlowLink runs a test on two nodes whose connection was opened over slowLink.
func overSlowLink(t *testing.T, fn func(t *testing.T, net *testnet.Sim)) {
	simulate(t, nil, func(t *testing.T, net *testnet.Sim) {
		net.Add()
		net.Add()
		net.SetLinks(slowLink)
		net.DiscoverAll(t.Context())
		fn(t, net)
	})
}

// subscribedPair returns a producer on node 0 with the given options, and its consumer on node 1.
func subscribedPair(t *testing.T, net *testnet.Sim, name string, opts ...streams.Option) (*streams.Producer[msg], *streams.Consumer[msg]) {
	t.Helper()
	p := produce[msg](t, net.Node(0), append(opts, streams.Named(name))...)
	c := consume[msg](t, net.Node(1), streams.Named(name), streams.OnGap(func(g streams.Gap) { t.Errorf("gap: %+v", g) }))
	within(t, 30*time.Second, "subscribed", subscribed(p.When()))
	return p, c
}

func TestSlowLinkInterleavesLargeItems(t *testing.T) {
	overSlowLink(t, func(t *testing.T, net *testnet.Sim) {
		bulk, bulkIn := subscribedPair(t, net, "bulk")
		small, smallIn := subscribedPair(t, net, "small")
		send(t, bulk, msg{"before"}, largeItem, msg{"after"})
		time.Sleep(time.Second)
		start := time.Now()
		send(t, small, msg{"x"})
		expect(t, smallIn, msg{"x"})
		if took := time.Since(start); took > time.Second {
			t.Errorf("a small item took %v", took)
		}
		expect(t, bulkIn, msg{"before"}, largeItem, msg{"after"})
	})
}

// Neither a blocked producer nor Close considers a consumer stalled while the link carries items.
func TestSlowLinkDeliversAllItems(t *testing.T) {
	for name, test := range map[string]struct {
		items int
		opts  []streams.Option
	}{
		"blocked producer":  {6, []streams.Option{streams.BufferSize(1), streams.StallTimeout(2 * time.Second)}},
		"close under Block": {3, nil},
	} {
		t.Run(name, func(t *testing.T) {
			overSlowLink(t, func(t *testing.T, net *testnet.Sim) {
				p, c := subscribedPair(t, net, "s", test.opts...)
				items := slices.Repeat([]msg{largeItem}, test.items)
				var receiver sync.WaitGroup
				defer receiver.Wait()
				receiver.Go(func() { expect(t, c, items...) })
				send(t, p, items...)
				if test.items > 3 { // more than Close sends in 30 s
					receiver.Wait()
				}
				if err := p.Close(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestSlowLinkStallEndsClose(t *testing.T) {
	overSlowLink(t, func(t *testing.T, net *testnet.Sim) {
		p, _ := subscribedPair(t, net, "s")
		send(t, p, largeItem, largeItem, largeItem)
		time.Sleep(time.Second)
		net.Partition([]int{1})
		start := time.Now()
		err := p.Close()
		if took := time.Since(start); err == nil || took > 8*time.Second {
			t.Errorf("Close returned %v after %v", err, took)
		}
	})
}

// A canceled subscription releases the link, and the room for its incomplete item at the consumer's node.
func TestSlowLinkDiscardsCanceledItems(t *testing.T) {
	overSlowLink(t, func(t *testing.T, net *testnet.Sim) {
		p, c := subscribedPair(t, net, "s")
		for _, name := range []string{"a", "b", "c", "d", "e"} {
			other, canceled := subscribedPair(t, net, name)
			send(t, other, largeItem)
			time.Sleep(time.Second)
			canceled.Close()
		}
		start := time.Now()
		send(t, p, largeItem)
		expect(t, c, largeItem)
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("the item took %v", took)
		}
	})
}

func TestSlowLinkTypeSurvey(t *testing.T) {
	simulate(t, nil, func(t *testing.T, net *testnet.Sim) {
		net.Add()
		net.Add()
		net.SetLinks(testnet.Link{Delay: 600 * time.Millisecond}) // includes queueing
		net.DiscoverAll(t.Context())
		c := consume[offer](t, net.Node(0), streams.Named("s"))
		sendJSON(t, produceJSON(t, net.Node(1), "s"), `{"Cents":5}`)
		expect(t, c, offer{Cents: 5})
	})
}
