package streams_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// A consumer that has a gap every 20 s for two minutes logs some of them, unless it has OnGap.
func TestGapsAreLogged(t *testing.T) {
	for name, test := range map[string]struct {
		policy streams.Policy
		onGap  func(streams.Gap)
		want   int
	}{
		"once a minute":       {streams.Disconnect, nil, 2},
		"once for DropOldest": {streams.DropOldest, nil, 1},
		"not with OnGap":      {streams.Disconnect, func(streams.Gap) {}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(1), func(t *testing.T, net *testnet.Sim) {
				var log strings.Builder
				node := net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
				net.DiscoverAll(t.Context())
				p := produce[int](t, net.Node(0), streams.OnLag(test.policy), streams.BufferSize(2), streams.OnlineWhen(streams.AtLeast(0)))
				c := consume[int](t, node, fastBackoff, streams.OnGap(test.onGap))
				within(t, 3*time.Second, "subscribed", subscribed(p.When()))
				for range 6 {
					send(t, p, make([]int, 20)...)
					for range 2 {
						time.Sleep(10 * time.Second)
						drain(t, c)
					}
				}
				synctest.Wait()
				if n := strings.Count(log.String(), "use OnGap"); n != test.want || n > 0 && !strings.Contains(log.String(), "the consumer was too slow") {
					t.Errorf("%d warnings, want %d with the cause:\n%s", n, test.want, &log)
				}
			})
		})
	}
}
