package p2p

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
)

// The relay metrics count reservations, circuits and forwarded bytes.
func TestRelayMetrics(t *testing.T) {
	t.Parallel()
	network := id.Random()
	r, target := openHost(t, network, "127.0.0.1:0", reachInternet), openHost(t, network, "", behindNAT)
	target.Handle(nat.HolePunchProtocol, nil)
	connect(t, target, r)
	at := waitForRelays(t, target, 1)
	from := openHost(t, network, "127.0.0.1:0", reachInternet)
	connectTo(t, from, at)
	if err := echo(t.Context(), from, target.ID(), string(make([]byte, 10_000))); err != nil {
		t.Fatal(err)
	}
	count := func(relays, relayed, circuits float64) func() bool {
		return func() bool {
			return testutil.ToFloat64(target.metrics.nat.Relays) == relays && testutil.ToFloat64(r.metrics.nat.RelayedPeers) == relayed &&
				testutil.ToFloat64(r.metrics.nat.Circuits) == circuits
		}
	}
	eventually(t, "a reservation and a circuit", count(1, 1, 1))
	// The echo can arrive before the relay has counted its last bytes.
	eventually(t, "20,000 relayed bytes", func() bool { return testutil.ToFloat64(r.metrics.nat.RelayedBytes) >= 20_000 })
	from.Close()
	eventually(t, "a reservation without a circuit", count(1, 1, 0))
	target.Close()
	eventually(t, "no reservation and no circuit", count(0, 0, 0))
}
