package streams_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestForget(t *testing.T) {
	for name, at := range map[string]int{"local": 0, "remote": 1} {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				p, current := produceLatest(t, net.Node(0)), consume[keyedValue](t, net.Node(at), failOnGap(t))
				within(t, time.Minute, "subscribed", subscribed(p.When()))
				long := strings.Repeat("k", 100)
				send(t, p, kv(long, 1), kv("again", 2), kv("kept", 3))
				p.Forget(long)
				p.Forget("unknown")
				expect(t, current, kv(long, 1), kv("again", 2), kv("kept", 3))
				p.Forget("again")
				send(t, p, kv("again", 4))
				expect(t, current, kv("again", 4))
				later := consume[keyedValue](t, net.Node(at), failOnGap(t))
				expect(t, later, kv("kept", 3), kv("again", 4))
				expectNothing(t, later)
				expectNothing(t, current)
			})
		})
	}
}

// Forgotten keys do not count toward the producer's limit, and a consumer that misses some gets one gap.
func TestForgottenKeysThatConsumerMisses(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	const tooMany = 2*streams.MaxLatestKeys + 5000
	for name, test := range map[string]struct {
		node, keys int
		reset      bool
		want       streams.Gap
	}{
		"full buffer": {0, tooMany, false, streams.Gap{Cause: streams.Lagged}},
		"full queue":  {1, tooMany, false, streams.Gap{Cause: streams.Lagged}},
		"reconnect":   {1, 1, true, streams.Gap{Cause: streams.Away}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				net.SetLinks(testnet.Link{Delay: time.Millisecond})
				var gaps []streams.Gap
				p := produceLatest(t, net.Node(0))
				c := consume[keyedValue](t, net.Node(test.node), streams.OnGap(func(g streams.Gap) { gaps = append(gaps, g) }))
				within(t, time.Minute, "subscribed", subscribed(p.When()))
				if test.reset {
					net.Reset(0, 1)
				}
				for i := range test.keys {
					key := strconv.Itoa(i)
					if err := p.TrySend(kv(key, 0)); err != nil {
						t.Fatal(err)
					}
					p.Forget(key)
				}
				send(t, p, kv("kept", 1))
				for v := range c.All(t.Context()) {
					if v.Key == "kept" {
						break
					}
				}
				test.want.Producer = net.Node(0).ID()
				if len(gaps) != 1 || gaps[0] != test.want {
					t.Errorf("gaps %+v, want %+v", gaps, test.want)
				}
			})
		})
	}
}
