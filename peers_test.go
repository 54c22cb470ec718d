package mosaik_test

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
)

// portOf returns the TCP port on which a node listens on loopback.
func portOf(t *testing.T, net *mosaik.Network) string {
	t.Helper()
	for _, a := range net.Addr().Addrs {
		if port, ok := strings.CutPrefix(a, "/ip4/127.0.0.1/tcp/"); ok {
			return port
		}
	}
	t.Fatalf("%s has no port", net.Addr())
	return ""
}

// waitForDiscovery waits until every node has all other nodes in its catalog.
func waitForDiscovery(t *testing.T, nets ...*mosaik.Network) {
	t.Helper()
	waitFor(t, 2*time.Minute, "all nodes discover each other", func() bool {
		for _, n := range nets {
			for _, o := range nets {
				if _, ok := n.Discovery().Catalog().Get(o.ID()); !ok {
					return false
				}
			}
		}
		return true
	})
}

// WithPeers accepts every address format, and finds a node with a new key at the old address.
func TestWithPeers(t *testing.T) {
	t.Parallel()
	const network = "peers without keys"
	a := openUnregistered(t, network)
	port := portOf(t, a)
	all := []*mosaik.Network{a}
	for _, addr := range []string{"127.0.0.1:" + port, "localhost:" + port, "/ip4/127.0.0.1/tcp/" + port, a.Addr().String()} {
		all = append(all, openUnregistered(t, network, mosaik.WithPeers(addr)))
	}
	waitForDiscovery(t, all...)
	waitFor(t, time.Minute, "localhost has responded", func() bool { return len(all[2].Discovery().Unanswered()) == 0 })
	a.Close()
	again := openUnregistered(t, network, mosaik.WithListen("127.0.0.1:"+port))
	waitForDiscovery(t, all[1], all[2], again)
}

// MOSAIK_PEERS applies unless WithPeers is given an address.
func TestPeersFromEnvironment(t *testing.T) {
	const network = "peers of the environment"
	first := openUnregistered(t, network)
	t.Setenv(mosaik.PeersEnv, "127.0.0.1:"+portOf(t, first)+", 127.0.0.1:9")
	waitForDiscovery(t, first, openUnregistered(t, network))
	waitForDiscovery(t, first, openUnregistered(t, network, mosaik.WithPeers(""))) // an empty flag
	for _, peers := range []string{"127.0.0.1:8", first.Addr().String()} {
		if c := openUnregistered(t, network, mosaik.WithPeers(peers)).Discovery().Status().Contacts; len(c) != 1 {
			t.Errorf("WithPeers(%q) does not replace the environment: %+v", peers, c)
		}
	}
	t.Setenv(mosaik.PeersEnv, "10.0.0.256")
	if net, err := mosaik.New(t.Context(), network); err == nil || !strings.Contains(err.Error(), mosaik.PeersEnv) {
		t.Errorf("bad addresses in the environment: %v, %v", net, err)
	}
}

// A metric counts the configured addresses without a node of this network. Here the node at the address has another
// secret.
func TestUnreachedAddressesAreCounted(t *testing.T) {
	t.Parallel()
	const network = "unreached addresses"
	reg := prometheus.NewRegistry()
	outsider := openUnregistered(t, network, mosaik.WithSecret("another"))
	port := portOf(t, outsider)
	openUnregistered(t, network, mosaik.WithSecret("ours"), mosaik.WithPeers("127.0.0.1:"+port), mosaik.WithMetrics(reg))
	unreached := func(want float64) func() bool {
		return func() bool {
			families, err := reg.Gather()
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range families {
				if f.GetName() == "mosaik_discovery_addresses_unreached" {
					return f.GetMetric()[0].GetGauge().GetValue() == want
				}
			}
			return false
		}
	}
	waitFor(t, time.Minute, "the address is counted", unreached(1))
	outsider.Close()
	openUnregistered(t, network, mosaik.WithSecret("ours"), mosaik.WithListen("127.0.0.1:"+port))
	waitFor(t, time.Minute, "a peer is reached at the address", unreached(0))
}
