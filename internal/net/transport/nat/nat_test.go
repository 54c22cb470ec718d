package nat_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/portmap"
	"github.com/mosaik-go/mosaik/internal/net/transport/p2p"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

// testHost is a p2p host on loopback.
type testHost interface {
	transport.Host
	NAT() *nat.Manager
}

// newHost opens a host with reach Internet and closes it at the end of the test.
func newHost(t *testing.T, network id.ID, options ...func(*transport.Config)) testHost {
	t.Helper()
	seed := id.Random()
	cfg := transport.Config{
		Network: network, Key: ed25519.NewKeyFromSeed(seed[:]), Reach: transport.ReachInternet, Listen: []string{"127.0.0.1:0"},
	}
	for _, option := range options {
		option(&cfg)
	}
	h, err := p2p.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	return h.(testHost)
}

// behindNAT makes dial-backs fail: the host listens on a loopback address other than the source address of its packets.
func behindNAT(c *transport.Config) { c.Listen = []string{ostest.OtherLoopback() + "/tcp/0"} }

// withoutManager gives a host reach Host, so that it has no manager.
func withoutManager(c *transport.Config) { c.Reach = transport.ReachHost }

func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for start := time.Now(); !cond(); time.Sleep(2 * time.Millisecond) {
		if time.Since(start) > time.Minute {
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// connect connects two hosts. It retries after the timeouts that a loaded system can cause.
func connect(t *testing.T, from, to testHost) {
	t.Helper()
	eventually(t, "both sides are connected", func() bool {
		err := from.Connect(t.Context(), to.Addr())
		if err != nil && !errors.Is(err, transport.ErrUnreachable) && link.CodeOf(err) != link.CodeTimeout {
			t.Fatalf("connect: %v", err)
		}
		return from.Connected(to.ID()) && to.Connected(from.ID())
	})
}

// waitForRelays waits until the host publishes circuit addresses through exactly n relays, and returns these addresses.
func waitForRelays(t *testing.T, h testHost, n int) (addrs []string) {
	t.Helper()
	eventually(t, "the expected number of reservations", func() bool {
		addrs = nil
		relays := make(map[string]bool)
		for _, a := range h.Addr().Addrs {
			if _, relay, ok := strings.Cut(a, "/p2p/"); ok {
				relays[relay] = true
				addrs = append(addrs, a)
			}
		}
		return len(relays) == n
	})
	return addrs
}

// A reservation lasts only while its holder is unreachable and the relay is reachable.
func TestReservationClosesWhenReachabilityChanges(t *testing.T) {
	t.Parallel()
	for name, holderReachable := range map[string]bool{"holder becomes reachable": true, "relay becomes unreachable": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			network := id.Random()
			relay, holder := newHost(t, network), newHost(t, network, behindNAT)
			connect(t, holder, relay)
			waitForRelays(t, holder, 1)
			if holderReachable {
				holder.NAT().SetDialBackResults(true)
			} else {
				relay.NAT().SetDialBackResults(false)
			}
			eventually(t, "the relay has no reservation", func() bool {
				reservations, _ := relay.NAT().RelayLoad()
				return reservations == 0
			})
			waitForRelays(t, holder, 0)
		})
	}
}

// A host that is reachable only over IPv6 reserves relays. If none of them has an IPv4 address, it adds a relay that does.
func TestDualStackReservesRelays(t *testing.T) {
	t.Parallel()
	network := id.Random()
	h := newHost(t, network)
	h.NAT().SetReachableAt("2001:db8::5")
	addRelay := func(loopback string) {
		relay := newHost(t, network)
		relay.NAT().SetReachableAt(loopback)
		connect(t, h, relay)
	}
	addRelay("::1")
	addRelay("::1")
	waitForRelays(t, h, 2)

	addRelay("127.0.0.1")
	addrs := waitForRelays(t, h, 3)
	if !slices.ContainsFunc(addrs, func(a string) bool { return strings.HasPrefix(a, "/ip4/") }) {
		t.Errorf("no circuit address is reachable over IPv4: %v", addrs)
	}

	h.NAT().SetReachableAt("203.0.113.5")
	waitForRelays(t, h, 0)
}

// A relay whose peers all use IPv6 also offers its public IPv4 address. The host has no peers, so the address is not dialed.
func TestRelayOffersIPv4(t *testing.T) {
	t.Parallel()
	relay := newHost(t, id.Random(), func(c *transport.Config) { c.Advertise = []string{"203.0.113.9:4001"} })
	relay.NAT().SetReachableAt("2001:db8::5")
	if addrs, ok := relay.NAT().RelayAddrs(); !ok || addrs[0] != "/ip4/203.0.113.9/tcp/4001" {
		t.Errorf("relay offers %v, want the advertised IPv4 address first", addrs)
	}
}

// After Reset, a host drops its mapping, and requests the next mapping only when the previous one has been removed.
func TestResetRemovesMappingBeforeNextRequest(t *testing.T) {
	t.Parallel()
	const mappedAddr = "/ip4/203.0.113.7/tcp/7"
	network := id.Random()
	h := newHost(t, network)
	m := h.NAT()
	published := func() bool {
		return slices.Contains(h.Addr().Addrs, mappedAddr) || slices.Contains(m.CandidatePorts(), nat.Port{Number: 7})
	}
	var running atomic.Int32
	removed := make(chan struct{})
	maintain := func(ctx context.Context, _ []portmap.Port, report func(portmap.Mapping, error)) {
		if running.Add(1) > 1 {
			t.Error("a mapping was requested while the previous one was being removed")
		}
		defer running.Add(-1)
		report(nat.NewTestMapping("203.0.113.7"), nil)
		<-ctx.Done()
		select {
		case <-removed:
		case <-t.Context().Done():
		}
	}
	m.StartMapping(maintain)
	eventually(t, "the mapping is published", func() bool { return slices.Contains(h.Addr().Addrs, mappedAddr) })

	m.Reset()
	m.StartMapping(maintain)
	connect(t, h, newHost(t, network, withoutManager))
	if published() {
		t.Errorf("the host still has the mapping: %v", h.Addr().Addrs)
	}
	close(removed)
	eventually(t, "the next mapping is published", published)
}

// A dial-back is repeated if the mapping is created or restored during or after it.
func TestDialBackRepeatsAfterMappingChange(t *testing.T) {
	t.Parallel()
	network := id.Random()
	h, peer := newHost(t, network), newHost(t, network, withoutManager)
	var requests atomic.Int32 // requests that include the mapped port
	peer.Handle(nat.DialBackProtocol, nat.FakeDialBackServer(func(ports []nat.Port) {
		if slices.Contains(ports, nat.Port{Number: 7}) {
			requests.Add(1)
		} else {
			h.NAT().UpdateMapping(nat.NewTestMapping("10.0.0.7"))
		}
	}))
	connect(t, h, peer)
	eventually(t, "a dial-back to the new port", func() bool { return requests.Load() == 1 })
	h.NAT().UpdateMapping(nat.NewTestMapping("10.0.0.7"))
	eventually(t, "a dial-back to the restored port", func() bool { return requests.Load() == 2 })
}

func TestFirstFailedDialBackIsRepeated(t *testing.T) {
	t.Parallel()
	for name, interrupted := range map[string]bool{"interrupted": true, "timed out": false} {
		t.Run(name, func(t *testing.T) {
			if !interrupted {
				tier.Need(t, tier.CI, "it waits for the confirmation")
			}
			t.Parallel()
			network := id.Random()
			h, peer := newHost(t, network), newHost(t, network, withoutManager)
			var requests atomic.Int32
			peer.Handle(nat.DialBackProtocol, func(s transport.Stream) {
				serve := nat.FakeDialBackServer(func([]nat.Port) {})
				first := requests.Add(1) == 1
				if first {
					serve = nat.FailingDialBackServer(interrupted)
				}
				serve(s)
			})
			connect(t, h, peer)
			eventually(t, "a successful dial-back", func() bool {
				h.NAT().Wake()
				return requests.Load() > 1 && h.Reachability().Open
			})
		})
	}
}
