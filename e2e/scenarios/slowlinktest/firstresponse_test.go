package slowlinktest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
)

// Once it is connected, a new client needs one round trip each for the catalog, the session, the types and its call.
func TestRoundTripsOfFirstResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rtt = 80 * time.Millisecond
		net := testnet.Simulated(t, 2, testnet.Links(testnet.Link{Delay: rtt / 2}))
		member, client := net.Node(0), net.Node(1)
		m := must(collections.NewMap[string, int](member, "m"))(t)
		must(m.Put(t.Context(), "k", 1))(t)
		c := must(collections.NewMapClient[string, int](client, "m"))(t)
		if err := node.Of(client).Host.Connect(t.Context(), member.Addr()); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		go client.Discovery().Dial(t.Context(), member.Addr())
		v, _, err := c.Get(t.Context(), "k")
		if took := time.Since(start); v != 1 || err != nil || took > 4*rtt+rtt/4 {
			t.Errorf("got %d, %v after %v; want 1 after 4 round trips of %v", v, err, took, rtt)
		}

		must(c.Put(t.Context(), "k", 2))(t)
		start = time.Now()
		writer := must(collections.NewMapClient[string, int](client, "m"))(t)
		must(writer.Put(t.Context(), "k", 3))(t)
		if took := time.Since(start); took > 3*rtt+rtt/4 {
			t.Errorf("the first write of another client took %v, want 3 round trips of %v", took, rtt)
		}
	})
}
