package monitor

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// Producers and consumers that select each other by tags have a problem only while no node has the tag.
func TestSelectionByTags(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 4)
		net.DiscoverAll(t.Context())
		check := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		problems := func() *fixture {
			time.Sleep(10 * time.Second)
			fx := newFixture()
			for _, node := range net.Nodes() {
				fx.nodes = append(fx.nodes, &testNode{Node: node.Status()})
			}
			fx.after(0)
			fx.after(time.Minute)
			return fx
		}
		active := streams.Require(func(p discovery.PeerInfo) bool { return p.HasTag("active") })
		for i := range 2 {
			check(streams.Produce[int](net.Node(i), streams.Named("orders"), active))
			check(streams.Consume[int](net.Node(2+i), streams.Named("orders"), active))
		}
		for i := range 2 {
			check(nil, net.Node(i).Discovery().AddTags("active"))
			check(nil, net.Node(2+i).Discovery().AddTags("active"))
			expect(t, "problems with an active pair", problems().problems())

			check(nil, net.Node(i).Discovery().RemoveTags("active"))
			check(nil, net.Node(2+i).Discovery().RemoveTags("active"))
			advice := ""
			for _, p := range problems().state.Problems {
				advice += p.Todo + "\n"
			}
			if !strings.Contains(advice, "Compare the tags") || strings.Contains(advice, "ticket") {
				t.Errorf("the advice without an active pair is:\n%s", advice)
			}
		}
	})
}
