package streams_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// A reader of Undelivered that misses items causes one warning.
func TestUndeliveredOverflowIsLogged(t *testing.T) {
	simulate(t, nil, func(t *testing.T, net *testnet.Sim) {
		var log strings.Builder
		node := net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		p := produce[int](t, node, streams.OnlineWhen(streams.AtLeast(0)), streams.BufferSize(2))
		p.Undelivered(t.Context())
		for i, want := range []int{0, 0, 1, 1} {
			send(t, p, i)
			synctest.Wait()
			if got := strings.Count(log.String(), "reader of Undelivered is too slow"); got != want {
				t.Errorf("%d warnings after %d items, want %d", got, i+1, want)
			}
		}
	})
}

// A consumer with the most and the largest keys receives their items. One more key or byte is an error.
func TestLimitsOfKeys(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		var keys []string
		for i := range 257 {
			keys = append(keys, fmt.Sprintf("%0256d", i))
		}
		for _, invalid := range [][]string{keys, {keys[0] + "x"}} {
			if _, err := streams.Consume[string](net.Node(1), streams.Keys(invalid...)); err == nil {
				t.Errorf("%d keys of %d bytes were accepted", len(invalid), len(invalid[0]))
			}
		}
		p := produce[string](t, net.Node(0), streams.WithKey(func(s string) string { return s }))
		c := consume[string](t, net.Node(1), streams.Keys(keys[:256]...))
		send(t, p, keys[0], keys[256], keys[0]+"x", keys[255])
		expect(t, c, keys[0], keys[255])
	})
}

// The subscription past the limit for one peer is reported, and opens when another one closes.
func TestSubscriptionPastTheLimit(t *testing.T) {
	tier.Need(t, tier.Long, "it takes many seconds of CPU time")
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		const limit = 8192
		var last *streams.Consumer[int]
		for range limit {
			last = consume[int](t, net.Node(1))
		}
		p := produce[int](t, net.Node(0))
		net.WaitFor("all subscriptions", func() bool { return p.Stats().Peers == limit })
		extra := consume[int](t, net.Node(1))
		net.WaitFor("a rejection", func() bool { return strings.Contains(extra.Status().String(), "too many subscriptions") })
		last.Close()
		within(t, time.Minute, "the subscription", subscribed(extra.When()))
	})
}
