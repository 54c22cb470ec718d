package streams_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// faultRunDuration returns the duration of a fault run in the current test tier.
func faultRunDuration(short, long time.Duration) time.Duration { return tier.Pick(short, short, long) }

// consumeVerified creates a consumer with a verifier.
func consumeVerified(t *testing.T, net *mosaik.Network, opts ...streams.Option) *verifier {
	t.Helper()
	a := newVerifier()
	a.c = consume[tick](t, net, append([]streams.Option{streams.OnGap(a.gap), fastBackoff}, opts...)...)
	return a
}

// publish sends perSecond items per second until ctx is done, and returns the number of items sent.
func publish(ctx context.Context, p *streams.Producer[tick], epoch uint64, perSecond int) uint64 {
	sent := uint64(0)
	start := time.Now()
	for ctx.Err() == nil {
		due := uint64(time.Since(start).Seconds() * float64(perSecond))
		for sent < due && ctx.Err() == nil {
			if p.Send(ctx, tick{Epoch: epoch, N: sent + 1}) != nil {
				return sent
			}
			sent++
		}
		time.Sleep(time.Millisecond)
	}
	return sent
}

// heap returns the size of the live heap.
func heap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

var policies = []struct {
	policy streams.Policy
	name   string
}{
	{streams.Disconnect, "disconnect"}, {streams.DropNewest, "drop newest"}, {streams.DropOldest, "drop oldest"},
	{streams.Block, "block"},
}

// A producer sends up to 100,000 items per second to a fast consumer, a consumer of ten items per second, and a stalled
// consumer. Memory stays bounded, and for each consumer the received and the reported lost items add up to the sent
// items.
//
// defects: 76
func TestSlowConsumersUseBoundedMemory(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	for _, transport := range []string{"tcp", "quic"} {
		for _, c := range policies {
			t.Run(transport+"/"+c.name, func(t *testing.T) { slowReaders(t, transport, c.policy) })
		}
	}
}

func slowReaders(t *testing.T, transport string, policy streams.Policy) {
	net := loopback(t, transport, 3)
	p := produce[tick](t, net.Node(0), streams.OnLag(policy), streams.BufferSize(2000))
	good, slow, stalled := consumeVerified(t, net.Node(1)), consumeVerified(t, net.Node(2)), consumeVerified(t, net.Node(2))
	within(t, time.Minute, "three consumers", subscribed(p.When(), streams.AtLeast(3)))
	before := heap()
	ctx, cancel := context.WithTimeout(t.Context(), faultRunDuration(time.Second, 20*time.Second))
	defer cancel()
	recv, stop := context.WithCancel(t.Context())
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	speedUp := make(chan struct{})
	wg.Go(func() { good.run(recv, nil) })
	wg.Go(func() {
		slow.run(recv, func() {
			select {
			case <-speedUp:
			case <-time.After(100 * time.Millisecond):
			}
		})
	})
	if policy == streams.Block { // a stalled consumer would block the producer
		wg.Go(func() { stalled.run(recv, nil) })
	}
	sent := publish(ctx, p, 1, 100_000)
	for policy != streams.Block && sent < 30_000 { // on a busy host, send enough to overflow the queues
		send(t, p, tick{Epoch: 1, N: sent + 1})
		sent++
	}
	if grown := int64(heap()) - int64(before); grown > 64<<20 {
		t.Errorf("the heap has grown by %d MiB", grown>>20)
	}
	close(speedUp)
	if policy != streams.Block {
		wg.Go(func() { stalled.run(recv, nil) })
	}
	// Keep sending, because a trailing gap after a disconnect is only reported with the next item.
	for i, a := range []*verifier{good, slow, stalled} {
		deadline := time.Now().Add(time.Minute)
		for {
			err := a.complete(net.Node(0).ID(), 1, sent)
			if err == nil {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("reader %d: %v\n%v\n%v", i, err, p.Status(), a.c.Status())
			}
			if p.TrySend(tick{Epoch: 1, N: sent + 1}) == nil {
				sent++
			}
			time.Sleep(20 * time.Millisecond)
		}
		received, lost := a.counts()
		if received+lost != sent {
			t.Errorf("reader %d received %d and missed %d of %d", i, received, lost, sent)
		}
		if i > 0 && policy != streams.Block && lost == 0 {
			t.Errorf("reader %d lost nothing", i)
		}
	}
	if _, lost := slow.counts(); policy == streams.Block && lost > 0 {
		t.Errorf("%d items were lost under Block", lost)
	}
}

// Stalled consumers on many streams do not affect another stream on the same connection.
func TestStalledConsumersDoNotBlockOtherStreams(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	for _, transport := range []string{"tcp", "quic"} {
		t.Run(transport, func(t *testing.T) {
			net := loopback(t, transport, 2)
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			defer wg.Wait()
			defer cancel()
			for i := range 8 {
				name := streams.Named(fmt.Sprint("stalled ", i))
				policy := []streams.Policy{streams.Block, streams.DropOldest}[i%2]
				p := produce[tick](t, net.Node(0), name, streams.OnLag(policy))
				consume[tick](t, net.Node(1), name)
				within(t, time.Minute, "subscribed", subscribed(p.When()))
				wg.Go(func() {
					pad := make([]byte, 8<<10)
					for n := uint64(1); ctx.Err() == nil; n++ {
						p.Send(ctx, tick{N: n, Pad: pad})
						if policy != streams.Block && n > 500 {
							time.Sleep(time.Millisecond)
						}
					}
				})
			}
			p := produce[tick](t, net.Node(0))
			a := consumeVerified(t, net.Node(1))
			within(t, time.Minute, "subscribed", subscribed(p.When()))
			var worst time.Duration
			for n := uint64(1); n <= 100; n++ {
				start := time.Now()
				send(t, p, tick{Epoch: 1, N: n})
				within(t, time.Minute, "receive", func(ctx context.Context) error {
					v, from, err := a.c.RecvFrom(ctx)
					if err == nil {
						a.item(from, v)
					}
					return err
				})
				worst = max(worst, time.Since(start))
			}
			if err := a.complete(net.Node(0).ID(), 1, 100); err != nil {
				t.Error(err)
			}
			t.Logf("the slowest of 100 items took %v", worst)
		})
	}
}

// A consumer's node is killed while large items are in flight. The producer continues with the other consumer.
//
// The test uses sockets, so that the connection breaks at an arbitrary byte.
func TestConsumerKilledMidFrame(t *testing.T) {
	t.Parallel()
	net := loopback(t, "tcp", 3)
	p := produce[tick](t, net.Node(0), streams.OnLag(streams.Block))
	a, victim := consumeVerified(t, net.Node(1)), consumeVerified(t, net.Node(2))
	within(t, time.Minute, "two consumers", subscribed(p.When(), streams.AtLeast(2)))
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { a.run(ctx, nil) })
	wg.Go(func() { victim.run(ctx, nil) })
	pad := make([]byte, 500<<10)
	for n := uint64(1); n <= 60; n++ {
		send(t, p, tick{Epoch: 1, N: n, Pad: pad})
		if n == 30 {
			go node.Of(net.Node(2)).Kill()
		}
	}
	net.WaitUntil("the other consumer has all items", func() error { return a.complete(net.Node(0).ID(), 1, 60) })
	net.WaitFor("the killed consumer is removed", func() bool { return len(p.Consumers()) == 1 })
	net.Kill(2)
}

// A producer is killed and restarts at a different address. Its consumer resubscribes and is notified of the restart.
func TestProducerRestart(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := connected(t, "tcp", 2)
		p := produce[tick](t, net.Node(0))
		a := consumeVerified(t, net.Node(1))
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() { a.run(ctx, nil) })
		within(t, time.Minute, "subscribed", subscribed(p.When()))
		id := net.Node(0).ID()
		for n := uint64(1); n <= 10; n++ {
			send(t, p, tick{Epoch: 1, N: n})
		}
		net.WaitUntil("all items have arrived", func() error { return a.complete(id, 1, 10) })
		net.Kill(0)
		net.Restart(0)
		p = produce[tick](t, net.Node(0), streams.OnlineWhen(streams.AtLeast(0)))
		sent := uint64(0)
		net.WaitUntil("items of the new epoch arrive", func() error {
			sent++
			if err := p.Send(t.Context(), tick{Epoch: 2, N: sent}); err != nil {
				return err
			}
			time.Sleep(10 * time.Millisecond)
			return a.complete(id, 2, sent)
		})
		a.mu.Lock()
		defer a.mu.Unlock()
		if _, reported := a.gaps[streams.ProducerRestarted]; !reported {
			t.Errorf("the gaps were %v, want one for the restart", a.gaps)
		}
	})
}

// Two hundred consumers subscribe and close at random while a producer sends. A permanent consumer accounts for every
// item, and no subscription leaks. The test runs in real time, which limits the CPU time that the load takes.
//
// defects: 81
func TestConsumerChurn(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for seconds")
	t.Parallel()
	const maxConsumers, hosts = 200, 6
	net := loopback(t, "both", hosts+1)
	p := produce[tick](t, net.Node(0), streams.OnLag(streams.DropOldest), streams.OnlineWhen(streams.AtLeast(0)))
	stays := consumeVerified(t, net.Node(1))
	within(t, time.Minute, "subscribed", subscribed(p.When()))
	ctx, cancel := context.WithTimeout(t.Context(), faultRunDuration(3*time.Second, time.Minute))
	defer cancel()
	recv, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { stays.run(recv, nil) })
	var started, problems atomic.Int64
	for range maxConsumers {
		wg.Go(func() {
			for ctx.Err() == nil {
				a := newVerifier()
				var err error
				if a.c, err = streams.Consume[tick](net.Node(1+rand.IntN(hosts)), streams.OnGap(a.gap), fastBackoff); err != nil {
					t.Error(err)
					return
				}
				started.Add(1)
				mine, end := context.WithTimeout(ctx, time.Duration(rand.IntN(1000))*time.Millisecond)
				a.run(mine, nil)
				end()
				a.c.Close()
				a.mu.Lock()
				if len(a.problems) > 0 && problems.Add(1) < 5 {
					t.Error(a.problems)
				}
				a.mu.Unlock()
			}
		})
	}
	sent := publish(ctx, p, 1, 2000)
	net.WaitUntil("the permanent consumer has all items", func() error { return stays.complete(net.Node(0).ID(), 1, sent) })
	net.WaitFor("the other consumers are removed", func() bool { return len(p.Consumers()) == 1 })
	t.Logf("%d consumers subscribed and closed while %d items were sent; %v", started.Load(), sent, p.Stats())
}

// After a partition heals, every item is accounted for under every policy.
func TestPartition(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	for _, c := range policies {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
				p := produce[tick](t, net.Node(0), streams.OnLag(c.policy), streams.BufferSize(50), streams.OnlineWhen(streams.AtLeast(0)))
				a, b := consumeVerified(t, net.Node(1)), consumeVerified(t, net.Node(2))
				within(t, 5*time.Second, "two consumers", subscribed(p.When(), streams.AtLeast(2)))
				recv, stop := context.WithCancel(t.Context())
				var wg sync.WaitGroup
				defer wg.Wait()
				defer stop()
				wg.Go(func() { a.run(recv, nil) })
				wg.Go(func() { b.run(recv, nil) })
				send := func(d time.Duration, from uint64) uint64 {
					for start := time.Now(); time.Since(start) < d; time.Sleep(5 * time.Millisecond) {
						if p.TrySend(tick{Epoch: 1, N: from + 1}) == nil {
							from++
						}
					}
					return from
				}
				n := send(time.Second, 0)
				net.Partition([]int{2})
				n = send(20*time.Second, n) // the connection times out
				net.Heal()
				n = send(20*time.Second, n)
				net.Partition([]int{2})
				n = send(2*time.Second, n) // the connection survives
				net.Heal()
				n = send(30*time.Second, n)
				net.WaitUntil("all is accounted for", func() error {
					if err := a.complete(net.Node(0).ID(), 1, n); err != nil {
						return err
					}
					return b.complete(net.Node(0).ID(), 1, n)
				})
				for i, x := range []*verifier{a, b} {
					if received, lost := x.counts(); received+lost != n {
						t.Errorf("reader %d received %d and missed %d of %d", i, received, lost, n)
					}
				}
				if _, lost := a.counts(); lost > 0 && c.policy != streams.Block {
					t.Errorf("the consumer outside the partition lost %d items", lost)
				}
			})
		})
	}
}

// A thousand streams between two nodes share one connection and use little memory.
func TestThousandStreams(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	const count = 1000
	net := connected(t, "tcp", 2)
	before := heap()
	var ps []*streams.Producer[int]
	var cs []*streams.Consumer[int]
	n := tier.Pick(200, 200, count)
	for i := range n {
		name := streams.Named(fmt.Sprint("stream ", i))
		ps = append(ps, produce[int](t, net.Node(0), name))
		cs = append(cs, consume[int](t, net.Node(1), name))
	}
	for _, p := range ps {
		within(t, 60*time.Second, "subscribed", subscribed(p.When()))
	}
	for i, p := range ps {
		send(t, p, i)
	}
	for i, c := range cs {
		within(t, time.Minute, "receive", func(ctx context.Context) error {
			v, err := c.Recv(ctx)
			if err == nil && v != i {
				t.Fatalf("stream %d delivered %d", i, v)
			}
			return err
		})
	}
	each := (int64(heap()) - int64(before)) / int64(n)
	t.Logf("%d bytes per stream, both ends", each)
	if each > 32<<10 {
		t.Errorf("%d bytes per stream", each)
	}
	runtime.KeepAlive(cs)
}
