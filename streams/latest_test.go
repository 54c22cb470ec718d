package streams_test

import (
	"errors"
	"maps"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// keyedValue is an item for the policy KeepLatest.
type keyedValue struct {
	Key     string
	Value   int64
	Padding string
}

func kv(key string, value int64) keyedValue { return keyedValue{Key: key, Value: value} }

func produceLatest(t *testing.T, net *mosaik.Network) *streams.Producer[keyedValue] {
	t.Helper()
	return produce[keyedValue](t, net, streams.OnLag(streams.KeepLatest), streams.OnlineWhen(streams.AtLeast(0)),
		streams.WithKey(func(v keyedValue) string { return v.Key }))
}

func failOnGap(t *testing.T) streams.Option {
	return streams.OnGap(func(g streams.Gap) { t.Errorf("gap: %v", g) })
}

// The producer sends 5,000 items per second for 100 keys, and the consumer reads at most 100.
func TestKeepLatestStaysFresh(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for name, test := range map[string]struct {
		node, padding int
		link          testnet.Link
	}{
		"local":                  {},
		"remote":                 {node: 1},
		"slow link":              {1, 100, slowLink},
		"slow link, large items": {1, 1000, slowLink},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				net.SetLinks(test.link)
				p, c := produceLatest(t, net.Node(0)), consume[keyedValue](t, net.Node(test.node), failOnGap(t))
				within(t, time.Minute, "subscribed", subscribed(p.When()))
				sent, received := map[string]int64{}, map[string]int64{}
				var oldest time.Duration
				var reader sync.WaitGroup
				reader.Go(func() {
					for v := range c.All(t.Context()) {
						if v.Value <= received[v.Key] {
							t.Errorf("key %s is out of order", v.Key)
						}
						received[v.Key] = v.Value
						oldest = max(oldest, time.Since(time.Unix(0, v.Value)))
						time.Sleep(10 * time.Millisecond)
					}
				})
				padding := strings.Repeat("x", test.padding)
				for range 600 {
					time.Sleep(20 * time.Millisecond)
					for key := range 100 {
						v := keyedValue{strconv.Itoa(key), time.Now().UnixNano(), padding}
						sent[v.Key] = v.Value
						if err := p.TrySend(v); err != nil {
							t.Fatal(err)
						}
					}
				}
				if err := p.Close(); err != nil {
					t.Error(err)
				}
				time.Sleep(3 * time.Second)
				c.Close()
				reader.Wait()
				s := c.Stats()
				t.Logf("the oldest item was %v old; %v", oldest, s)
				if oldest > 2*time.Second+test.link.Delay || s.Items < 900 || s.Items+s.Replaced != p.Stats().Items {
					t.Errorf("the items were too old or too few; the producer has %v", p.Stats())
				}
				if !maps.Equal(sent, received) {
					t.Error("the consumer lacks the last value of a key")
				}
			})
		})
	}
}

func TestKeepLatestStartsWithEachKey(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		long := strings.Repeat("k", 100)
		p := produceLatest(t, net.Node(0))
		send(t, p, kv("a", 1), kv(long+"1", 2), kv(long+"2", 3), kv("a", 4))
		all := consume[keyedValue](t, net.Node(1), failOnGap(t), streams.ReuseMemory(), streams.BufferSize(1))
		one := consume[keyedValue](t, net.Node(1), streams.Keys(long+"2"))
		expect(t, all, kv(long+"1", 2), kv(long+"2", 3), kv("a", 4))
		expect(t, one, kv(long+"2", 3))
		expectNothing(t, one)

		net.Cut(0, 1)
		time.Sleep(time.Minute)
		send(t, p, kv("a", 5), kv("a", 6))
		net.Heal()
		within(t, 5*time.Minute, "subscribed", subscribed(all.When()))
		expect(t, all, kv(long+"1", 2), kv(long+"2", 3), kv("a", 6))
		expectNothing(t, all)
	})
}

// A replacement keeps its turn. It affects neither other producers nor their policies.
func TestKeepLatestWithSeveralProducers(t *testing.T) {
	simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
		latest := streams.OnLag(streams.KeepLatest)
		producers := []*streams.Producer[int]{produce[int](t, net.Node(0), latest), produce[int](t, net.Node(1), latest), produce[int](t, net.Node(2))}
		c := consume[int](t, net.Node(0), failOnGap(t))
		for i := range 7 {
			send(t, producers[i%3], i)
			time.Sleep(time.Second)
		}
		expect(t, c, 6, 4, 2, 5)
		expectNothing(t, c)
		if s := c.Stats().String(); !strings.Contains(s, "3 replaced") {
			t.Errorf("stats: %s", s)
		}
	})
}

func TestKeepLatestCloseOnSlowLink(t *testing.T) {
	overSlowLink(t, func(t *testing.T, net *testnet.Sim) {
		p, c := produceLatest(t, net.Node(0)), consume[keyedValue](t, net.Node(1), failOnGap(t))
		within(t, time.Minute, "subscribed", subscribed(p.When()))
		items := []keyedValue{{"a", 1, largeItem.Text}, kv("b", 2)}
		send(t, p, items...)
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		expect(t, c, items...)
	})
}

func TestKeepLatestLimits(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		if _, err := streams.Produce[int](net.Node(0), streams.OnLag(streams.KeepLatest), streams.History(1)); err == nil {
			t.Error("History was accepted")
		}
		for padding, limit := range map[string]int{"": streams.MaxLatestKeys, largeItem.Text: streams.MaxLatestBytes / len(largeItem.Text)} {
			p := produceLatest(t, net.Node(0))
			for i := range limit + 1 {
				err := p.TrySend(keyedValue{strconv.Itoa(i), 0, padding})
				if errors.Is(err, streams.ErrKeyLimit) != (i == limit) {
					t.Fatalf("key %d of %d: %v", i, limit, err)
				}
			}
			send(t, p, keyedValue{"0", 1, padding})
			p.Close()
		}
	})
}

func TestKeepLatestWithNearest(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: 50 * time.Millisecond})
		near, far := produceLatest(t, net.Node(0)), produceLatest(t, net.Node(1))
		send(t, near, kv("a", 1))
		send(t, far, kv("a", 2), kv("b", 3), kv("a", 4))
		time.Sleep(time.Minute)
		c := consume[keyedValue](t, net.Node(0), streams.Nearest(1), failOnGap(t))
		expect(t, c, kv("a", 1))
		expectNothing(t, c)
		near.Close()
		expect(t, c, kv("b", 3), kv("a", 4))
		expectNothing(t, c)
	})
}

func TestKeepLatestMetrics(t *testing.T) {
	simulate(t, nodes(0), func(t *testing.T, net *testnet.Sim) {
		reg := prometheus.NewRegistry()
		producer, consumer := net.Add(mosaik.WithMetrics(reg)), net.Add(mosaik.WithMetrics(reg))
		net.DiscoverAll(t.Context())
		net.SetLinks(testnet.Link{Delay: 50 * time.Millisecond})
		p, c := produceLatest(t, producer), consume[keyedValue](t, consumer)
		within(t, time.Minute, "subscribed", subscribed(p.When()))
		send(t, p, keyedValue{"a", 1, strings.Repeat("x", 32<<10)}) // fills the window
		time.Sleep(time.Millisecond)
		send(t, p, kv("a", 2), kv("a", 3), kv("a", 4))
		time.Sleep(5 * time.Second)
		expect(t, c, kv("a", 4))
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]float64{}
		for _, f := range families {
			if side, ok := strings.CutSuffix(f.GetName(), "_items_replaced_total"); ok {
				got[side] = f.GetMetric()[0].GetCounter().GetValue()
			}
		}
		want := map[string]float64{"mosaik_streams_producer": 2, "mosaik_streams_consumer": 3}
		if !maps.Equal(got, want) || p.Stats().Replaced != 2 {
			t.Errorf("the metrics are %v, want %v; the producer has %v", got, want, p.Stats())
		}
	})
}
