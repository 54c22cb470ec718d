package streams_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// However the channel of a stalled consumer is closed, every item is accounted for. The channel's sent and dropped
// items add up to the offered items, including a blocked item, and the consumer receives each item or a gap for it.
func TestClosedLaggingChannelAccountsForAllItems(t *testing.T) {
	const window, queue, input = 4, 4, 4
	for _, c := range policies {
		for _, end := range []string{
			"producer closes", "network closes", "consumer closes", "connection breaks",
			"producer closes on the same node", "consumer closes on the same node",
		} {
			t.Run(c.name+"/"+end, func(t *testing.T) {
				end, here := strings.CutSuffix(end, " on the same node")
				at := 1
				if here {
					at = 0
				}
				simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
					p := produce[int](t, net.Node(0), streams.OnLag(c.policy), streams.BufferSize(queue), streams.OnlineWhen(streams.AtLeast(0)))
					missed := 0
					in := consume[int](t, net.Node(at), streams.BufferSize(window), fastBackoff, streams.OnGap(func(g streams.Gap) {
						if !g.Exact {
							t.Errorf("inexact gap %+v", g)
						}
						missed += int(g.Lost)
					}))
					within(t, 5*time.Second, "subscribed", subscribed(p.When()))
					ch := channel(t, p.Consumers(), net.Node(at).ID())
					sent := 0
					for sent < 20 {
						err := p.TrySend(sent + 1)
						synctest.Wait()
						if errors.Is(err, streams.ErrFull) {
							break
						}
						if err != nil {
							t.Fatal(err)
						}
						sent++
						if !ch.IsConnected() { // disconnected; stop before it can resubscribe
							break
						}
					}
					if want := map[streams.Policy]int{
						streams.Disconnect: window + queue + 1, streams.Block: window + queue + 1 + input,
					}[c.policy]; want > 0 && sent != want {
						t.Fatalf("%d items were sent, want %d", sent, want)
					}
					offered := sent
					switch end {
					case "producer closes":
						p.Close()
					case "network closes":
						net.Close(0)
					case "consumer closes":
						in.Close()
						time.Sleep(time.Second)
					case "connection breaks":
						net.Partition([]int{1})
						net.Reset(0, 1)
						time.Sleep(time.Second)
					}
					if ch.IsConnected() {
						t.Fatalf("%v is still open", ch)
					}
					closes := end == "producer closes" || end == "network closes"
					if c.policy == streams.Block && !closes {
						offered -= input // these were still in the input queue
					}
					if s := ch.Stats(); int(s.Items+s.Dropped) != offered || s.Items != window && c.policy != streams.DropOldest {
						t.Errorf("the channel sent %d and dropped %d of %d", s.Items, s.Dropped, offered)
					}
					if s := p.Stats(); int(s.Delivered+s.Dropped) != offered || int(s.Items) != sent {
						t.Errorf("the producer delivered %d and dropped %d of %d; %d of %d items", s.Delivered, s.Dropped, offered, s.Items, sent)
					}
					queued := window + queue
					if closes { // the queue takes the rest of the input
						queued = sent
					}
					if s := p.Stats(); c.policy == streams.Block && int(s.Undelivered) != sent-queued {
						t.Errorf("%d items are undelivered, %d of %d went into the queue", s.Undelivered, queued, sent)
					}
					if end == "consumer closes" {
						return
					}
					net.Heal()
					if !closes {
						within(t, time.Minute, "subscribed again", subscribed(in.When()))
					}
					received := len(drain(t, in))
					time.Sleep(time.Second)
					received += len(drain(t, in))
					// A consumer that was disconnected before the producer closed cannot be notified.
					if received+missed != sent && !(closes && c.policy == streams.Disconnect) {
						t.Errorf("received %d and missed %d of %d", received, missed, sent)
					}
				})
			})
		}
	}
}

// A producer that closes while its consumers lag reports all missed items, including the items in its input queue, and
// disconnects no consumer while closing.
func TestCloseDuringBurstReportsAllLosses(t *testing.T) {
	for i := range 2 * len(policies) {
		c, at := policies[i/2], i%2
		t.Run(fmt.Sprintf("%s to node %d", c.name, at), func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				p := produce[int](t, net.Node(0), streams.OnLag(c.policy), streams.BufferSize(8))
				missed := uint64(0)
				in := consume[int](t, net.Node(at), streams.BufferSize(8), streams.OnGap(func(g streams.Gap) { missed += g.Lost }))
				within(t, 5*time.Second, "subscribed", subscribed(p.When()))
				within(t, 5*time.Second, "subscribed", subscribed(in.When()))
				ch := channel(t, in.Producers(), net.Node(0).ID())
				for i := range 16 { // fills the window and the queue
					send(t, p, i)
					synctest.Wait()
				}
				sent := 16
				closing := make(chan struct{})
				go func() { defer close(closing); p.Close() }()
				for p.TrySend(sent) == nil { // before and during Close
					sent++
				}
				<-closing
				received := uint64(0)
				for range 10 {
					received += uint64(len(drain(t, in)))
					time.Sleep(100 * time.Millisecond)
				}
				if code, _ := ch.Reason(); c.policy != streams.Disconnect && code != streams.Shutdown {
					t.Errorf("the channel was closed with %v", code)
				}
				if code, _ := ch.Reason(); code == streams.Shutdown && received+missed != uint64(sent) {
					t.Errorf("received %d and missed %d of %d", received, missed, sent)
				}
			})
		})
	}
}

// Regardless of when the connection breaks during the handshake, all items that are sent while the producer counts the
// consumer are received or reported as a gap.
func TestConnectionLossDuringHandshake(t *testing.T) {
	const step = 500 * time.Microsecond
	seen, unseen := 0, 0
	for i := range 60 {
		var saw bool
		ok := t.Run(fmt.Sprint(i), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { saw = breakWhileSubscribing(t, time.Duration(i)*step) })
		})
		if !ok {
			return
		}
		if saw {
			seen++
		} else {
			unseen++
		}
	}
	if seen == 0 || unseen == 0 {
		t.Errorf("the producer saw the consumer in %d runs and not in %d: the delays do not cover the handshake", seen, unseen)
	}
}

func breakWhileSubscribing(t *testing.T, after time.Duration) (saw bool) {
	net := testnet.Simulated(t, 2, testnet.Seed(7))
	p := produce[int](t, net.Node(0), streams.OnlineWhen(streams.AtLeast(0)))
	net.DiscoverAll(t.Context())
	time.Sleep(time.Second)
	var mu sync.Mutex
	missed, inexact := 0, false
	in := consume[int](t, net.Node(1), fastBackoff, streams.OnGap(func(g streams.Gap) {
		mu.Lock()
		defer mu.Unlock()
		missed += int(g.Lost)
		inexact = inexact || !g.Exact
	}))
	time.Sleep(after)
	net.CutOneWay(0, 1) // drop all traffic from the producer
	time.Sleep(time.Second)
	saw = len(p.Consumers()) > 0
	send(t, p, 1, 2, 3, 4, 5)
	time.Sleep(time.Second)
	net.Reset(0, 1)
	net.Heal()
	// Keep sending, because a consumer that subscribes after the last item receives nothing.
	sent, received, last := 5, 0, 0
	for ; last < sent || sent == 5; time.Sleep(time.Second) {
		sent++
		if sent > 60 {
			t.Fatalf("items stopped arriving: %v, %v", p.Status(), in.Status())
		}
		send(t, p, sent)
		time.Sleep(time.Second)
		for _, v := range drain(t, in) {
			received++
			last = v
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if inexact || received+missed > sent || saw && received+missed != sent {
		t.Errorf("broken after %v: received %d and missed %d of %d, the producer saw the consumer: %v", after, received, missed, sent, saw)
	}
	return saw
}

// If the producer's last Close races with the network's Close, the producer gauge is decremented once.
func TestProducerCloseRacesWithNetworkClose(t *testing.T) {
	for i := range 30 {
		kill := i%3 == 2
		synctest.Test(t, func(t *testing.T) {
			reg := prometheus.NewRegistry()
			net := testnet.Simulated(t, 0)
			net.Add(mosaik.WithMetrics(reg))
			net.Add()
			net.DiscoverAll(t.Context())
			p := produce[int](t, net.Node(0), streams.OnLag(streams.Block), streams.BufferSize(1))
			consume[int](t, net.Node(1), streams.BufferSize(1))
			within(t, 5*time.Second, "subscribed", subscribed(p.When()))
			for p.TrySend(1) == nil { // so that both calls of Close block
				synctest.Wait()
			}
			var wg sync.WaitGroup
			wg.Go(func() { p.Close() })
			if i%2 == 1 {
				synctest.Wait()
			}
			if kill {
				net.Kill(0)
			} else {
				net.Close(0)
			}
			wg.Wait()
			const gauge = "mosaik_streams_producers"
			if n, err := testutil.GatherAndCount(reg, gauge); n != 1 || err != nil {
				t.Fatalf("%d gauges, %v", n, err)
			}
			all, _ := reg.Gather()
			for _, f := range all {
				if v := f.GetMetric()[0].GetGauge().GetValue(); f.GetName() == gauge && v != 0 {
					t.Errorf("run %d: %v producers are active", i, v)
				}
			}
		})
	}
}
