package streams_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// With Nearest, a consumer finds the nearest of many unmeasured producers, replaces a producer that stops, and switches
// to a nearer producer that appears.
func TestNearest(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const others = 30
		net := testnet.Simulated(t, 0)
		net.Add()
		var opts []mosaik.Option
		producers := []int{} // sorted by distance
		for i := 1; i <= others; i++ {
			net.Add(opts...)
			if i == 1 {
				opts = append(opts, mosaik.WithBootstrap(net.Node(1).Addr()))
			}
			net.SetLink(0, i, testnet.Link{Delay: time.Duration(i*7%31) * 3 * time.Millisecond})
			producers = append(producers, i)
		}
		slices.SortFunc(producers, func(a, b int) int { return a*7%31 - b*7%31 })
		produce := func(i int) {
			produce[int](t, net.Node(i), streams.Named("s"), streams.OnLag(streams.DropOldest), streams.OnlineWhen(streams.AtLeast(0)))
		}
		for _, i := range producers[1:] {
			produce(i)
		}
		if err := net.Node(0).Discovery().Dial(t.Context(), net.Node(1).Addr()); err != nil {
			t.Fatal(err)
		}
		c := consume[int](t, net.Node(0), streams.Named("s"), streams.Nearest(2))
		from := func(want ...int) func() bool {
			return func() bool {
				var got, ids []mosaik.PeerID
				for _, ch := range c.Producers() {
					got = append(got, ch.Producer())
				}
				for _, i := range want {
					ids = append(ids, net.Node(i).ID())
				}
				slices.SortFunc(got, mosaik.PeerID.Compare)
				slices.SortFunc(ids, mosaik.PeerID.Compare)
				return slices.Equal(got, ids)
			}
		}
		soon := func(what string, holds func() bool) {
			t.Helper()
			for end := time.Now().Add(10 * time.Second); !holds(); time.Sleep(10 * time.Millisecond) {
				if time.Now().After(end) {
					t.Fatalf("timed out: %s; %v", what, c.Status())
				}
			}
		}
		soon("the two nearest", from(producers[1], producers[2]))
		time.Sleep(20 * time.Second)
		if !from(producers[1], producers[2])() || len(c.Status().Refused) != 0 {
			t.Errorf("the consumer did not keep the two nearest producers: %v", c.Status())
		}
		net.Kill(producers[1])
		soon("the next nearest replaces a killed producer", from(producers[2], producers[3]))
		produce(producers[0])
		soon("a nearer producer replaces the farthest", from(producers[0], producers[2]))
	})
}
