package spantest_test

import (
	"context"
	"regexp"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/spantest"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

var ids = regexp.MustCompile(` \([0-9a-f]{10}\)`)

// A trace spans three nodes: the first calls a function on the second, which writes to a collection that the third
// leads.
func TestThreeNodes(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		spans := spantest.New()
		net := vtime.Net(t, 3, testnet.Nodes(mosaik.WithTracing(spans)))
		net.DiscoverAll(t.Context())
		orders := func(i int) *collections.Map[string, int] {
			m, err := collections.NewMap[string, int](net.Node(i), "orders",
				collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond})))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := m.Put(t.Context(), "before", i); err != nil {
				t.Fatal(err)
			}
			return m
		}
		_, second := orders(2), orders(1)
		_, err := functions.Serve(net.Node(1), "order", func(ctx context.Context, n int) (int, error) {
			if _, err := second.Put(ctx, "a", n); err != nil {
				return 0, err
			}
			_, err := second.DeleteMany(ctx, "a", "b")
			return n, err
		})
		if err != nil {
			t.Fatal(err)
		}
		order, err := functions.NewCaller[int, int](net.Node(0), "order")
		if err != nil {
			t.Fatal(err)
		}
		if spans.Len() > 0 {
			t.Errorf("%d spans recorded for untraced calls", spans.Len())
		}
		ctx, end := spans.Start(t.Context(), "request")
		if _, err := order.Call(ctx, 5); err != nil {
			t.Fatal(err)
		}
		end()
		const want = `request
  order, client on 0: handler chosen
    order, server on 1
      map.put orders on 1
        put orders, client on 1: sent to the leader; committed
          commit map orders, server on 2: proposed; committed
          apply map orders on 1
      map.delete orders on 1
        delete orders, client on 1: sent to the leader; committed
          commit map orders, server on 2: proposed; committed
          apply map orders on 1
`
		if got := ids.ReplaceAllString(spans.Await(t, ctx, 11, net.Nodes()...), ""); got != want {
			t.Errorf("the trace is\n%swant\n%s", got, want)
		}
		const attrs = "db.collection.name=orders db.operation.batch.size=2 db.operation.name=delete db.system.name=mosaik mosaik.commands=1 mosaik.group=map orders"
		if got := ids.ReplaceAllString(spans.Attributes("delete orders"), ""); got != attrs {
			t.Errorf("attributes %s\nwant %s", got, attrs)
		}
	})
}
