package streams_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// The tests in this file cover what a slow or paused consumer means for the others under Block.

// countItems receives from c until the test ends, and takes the given time for each item.
func countItems[T any](t *testing.T, c *streams.Consumer[T], each time.Duration) *atomic.Int64 {
	received := new(atomic.Int64)
	go func() {
		for range c.All(t.Context()) {
			received.Add(1)
			if each > 0 {
				backoff.Sleep(t.Context(), each)
			}
		}
	}()
	return received
}

// saturate sends v until the test ends.
func saturate[T any](t *testing.T, p *streams.Producer[T], v T) {
	go func() {
		for p.Send(t.Context(), v) == nil {
		}
	}()
}

// expectPace checks that a counter advances by about rate per second, in each of several periods of four seconds.
func expectPace(t *testing.T, what string, rate float64, counter func() int64) {
	t.Helper()
	for range 5 {
		before := counter()
		time.Sleep(4 * time.Second)
		if n := counter() - before; float64(n) < 2*rate || float64(n) > 6*rate {
			t.Fatalf("%s advanced by %d items in 4s, want about %v", what, n, 4*rate)
		}
	}
}

func TestPausedConsumerMissesNothing(t *testing.T) {
	const count = 60_000 // more than all buffers hold
	for name, at := range placements {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
				p := produce[int](t, net.Node(0))
				paused := consume[int](t, net.Node(at), failOnGap(t))
				other := countItems(t, consume[int](t, net.Node(2), failOnGap(t)), 0)
				within(t, 3*time.Second, "both", subscribed(p.When(), streams.AtLeast(2)))
				go func() {
					for i := range count {
						p.Send(t.Context(), i)
					}
				}()
				time.Sleep(time.Minute)
				if s := p.Status(); !strings.Contains(s.Reason, net.Node(at).Discovery().Describe(net.Node(at).ID())) {
					t.Errorf("the status does not name the paused consumer:\n%v", s)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				for i := range count {
					if v, err := paused.Recv(ctx); err != nil || v != i {
						t.Fatalf("received %v, %v, want %v", v, err, i)
					}
				}
				time.Sleep(time.Second)
				if n := other.Load(); n != count {
					t.Errorf("the other consumer received %d of %d items", n, count)
				}
			})
		})
	}
}

func TestSlowConsumerSetsThePace(t *testing.T) {
	for name, test := range map[string]struct {
		node, size int
		opts       []streams.Option
	}{
		"another node": {1, 500, nil},
		"same node":    {0, 500, nil},
		"large items":  {1, 64 << 10, nil},
		"with keys":    {1, 1, []streams.Option{streams.Keys("k")}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
				p := produce[[]byte](t, net.Node(0), streams.WithKey(func([]byte) string { return "k" }))
				countItems(t, consume[[]byte](t, net.Node(test.node), append(test.opts, failOnGap(t))...), time.Second)
				fast := countItems(t, consume[[]byte](t, net.Node(2), failOnGap(t)), 0)
				within(t, 3*time.Second, "both", subscribed(p.When(), streams.AtLeast(2)))
				saturate(t, p, make([]byte, test.size))
				time.Sleep(10 * time.Second)
				expectPace(t, "the fast consumer", 1, fast.Load)
				expectPace(t, "Send", 1, func() int64 { return int64(p.Stats().Items) })
				late := countItems(t, consume[[]byte](t, net.Node(2), failOnGap(t)), 0)
				expectPace(t, "a new consumer", 1, late.Load)
			})
		})
	}
}

// A slow consumer whose replayed history exceeds the bytes of its queue lets the others advance at half its pace.
func TestLargeReplayDoesNotStopOtherConsumers(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		item := make([]byte, 1000)
		p := produce[[]byte](t, net.Node(0), streams.BufferBytes(10_000), streams.History(500))
		fast := countItems(t, consume[[]byte](t, net.Node(0)), 0)
		for range 500 {
			send(t, p, item)
		}
		time.Sleep(time.Minute)
		countItems(t, consume[[]byte](t, net.Node(1)), 100*time.Millisecond)
		within(t, 3*time.Second, "both", subscribed(p.When(), streams.AtLeast(2)))
		saturate(t, p, item)
		time.Sleep(time.Second)
		expectPace(t, "the fast consumer", 5, fast.Load)
	})
}

func TestUnreachableConsumerReleasesProducer(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		p := produce[int](t, net.Node(0), streams.BufferSize(4))
		consume[int](t, net.Node(1))
		countItems(t, consume[int](t, net.Node(0)), 0)
		within(t, 3*time.Second, "both", subscribed(p.When(), streams.AtLeast(2)))
		for range 20 { // fills all buffers
			p.TrySend(0)
			time.Sleep(time.Second)
		}
		never(t, time.Minute, "send", func(ctx context.Context) error { return p.Send(ctx, 0) })
		net.Partition([]int{1})
		within(t, 10*time.Second, "send", func(ctx context.Context) error { return p.Send(ctx, 0) })
	})
}

// Close waits for a paused consumer within its limit, and the other consumer receives all items in any case.
func TestCloseBesidePausedConsumer(t *testing.T) {
	const buffer, count = 10, 30 // the items fill the window, the queue and the input queue
	for name, test := range map[string]struct {
		pause, took time.Duration
		node        bool // close the node instead of the producer
		opts        []streams.Option
		want        error
	}{
		"short pause":   {pause: 8 * time.Second, took: 8 * time.Second},
		"long pause":    {pause: time.Hour, took: 30 * time.Second, want: streams.ErrUnsent},
		"stall timeout": {pause: time.Hour, took: 2 * time.Second, opts: []streams.Option{streams.StallTimeout(time.Minute)}, want: streams.ErrUnsent},
		"node":          {pause: time.Hour, took: 2 * time.Second, node: true, want: streams.ErrUnsent},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
				p := produce[int](t, net.Node(0), append(test.opts, streams.BufferSize(buffer))...)
				paused := consume[int](t, net.Node(1))
				other := countItems(t, consume[int](t, net.Node(2), failOnGap(t)), 0)
				time.Sleep(10 * time.Second)
				send(t, p, make([]int, count)...)
				defer time.AfterFunc(test.pause, func() { countItems(t, paused, 0) }).Stop()
				stop, start := p.Close, time.Now()
				if test.node {
					stop = net.Node(0).Close
				}
				err := stop()
				if took := time.Since(start); !errors.Is(err, test.want) || took < test.took || took > test.took+time.Second {
					t.Errorf("Close returned %v after %v, want %v after %v", err, took, test.want, test.took)
				}
				time.Sleep(time.Second)
				if n := other.Load(); n != count {
					t.Errorf("the other consumer received %d of %d items", n, count)
				}
				if n := paused.Stats().Items; test.want == nil && n != count {
					t.Errorf("the paused consumer received %d of %d items", n, count)
				}
			})
		})
	}
}
