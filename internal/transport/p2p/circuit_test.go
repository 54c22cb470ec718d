package p2p

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/transport/nat"
	"github.com/mosaik-go/mosaik/internal/transport/nat/relay"
)

func everywhere(c *transport.Config) { c.Reach = transport.ReachInternet }

// behindNAT makes dial-backs fail: the host listens on a loopback address other than the source address of its packets.
func hidden(c *transport.Config) {
	everywhere(c)
	c.Listen = []string{"/ip4/127.0.0.2/tcp/0"}
}

// waitForRelays waits until the host has the given number of relays, and returns its circuit addresses.
func behind(t *testing.T, h *host, relays int) id.PeerAddr {
	t.Helper()
	var at id.PeerAddr
	eventually(t, "the expected number of reservations", func() bool {
		at = id.PeerAddr{ID: h.ID()}
		through := make(map[id.PeerID]bool)
		for _, a := range h.Addr().Addrs {
			if m, err := parseDialled(a); err == nil && isCircuit(m) {
				who, _, _ := relayIn(m)
				through[who] = true
				at.Addrs = append(at.Addrs, a)
			}
		}
		return len(through) == relays
	})
	return at
}

// relayTo returns the relay of the host's connection to a peer. It is zero for a direct connection.
func pathTo(h *host, p id.PeerID) (relay id.PeerID, ok bool) {
	for _, c := range h.Connections() {
		if c.Peer == p {
			return c.Relay, true
		}
	}
	return relay, false
}

// Peers reach an undialable host through a relay. If the relay crashes, the connections migrate to another relay and
// their streams see no error.
func TestRelay(t *testing.T) {
	t.Parallel()
	network := id.Random()
	relays := []*host{openHost(t, network, "127.0.0.1:0", everywhere), openHost(t, network, "127.0.0.1:0", everywhere)}
	target := openHost(t, network, "", hidden)
	target.Handle(nat.HolePunchProtocol, nil) // Disable hole punching.
	for _, r := range relays {
		connect(t, target, r)
	}
	at := behind(t, target, 2)

	from := openHost(t, network, "127.0.0.1:0", everywhere)
	connectTo(t, from, at)
	if err := ask(t.Context(), from, target.ID(), strings.Repeat("long ", 40_000)); err != nil {
		t.Fatal(err)
	}
	if err := ask(t.Context(), target, from.ID(), "back"); err != nil {
		t.Fatal(err)
	}
	s, err := from.Open(t.Context(), target.ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	say(t, s, "before")
	through, ok := pathTo(from, target.ID())
	if !ok || through.IsZero() {
		t.Fatalf("the path is %v, %v; want a relay", through, ok)
	}
	for _, r := range relays {
		if r.ID() == through {
			r.Kill()
		}
	}
	began := time.Now()
	say(t, s, "after")
	if took := time.Since(began); took > 5*time.Second+slack {
		t.Errorf("migration to another relay took %v", took)
	}
	if now, _ := pathTo(from, target.ID()); now == through || now.IsZero() {
		t.Errorf("the path is %v, and was %v", now, through)
	}
}

// A short-lived command with reach Host can dial a peer through a relay, although it accepts no relayed connections
// itself.
func TestPassingThroughRelay(t *testing.T) {
	t.Parallel()
	network := id.Random()
	relay, target := openHost(t, network, "127.0.0.1:0", everywhere), openHost(t, network, "", hidden)
	connect(t, target, relay)
	at := behind(t, target, 1)
	command := openHost(t, network, "127.0.0.1:0", func(c *transport.Config) { c.Reach, c.Passing = transport.ReachHost, true })
	connect(t, command, relay)
	connectTo(t, command, at)
	if err := ask(t.Context(), command, target.ID(), "status"); err != nil {
		t.Fatal(err)
	}
	if through, ok := pathTo(command, target.ID()); !ok || through != relay.ID() {
		t.Errorf("the path is %v, %v", through, ok)
	}
}

// echoOn sends a string on an echo stream and checks the response.
func say(t *testing.T, s transport.Stream, text string) {
	t.Helper()
	s.SetReadDeadline(time.Now().Add(patience))
	got := make([]byte, len(text))
	if _, err := io.WriteString(s, text); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(s, got); err != nil || string(got) != text {
		t.Fatalf("got %q and %v, want %q", got, err, text)
	}
}

// blackholeStream is a relay's side of a circuit. It discards all data while on is set.
type swallowing struct {
	transport.Stream
	on *atomic.Bool
}

func (s *swallowing) Read(b []byte) (int, error) {
	for {
		if n, err := s.Stream.Read(b); err != nil || !s.on.Load() {
			return n, err
		}
	}
}

// behindBlackholeRelays returns a host with two relays, its circuit addresses, and a switch for each relay that makes
// it discard all data.
func behindSwallowing(t *testing.T, network id.ID) (target *host, at id.PeerAddr, bad map[id.PeerID]*atomic.Bool) {
	t.Helper()
	target = openHost(t, network, "", hidden)
	target.Handle(nat.HolePunchProtocol, nil)
	bad = make(map[id.PeerID]*atomic.Bool)
	for range 2 {
		r, on := openHost(t, network, "127.0.0.1:0", everywhere), new(atomic.Bool)
		r.Handle(relay.ServerProtocol, func(s transport.Stream) { r.nat.ServeRelay(&swallowing{s, on}) })
		bad[r.ID()] = on
		connect(t, target, r)
	}
	return target, behind(t, target, 2), bad
}

// A relay that discards data but stays connected is replaced by another relay. New connections do not wait for it
// either.
func TestBadRelay(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	network := id.Random()
	target, at, bad := behindSwallowing(t, network)
	from := openHost(t, network, "127.0.0.1:0", everywhere)
	connectTo(t, from, at)
	s, err := from.Open(t.Context(), target.ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	say(t, s, "before")
	through, _ := pathTo(from, target.ID())
	bad[through].Store(true)
	began := time.Now()
	say(t, s, "after")
	if took := time.Since(began); took > 5*time.Second+slack {
		t.Errorf("migration to another relay took %v", took)
	}
	other := openHost(t, network, "127.0.0.1:0", everywhere)
	connectTo(t, other, at)
	if now, _ := pathTo(other, target.ID()); now == through {
		t.Error("a new connection uses the relay that discards data")
	}
}

// A relayed connection migrates to a direct connection, which frees the circuit.
func TestFromRelayToDirect(t *testing.T) {
	t.Parallel()
	network := id.Random()
	middle := openHost(t, network, "127.0.0.1:0", everywhere)
	target := openHost(t, network, "", hidden)
	target.Handle(nat.HolePunchProtocol, nil) // Disable hole punching, so that the test controls the direct connection.
	connect(t, target, middle)
	from := openHost(t, network, "127.0.0.1:0", everywhere)
	connectTo(t, from, behind(t, target, 1))
	s, err := from.Open(t.Context(), target.ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	buf := make([]byte, 4)
	for range 2 {
		s.SetReadDeadline(time.Now().Add(patience))
		if _, err := s.Write([]byte("ping")); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(s, buf); err != nil {
			t.Fatal(err)
		}
		if _, err := from.connectDirectly(t.Context(), target.Addr()); err != nil {
			t.Fatal(err)
		}
		eventually(t, "no circuit at the relay", func() bool {
			_, circuits := middle.nat.RelayLoad()
			return circuits == 0
		})
	}
	if r, ok := pathTo(from, target.ID()); !ok || !r.IsZero() {
		t.Errorf("the path is %v, %v; want a direct path", r, ok)
	}
}

// A host with WithoutRelaying reports that it is reachable, but grants no reservations. Its peers find other relays.
func TestWithoutRelaying(t *testing.T) {
	t.Parallel()
	network := id.Random()
	unwilling := openHost(t, network, "127.0.0.1:0", everywhere, func(c *transport.Config) { c.WithoutRelaying = true })
	willing := openHost(t, network, "127.0.0.1:0", everywhere)
	target := openHost(t, network, "", hidden)
	connect(t, target, unwilling)
	eventually(t, "only one of the hosts is reachable", func() bool {
		a, b := unwilling.Outlook(), target.Outlook()
		return a.Known && a.Open && len(a.At) > 0 && b.Known && !b.Open
	})
	connect(t, target, willing)
	behind(t, target, 1)
	if relays := target.Outlook().Relays; len(relays) != 1 || relays[0] != willing.ID() {
		t.Errorf("the relays are %v", relays)
	}
	if n := willing.Outlook().Relayed; n != 1 {
		t.Errorf("%d peers are reached through the relay", n)
	}
}

// A relay opens no circuit to a peer without a reservation.
func TestNoPlace(t *testing.T) {
	t.Parallel()
	network := id.Random()
	middle := openHost(t, network, "127.0.0.1:0", everywhere)
	other, from := openHost(t, network, "127.0.0.1:0", everywhere), openHost(t, network, "127.0.0.1:0", everywhere)
	connect(t, other, middle)
	addr, err := circuitAddress(middle.ID(), middle.Addr().Addrs[0])
	if err != nil {
		t.Fatal(err)
	}
	err = from.Connect(t.Context(), id.PeerAddr{ID: other.ID(), Addrs: []string{addr}})
	if !errors.Is(err, transport.ErrUnreachable) {
		t.Errorf("connect: %v", err)
	}
}

// revokingStream is a relay's side of a reservation. It revokes the reservation shortly after granting it.
type fickle struct {
	transport.Stream
	given bool
	count *atomic.Int32
}

func (s *fickle) Write(b []byte) (int, error) {
	s.given = true
	s.count.Add(1)
	return s.Stream.Write(b)
}
func (s *fickle) Read(b []byte) (int, error) {
	if s.given {
		time.Sleep(20 * time.Millisecond)
		return 0, io.EOF
	}
	return s.Stream.Read(b)
}

// A host backs off from a relay that keeps revoking reservations, because each address change is announced to the whole
// network.
func TestFickleRelay(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	network := id.Random()
	r := openHost(t, network, "127.0.0.1:0", everywhere)
	var given atomic.Int32
	r.Handle(relay.ServerProtocol, func(s transport.Stream) { r.nat.ServeRelay(&fickle{Stream: s, count: &given}) })
	target := openHost(t, network, "", hidden)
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
	r := openHost(t, network, "127.0.0.1:0", everywhere, func(c *transport.Config) { c.Key = key })
	target := openHost(t, network, "", hidden)
	target.Handle(nat.HolePunchProtocol, nil)
	connect(t, target, r)
	from := openHost(t, network, "127.0.0.1:0", everywhere)
	connectTo(t, from, behind(t, target, 1))
	s, err := from.Open(t.Context(), target.ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	say(t, s, "before")
	var listen []string
	for _, a := range r.listening() {
		listen = append(listen, a.String())
	}
	r.Kill()
	again := openHost(t, network, "", everywhere, func(c *transport.Config) { c.Key, c.Listen = key, listen })
	connect(t, target, again)
	say(t, s, "after")
}
