package httpapi

import (
	"net/http/httptest"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

const token = "the-token-of-these-tests"

type order struct {
	SKU   string
	Count int
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startServers starts one node that has the collections, and n more that serve the API.
func startServers(t *testing.T, n int) (*testnet.Net, []*httptest.Server) {
	t.Helper()
	net := testnet.Loopback(t, n+1)
	member, alone := net.Node(n), collections.WithGroup(groups.BootstrapAlone())
	counts, err := collections.NewMap[string, int](member, "counts", alone)
	check(t, err)
	orders, err := collections.NewMap[string, order](member, "orders", alone)
	check(t, err)
	mails, err := collections.NewPriorityQueue[int, string, string](member, "mails", alone)
	check(t, err)
	nightly, err := collections.NewLock(member, "nightly", alone)
	check(t, err)
	_, err = counts.Clear(t.Context()) // A write declares the types.
	check(t, err)
	_, err = orders.Clear(t.Context())
	check(t, err)
	_, err = mails.Clear(t.Context())
	check(t, err)
	check(t, nightly.When().Online(t.Context()))
	net.DiscoverAll(t.Context())
	var servers []*httptest.Server
	for i := range n {
		server := httptest.NewServer(web.Handler(net.Node(i), web.Token(token)))
		t.Cleanup(server.Close)
		servers = append(servers, server)
	}
	return net, servers
}
