package p2p

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func reachInternet(c *transport.Config) { c.Reach = transport.ReachInternet }

// behindNAT makes dial-backs fail: the host listens on a loopback address other than the source address of its packets.
func behindNAT(c *transport.Config) {
	reachInternet(c)
	c.Listen = []string{ostest.OtherLoopback() + "/tcp/0"}
}

// waitForRelays waits until the host has the given number of relays, and returns its circuit addresses.
func waitForRelays(t *testing.T, h *host, relays int) id.PeerAddr {
	t.Helper()
	var at id.PeerAddr
	eventually(t, "the expected number of reservations", func() bool {
		at = id.PeerAddr{ID: h.ID()}
		relayID := make(map[id.PeerID]bool)
		for _, a := range h.Addr().Addrs {
			if m, err := parseDialAddr(a); err == nil && isCircuit(m) {
				peerID, _, _ := splitCircuitAddr(m)
				relayID[peerID] = true
				at.Addrs = append(at.Addrs, a)
			}
		}
		return len(relayID) == relays
	})
	return at
}

// relayTo returns the relay of the host's connection to a peer. It is zero for a direct connection.
func relayTo(h *host, p id.PeerID) (relay id.PeerID, ok bool) {
	for _, c := range h.Connections() {
		if c.Peer == p {
			return c.Relay, true
		}
	}
	return relay, false
}

// Peers reach an undialable host through a relay. If the relay crashes, the connections migrate to another relay and
// their streams see no error.
func TestConnectionSurvivesRelayCrash(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	network := id.Random()
	relays := []*host{openHost(t, network, "127.0.0.1:0", reachInternet), openHost(t, network, "127.0.0.1:0", reachInternet)}
	target := openHost(t, network, "", behindNAT)
	target.Handle(nat.HolePunchProtocol, nil) // Disable hole punching.
	for _, r := range relays {
		connect(t, target, r)
	}
	at := waitForRelays(t, target, 2)

	from := openHost(t, network, "127.0.0.1:0", reachInternet)
	connectTo(t, from, at)
	if err := echo(t.Context(), from, target.ID(), strings.Repeat("long ", 40_000)); err != nil {
		t.Fatal(err)
	}
	if err := echo(t.Context(), target, from.ID(), "back"); err != nil {
		t.Fatal(err)
	}
	s, err := from.Open(t.Context(), target.ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	echoOn(t, s, "before")
	relayID, ok := relayTo(from, target.ID())
	if !ok || relayID.IsZero() {
		t.Fatalf("the path is %v, %v; want a relay", relayID, ok)
	}
	for _, r := range relays {
		if r.ID() == relayID {
			r.Kill()
		}
	}
	start := time.Now()
	echoOn(t, s, "after")
	if took := time.Since(start); took > 5*time.Second+slack {
		t.Errorf("migration to another relay took %v", took)
	}
	if now, _ := relayTo(from, target.ID()); now == relayID || now.IsZero() {
		t.Errorf("the path is %v, and was %v", now, relayID)
	}
}

// A short-lived command with reach Host can dial a peer through a relay, although it accepts no relayed connections
// itself.
func TestCommandDialsThroughRelay(t *testing.T) {
	t.Parallel()
	network := id.Random()
	relay, target := openHost(t, network, "127.0.0.1:0", reachInternet), openHost(t, network, "", behindNAT)
	connect(t, target, relay)
	at := waitForRelays(t, target, 1)
	command := openHost(t, network, "127.0.0.1:0", func(c *transport.Config) { c.Reach, c.Transient = transport.ReachHost, true })
	connect(t, command, relay)
	connectTo(t, command, at)
	if err := echo(t.Context(), command, target.ID(), "status"); err != nil {
		t.Fatal(err)
	}
	if relayID, ok := relayTo(command, target.ID()); !ok || relayID != relay.ID() {
		t.Errorf("the path is %v, %v", relayID, ok)
	}
}

// echoOn sends a string on an echo stream and checks the response.
func echoOn(t *testing.T, s transport.Stream, msg string) {
	t.Helper()
	s.SetReadDeadline(time.Now().Add(testTimeout))
	got := make([]byte, len(msg))
	if _, err := io.WriteString(s, msg); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(s, got); err != nil || string(got) != msg {
		t.Fatalf("got %q and %v, want %q", got, err, msg)
	}
}

// blackholeStream is a relay's side of a circuit. It discards all data while on is set.
type blackholeStream struct {
	transport.Stream
	on *atomic.Bool
}

func (s *blackholeStream) Read(b []byte) (int, error) {
	for {
		if n, err := s.Stream.Read(b); err != nil || !s.on.Load() {
			return n, err
		}
	}
}

// behindBlackholeRelays returns a host with two relays, its circuit addresses, and a switch for each relay that makes
// it discard all data.
func behindBlackholeRelays(t *testing.T, network id.ID) (target *host, at id.PeerAddr, bad map[id.PeerID]*atomic.Bool) {
	t.Helper()
	target = openHost(t, network, "", behindNAT)
	target.Handle(nat.HolePunchProtocol, nil)
	bad = make(map[id.PeerID]*atomic.Bool)
	for range 2 {
		r, on := openHost(t, network, "127.0.0.1:0", reachInternet), new(atomic.Bool)
		r.Handle(relay.ServerProtocol, func(s transport.Stream) { r.nat.ServeRelay(&blackholeStream{s, on}) })
		bad[r.ID()] = on
		connect(t, target, r)
	}
	return target, waitForRelays(t, target, 2), bad
}

// A relay that discards data but stays connected is replaced by another relay. New connections do not wait for it
// either.
func TestMigratesFromBlackholeRelay(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	network := id.Random()
	target, at, bad := behindBlackholeRelays(t, network)
	from := openHost(t, network, "127.0.0.1:0", reachInternet)
	connectTo(t, from, at)
	s, err := from.Open(t.Context(), target.ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	echoOn(t, s, "before")
	relayID, _ := relayTo(from, target.ID())
	bad[relayID].Store(true)
	start := time.Now()
	echoOn(t, s, "after")
	if took := time.Since(start); took > 5*time.Second+slack {
		t.Errorf("migration to another relay took %v", took)
	}
	other := openHost(t, network, "127.0.0.1:0", reachInternet)
	connectTo(t, other, at)
	if now, _ := relayTo(other, target.ID()); now == relayID {
		t.Error("a new connection uses the relay that discards data")
	}
}

// A relayed connection migrates to a direct connection, which frees the circuit.
func TestMigratesFromRelayToDirect(t *testing.T) {
	t.Parallel()
	network := id.Random()
	middle := openHost(t, network, "127.0.0.1:0", reachInternet)
	target := openHost(t, network, "", behindNAT)
	target.Handle(nat.HolePunchProtocol, nil) // Disable hole punching, so that the test controls the direct connection.
	connect(t, target, middle)
	from := openHost(t, network, "127.0.0.1:0", reachInternet)
	connectTo(t, from, waitForRelays(t, target, 1))
	s, err := from.Open(t.Context(), target.ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	buf := make([]byte, 4)
	for range 2 {
		s.SetReadDeadline(time.Now().Add(testTimeout))
		if _, err := s.Write([]byte("ping")); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(s, buf); err != nil {
			t.Fatal(err)
		}
		if _, err := from.connectDirect(t.Context(), target.Addr()); err != nil {
			t.Fatal(err)
		}
		eventually(t, "no circuit at the relay", func() bool {
			_, circuits := middle.nat.RelayLoad()
			return circuits == 0
		})
	}
	if r, ok := relayTo(from, target.ID()); !ok || !r.IsZero() {
		t.Errorf("the path is %v, %v; want a direct path", r, ok)
	}
}

// A host with WithoutRelaying reports that it is reachable, but grants no reservations. Its peers find other relays.
func TestWithoutRelaying(t *testing.T) {
	t.Parallel()
	network := id.Random()
	unwilling := openHost(t, network, "127.0.0.1:0", reachInternet, func(c *transport.Config) { c.WithoutRelaying = true })
	willing := openHost(t, network, "127.0.0.1:0", reachInternet)
	target := openHost(t, network, "", behindNAT)
	connect(t, target, unwilling)
	eventually(t, "only one of the hosts is reachable", func() bool {
		a, b := unwilling.Reachability(), target.Reachability()
		return a.Known && a.Open && len(a.Observed) > 0 && b.Known && !b.Open
	})
	connect(t, target, willing)
	waitForRelays(t, target, 1)
	if relays := target.Reachability().Relays; len(relays) != 1 || relays[0] != willing.ID() {
		t.Errorf("the relays are %v", relays)
	}
	if n := willing.Reachability().Relayed; n != 1 {
		t.Errorf("%d peers are reached through the relay", n)
	}
}

// A relay opens no circuit to a peer without a reservation.
func TestNoCircuitWithoutReservation(t *testing.T) {
	t.Parallel()
	network := id.Random()
	middle := openHost(t, network, "127.0.0.1:0", reachInternet)
	other, from := openHost(t, network, "127.0.0.1:0", reachInternet), openHost(t, network, "127.0.0.1:0", reachInternet)
	connect(t, other, middle)
	addr, err := formatCircuitAddr(middle.ID(), middle.Addr().Addrs[0])
	if err != nil {
		t.Fatal(err)
	}
	err = from.Connect(t.Context(), id.PeerAddr{ID: other.ID(), Addrs: []string{addr}})
	if !errors.Is(err, transport.ErrUnreachable) {
		t.Errorf("connect: %v", err)
	}
}

// revokingStream is a relay's side of a reservation. It revokes the reservation shortly after granting it.
type revokingStream struct {
	transport.Stream
	granted bool
	count   *atomic.Int32
}

func (s *revokingStream) Write(b []byte) (int, error) {
	s.granted = true
	s.count.Add(1)
	return s.Stream.Write(b)
}
func (s *revokingStream) Read(b []byte) (int, error) {
	if s.granted {
		time.Sleep(20 * time.Millisecond)
		return 0, io.EOF
	}
	return s.Stream.Read(b)
}

// A host backs off from a relay that keeps revoking reservations, because each address change is announced to the whole
// network.
func TestBackoffFromRevokingRelay(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	network := id.Random()
	r := openHost(t, network, "127.0.0.1:0", reachInternet)
	var given atomic.Int32
	r.Handle(relay.ServerProtocol, func(s transport.Stream) { r.nat.ServeRelay(&revokingStream{Stream: s, count: &given}) })
	target := openHost(t, network, "", behindNAT)
	connect(t, target, r)
	eventually(t, "a reservation at the relay", func() bool { return given.Load() > 0 })
	time.Sleep(4 * time.Second)
	if n := given.Load(); n > 4 {
		t.Errorf("%d reservations in four seconds", n)
	}
}

// Streams survive a restart of the only relay with the same identity and address.
func TestRelayRestarts(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	network := id.Random()
	key := keyOf(network.String())
	r := openHost(t, network, "127.0.0.1:0", reachInternet, func(c *transport.Config) { c.Key = key })
	target := openHost(t, network, "", behindNAT)
	target.Handle(nat.HolePunchProtocol, nil)
	connect(t, target, r)
	from := openHost(t, network, "127.0.0.1:0", reachInternet)
	connectTo(t, from, waitForRelays(t, target, 1))
	s, err := from.Open(t.Context(), target.ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	echoOn(t, s, "before")
	var listen []string
	for _, a := range r.boundAddrs() {
		listen = append(listen, a.String())
	}
	r.Kill()
	again := openHost(t, network, "", reachInternet, func(c *transport.Config) { c.Key, c.Listen = key, listen })
	connect(t, target, again)
	echoOn(t, s, "after")
}
