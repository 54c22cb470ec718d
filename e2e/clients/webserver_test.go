package clients

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// The JavaScript client keeps its limits during a burst of calls. testdata/webserver.mjs describes the cases.
//
// This test and TestRules are not parallel. They check deadlines during bursts, which the bursts of other tests make up to ten
// times slower.
func TestNodeBursts(t *testing.T) {
	tier.Need(t, tier.CI, "it sends thousands of calls")
	runWebServerCases(t, "burst", "queue", "distant", "failover", "full_queue", "queued_functions", "probe_with_backlog")
}

// The JavaScript client behaves well inside a web server.
func TestNodeInWebServer(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for calls to time out")
	t.Parallel()
	runWebServerCases(t, "silent_servers", "slow_failover", "abandoned_write", "framework_error", "iterator_return",
		"visitors_leave", "update_ttl", "send_alone", "signals", "availability")
}

// runWebServerCases runs cases of testdata/webserver.mjs in sequence.
func runWebServerCases(t *testing.T, names ...string) {
	calls, sockets := "3000", "800" // A busy host causes hedges.
	if tier.Current() == tier.Long {
		calls, sockets = "20000", "500"
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			gateway := testnet.Loopback(t, 1).Node(0)
			openFixtures(t, gateway)
			must[*collections.Map[string, any]](t)(collections.NewMap[string, any](gateway, "values"))
			must[*collections.Log[any]](t)(collections.NewLog[any](gateway, "orders"))
			h := web.Handler(gateway)
			urls := []string{serve(t, h), serve(t, h), serve(t, h)}
			script := proctest.Start(t, node.command(t, strings.Join(urls, ","), "webserver", name, calls, sockets))
			script.Expect("^done$")
			script.Finish()
		})
	}
}

// A large Number stays a Number in JSON values, and Go programs read it as an integer.
func TestLargeNumbers(t *testing.T) {
	t.Parallel()
	type event struct{ Nanos int64 }
	nodes := testnet.Loopback(t, 2)
	nodes.DiscoverAll(t.Context())
	gateway, program := nodes.Node(0), nodes.Node(1)
	must[*collections.Map[string, any]](t)(collections.NewMap[string, any](gateway, "values"))
	must[*collections.Log[any]](t)(collections.NewLog[any](gateway, "orders"))
	must[*collections.PriorityQueue[int64, string, any]](t)(collections.NewPriorityQueue[int64, string, any](gateway, "jobs"))
	open := must[*collections.Map[string, event]](t)
	maps := map[string]*collections.Map[string, event]{
		"typed": open(collections.NewMap[string, event](program, "typed")),
	}
	for _, m := range maps {
		check(t, m.When().Online(t.Context()))
	}
	script := proctest.Start(t, node.command(t, serve(t, web.Handler(gateway)), "webserver", "numbers"))
	script.Expect("^done$")
	script.Finish()
	maps["values"] = open(collections.NewMap[string, event](program, "values"))
	for name, m := range maps {
		check(t, m.Strong(t.Context()))
		if got, _ := m.Get("event"); got.Nanos != 1_700_000_000_123_456_800 {
			t.Errorf("the map %s has %+v", name, got)
		}
	}
}
