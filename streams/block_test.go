package streams_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// The tests in this file cover the default policy, Block: Send waits for consumers, and disconnects stalled consumers
// only after a StallTimeout.

// placements maps subtest names to the node of the consumer. The producer is on node 0.
var placements = map[string]int{"another node": 1, "same node": 0}

var stallTimeout = streams.StallTimeout(5 * time.Second)

// With the default options, a burst loses no items.
func TestBurstLosesNothing(t *testing.T) {
	const count = 200_000
	for name, at := range placements {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				p := produce[int](t, net.Node(0))
				c := consume[int](t, net.Node(at), streams.OnGap(func(g streams.Gap) { t.Errorf("%v", g) }))
				go func() {
					for i := range count {
						if err := p.Send(t.Context(), i); err != nil {
							t.Errorf("send item %d: %v", i, err)
							return
						}
					}
					p.Close()
				}()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				for i := range count {
					if v, err := c.Recv(ctx); err != nil || v != i {
						t.Fatalf("received %v, %v, want %v", v, err, i)
					}
				}
			})
		})
	}
}

// The producer waits for a consumer that makes progress, however slowly, and the consumer misses nothing.
func TestProducerWaitsForSlowConsumer(t *testing.T) {
	t.Parallel()
	const count = 300
	for name, at := range placements {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				p := produce[int](t, net.Node(0), streams.BufferSize(64), stallTimeout)
				c := consume[int](t, net.Node(at))
				go func() {
					for i := range count {
						p.Send(t.Context(), i)
					}
				}()
				for i := range count {
					time.Sleep(4 * time.Second)
					expect(t, c, i)
				}
				if ch := channel(t, p.Consumers(), net.Node(at).ID()); ch.Stats().Items != count {
					t.Errorf("the original channel was closed: %v", ch)
				}
			})
		})
	}
}

// With a StallTimeout, stalled consumers block the other consumers for five seconds in total and are then disconnected. Both sides report
// the reason, and the consumers are notified of the gap when they resume.
func TestStalledConsumersAreDisconnected(t *testing.T) {
	const count = 1000
	for name, at := range placements {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
				p := produce[int](t, net.Node(0), streams.BufferSize(16), stallTimeout)
				good := consume[int](t, net.Node(2))
				missed := make([]uint64, 2)
				var stuck []*streams.Consumer[int]
				for i := range missed {
					stuck = append(stuck, consume[int](t, net.Node(at), fastBackoff, streams.OnGap(func(g streams.Gap) {
						missed[i] += g.Lost
						if !g.Exact || g.Cause != streams.Lagged {
							t.Errorf("%+v, want an exact gap with the cause Lagged", g)
						}
					})))
				}
				within(t, 3*time.Second, "three consumers", subscribed(p.When(), streams.AtLeast(3)))
				ch := channel(t, p.Consumers(), net.Node(at).ID())
				start := time.Now()
				go func() {
					for i := range count {
						p.Send(t.Context(), i)
					}
				}()
				all := make(chan struct{})
				go func() {
					defer close(all)
					for i := range count {
						if v, err := good.Recv(t.Context()); err != nil || v != i {
							t.Errorf("received %v, %v, want %v", v, err, i)
							return
						}
					}
				}()
				time.Sleep(4 * time.Second)
				if s := p.Status(); !strings.Contains(s.String(), "blocked by the consumer on "+net.Node(at).Discovery().Describe(net.Node(at).ID())) {
					t.Errorf("the status does not name the blocking consumer:\n%v", s)
				}
				<-all
				synctest.Wait() // until the consumers are notified
				if d := time.Since(start); d < 5*time.Second || d > 5500*time.Millisecond {
					t.Errorf("the other consumer was blocked for %v", d)
				}
				if code, detail := ch.Reason(); code != streams.TooSlow || !strings.Contains(detail, "consumed nothing for 5s") {
					t.Errorf("the channel was closed with %v: %s", code, detail)
				}
				for _, s := range []streams.Status{p.Status(), stuck[0].Status()} {
					if len(s.Refused) != 1 || s.Refused[0].Reason != streams.TooSlow {
						t.Errorf("the status does not report TooSlow:\n%v", s)
					}
				}
				for i, c := range stuck {
					received := len(drain(t, c))
					within(t, time.Minute, "subscribed again", subscribed(c.When()))
					received += len(drain(t, c))
					if uint64(received)+missed[i] != count {
						t.Errorf("received %d and missed %d of %d", received, missed[i], count)
					}
				}
			})
		})
	}
}

// StallTimeout sets how long the producer waits for a stalled consumer.
func TestStallTimeout(t *testing.T) {
	for _, c := range []struct {
		timeout time.Duration
		lives   time.Duration // how long the channel stays open after the producer blocks
		ends    bool
	}{
		{2 * time.Second, 1900 * time.Millisecond, true},
		{time.Minute, 59 * time.Second, true},
		{-1, time.Hour, false},
	} {
		t.Run(c.timeout.String(), func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				p := produce[int](t, net.Node(0), streams.BufferSize(4), streams.StallTimeout(c.timeout))
				consume[int](t, net.Node(1))
				within(t, 3*time.Second, "a consumer", subscribed(p.When()))
				ch := p.Consumers()[0]
				for p.TrySend(1) == nil {
					synctest.Wait()
				}
				if err := p.TrySend(1); !errors.Is(err, streams.ErrFull) {
					t.Errorf("TrySend without room: %v", err)
				}
				never(t, c.lives, "send", func(ctx context.Context) error { return p.Send(ctx, 1) })
				if !ch.IsConnected() {
					t.Errorf("disconnected too early: %v", ch)
				}
				time.Sleep(200 * time.Millisecond)
				time.Sleep(time.Second)
				if ch.IsConnected() == c.ends {
					t.Errorf("after %v: %v", c.timeout, ch)
				}
			})
		})
	}
}

// Close sends the queued items. If the consumer is too slow, both the error and the consumer's gap report the number of
// unsent items.
func TestCloseReportsUnsentItems(t *testing.T) {
	for name, at := range placements {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				for _, takes := range []bool{true, false} {
					p := produce[int](t, net.Node(0))
					missed := uint64(0)
					c := consume[int](t, net.Node(at), streams.BufferSize(10), streams.OnGap(func(g streams.Gap) { missed += g.Lost }))
					for i := range 50 {
						send(t, p, i)
					}
					received := 0
					if takes {
						go func() {
							time.Sleep(time.Second)
							for range c.All(t.Context()) {
								received++
							}
						}()
					}
					err := p.Close()
					time.Sleep(time.Second)
					synctest.Wait()
					if takes {
						if err != nil || received != 50 || missed > 0 {
							t.Errorf("%v; received %d and missed %d of 50", err, received, missed)
						}
					} else {
						received = len(drain(t, c))
						if !errors.Is(err, streams.ErrUnsent) || !strings.Contains(err.Error(), "40") ||
							received != 10 || missed != 40 {
							t.Errorf("%v; received %d and missed %d of 50", err, received, missed)
						}
					}
					if again := p.Close(); again != err {
						t.Errorf("the second Close returned %v, the first %v", again, err)
					}
					c.Close()
				}
			})
		})
	}
}

// Close waits for a slow consumer as long as it makes progress.
func TestCloseWaitsForSlowConsumer(t *testing.T) {
	for name, at := range placements {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				p := produce[int](t, net.Node(0))
				c := consume[int](t, net.Node(at), streams.BufferSize(10))
				received := make(chan int, 1)
				go func() {
					n := 0
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					defer cancel()
					for range c.All(ctx) {
						time.Sleep(200 * time.Millisecond)
						n++
						if n == 100 {
							break
						}
					}
					received <- n
				}()
				for i := range 100 {
					send(t, p, i)
				}
				if err := p.Close(); err != nil {
					t.Errorf("close while a consumer receives 5 items a second: %v", err)
				}
				if n := <-received; n != 100 {
					t.Errorf("%d of 100 items arrived", n)
				}
			})
		})
	}
}

// A producer whose loop was stalled does not disconnect its consumers, because it may not have processed their credit
// yet.
func TestStalledProducerKeepsConsumers(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		var holdUp atomic.Bool
		p := produce[int](t, net.Node(0), streams.BufferSize(4), stallTimeout, streams.Require(func(discovery.PeerInfo) bool {
			if holdUp.Swap(false) {
				time.Sleep(10 * time.Second)
			}
			return true
		}))
		c := consume[int](t, net.Node(1))
		go func() {
			for i := range 100 {
				p.Send(t.Context(), i)
			}
		}()
		within(t, 3*time.Second, "a consumer", subscribed(p.When()))
		time.Sleep(time.Second)
		holdUp.Store(true)
		time.Sleep(14 * time.Second)
		for i := range 100 {
			expect(t, c, i)
		}
	})
}

// The producer detects progress in two difficult cases: on a slow link whose buffers hold most of a window, and when
// small items precede a large item that exhausts the window.
func TestSlowProgressIsDetected(t *testing.T) {
	long := strings.Repeat("x", 1000)
	t.Run("slow link", func(t *testing.T) {
		simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
			p := produce[string](t, net.Node(0), streams.BufferBytes(1<<20), stallTimeout)
			c := consume[string](t, net.Node(1))
			within(t, 3*time.Second, "a consumer", subscribed(p.When()))
			net.SetLinks(testnet.Link{Delay: time.Millisecond, Bandwidth: 30_000})
			const count = 5000
			go func() {
				for range count {
					p.Send(t.Context(), long)
				}
			}()
			for range count {
				expect(t, c, long)
			}
			if s := p.Consumers(); len(s) != 1 || s[0].Stats().Items != count {
				t.Errorf("the original channel was closed:\n%v", p.Status())
			}
		})
	})
	t.Run("large item", func(t *testing.T) {
		simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
			p := produce[string](t, net.Node(0), streams.BufferSize(60), stallTimeout)
			c := consume[string](t, net.Node(1), streams.BufferBytes(500))
			within(t, 3*time.Second, "a consumer", subscribed(p.When()))
			items := append(slices.Repeat([]string{"short"}, 50), slices.Repeat([]string{long}, 100)...)
			go func() {
				for _, v := range items {
					p.Send(t.Context(), v)
				}
			}()
			for _, v := range items {
				time.Sleep(4 * time.Second)
				expect(t, c, v)
			}
			if s := p.Consumers(); len(s) != 1 || s[0].Stats().Items != uint64(len(items)) {
				t.Errorf("the original channel was closed:\n%v", p.Status())
			}
		})
	})
}
