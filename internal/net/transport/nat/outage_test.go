package nat

import (
	"context"
	"crypto/ed25519"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

// simSite is a [Host] behind a NAT on a simulated network. Only its manager dials.
type simSite struct {
	transport.Host
	fabric  *simnet.Fabric
	manager *Manager
	relays  []*simRelay
	wg      sync.WaitGroup

	endpoint            atomic.Value // the netip.AddrPort that the relays observe
	dials, punchRetries atomic.Int32
}

// simRelay is a public peer that grants reservations.
type simRelay struct {
	relayHost
	host                transport.Host
	rejects, overloaded atomic.Bool // they apply to reservations and to dial-backs
}

func (r *simRelay) RelayAddrs() ([]string, bool) {
	return []string{"/ip4/198.51.100.1/tcp/4001"}, !r.rejects.Load()
}

// simConn is the connection from a host to a peer.
type simConn struct {
	from transport.Host
	peer id.PeerID
}

func (c simConn) Peer() id.PeerID       { return c.peer }
func (c simConn) Done() <-chan struct{} { return nil }
func (c simConn) Open(ctx context.Context, protocol string) (transport.Stream, error) {
	return c.from.Open(ctx, c.peer, protocol)
}

func (s *simSite) Go(fn func()) bool                                 { s.wg.Go(fn); return true }
func (s *simSite) Listeners() []transport.Listener                   { return []transport.Listener{{Port: 4001}} }
func (s *simSite) ListenIPs() []netip.Addr                           { return nil }
func (s *simSite) PublicIPv4Addrs() []string                         { return nil }
func (s *simSite) IsLocalIP(netip.Addr) bool                         { return false }
func (s *simSite) CircuitAddr(_ id.PeerID, a string) (string, error) { return a, nil }
func (s *simSite) RefreshAddrs()                                     {}
func (s *simSite) RetryHolePunches()                                 { s.punchRetries.Add(1) }

func (s *simSite) DirectConns() (out []Conn) {
	for _, p := range s.Peers() {
		out = append(out, simConn{s.Host, p})
	}
	return out
}

func (s *simSite) DirectConn(p id.PeerID) Conn {
	if !s.Connected(p) {
		return nil
	}
	return simConn{s.Host, p}
}

func (s *simSite) DialDirect(ctx context.Context, p id.PeerID) (Conn, error) {
	s.dials.Add(1)
	return simConn{s.Host, p}, s.Connect(ctx, id.PeerAddr{ID: p})
}

func (s *simSite) RelayCandidates(int, bool) (out []id.PeerID) {
	for _, r := range s.relays {
		if !s.Connected(r.host.ID()) {
			out = append(out, r.host.ID())
		}
	}
	return out
}

func (s *simSite) openHost(t *testing.T) transport.Host {
	seed := id.Random()
	h, err := s.fabric.NewHost(transport.Config{Network: id.Of("outage"), Key: ed25519.NewKeyFromSeed(seed[:])})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	return h
}

func (s *simSite) addRelay(t *testing.T) {
	r := &simRelay{relayHost: relayHost{s.manager}, host: s.openHost(t)}
	server := relay.NewServer(r, relay.DefaultLimits)
	r.host.Handle(relay.ServerProtocol, func(st transport.Stream) { server.Serve(t.Context(), st, st.Peer()) })
	r.host.Handle(DialBackProtocol, func(st transport.Stream) {
		defer st.Close()
		if link.Receive(st, maxDialBackFrame, new(dialBackRequest)) == nil && !r.overloaded.Load() {
			link.Send(st, &observedEndpoint{s.endpoint.Load().(netip.AddrPort), true}, new(dialBackResult))
		}
	})
	s.relays = append(s.relays, r)
	s.Learn(r.host.Addr())
	s.connect(t, r)
}

func (s *simSite) connect(t *testing.T, r *simRelay) {
	t.Helper()
	if err := s.Connect(t.Context(), r.host.Addr()); err != nil {
		t.Fatal(err)
	}
}

// wantRelays checks the number of reservations after a delay.
func (s *simSite) wantRelays(t *testing.T, after time.Duration, want int) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	if got := len(s.manager.Status().Relays); got != want {
		t.Fatalf("%d reservations after %v, want %d", got, after, want)
	}
}

// runSite runs a test in virtual time, with a site that has reservations at two relays.
func runSite(t *testing.T, test func(*testing.T, *simSite)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &simSite{fabric: simnet.New(simnet.Options{Seed: 1})}
		t.Cleanup(s.wg.Wait)
		s.Host = s.openHost(t)
		s.endpoint.Store(netip.MustParseAddrPort("203.0.113.1:4001"))
		gauge := prometheus.NewGauge(prometheus.GaugeOpts{Name: "unused"})
		s.manager = NewManager(t.Context(), s, Config{
			Logger:             slog.New(slog.DiscardHandler),
			Metrics:            Metrics{Relays: gauge, RelayedPeers: gauge, Circuits: gauge, RelayedBytes: gauge},
			WithoutPortMapping: true,
		})
		s.Watch(func(e transport.Event) {
			if e.Kind == transport.Connected {
				s.manager.PeerReachable(e.Peer)
			}
		})
		s.addRelay(t)
		s.addRelay(t)
		s.Go(s.manager.Run)
		s.wantRelays(t, 2*minReservationLifetime, 2)
		test(t, s)
	})
}

// A site regains a reservation soon after either relay returns, even if that relay is too busy for dial-backs.
func TestReservationReturnsAfterOutage(t *testing.T) {
	runSite(t, func(t *testing.T, s *simSite) {
		for i, outage := range []time.Duration{time.Minute, 5 * time.Minute, 3 * time.Hour} {
			for _, r := range s.relays {
				s.fabric.Isolate(r.host.ID())
				r.overloaded.Store(true)
			}
			s.dials.Store(0)
			s.wantRelays(t, outage, 0)
			if got, limit := int(s.dials.Load()), 2*int(outage/(5*time.Second)); got > limit {
				t.Errorf("%d dials in %v, want at most %d", got, outage, limit)
			}
			s.fabric.Rejoin(s.relays[i%2].host.ID())
			s.wantRelays(t, 11*time.Second, 1)
			s.wantRelays(t, 10*time.Minute, 1) // The backoff of the other relay grows meanwhile.
		}
	})
}

// A site that has one relay rarely dials the other, but a new connection ends the backoffs of dials and of requests.
func TestConnectionEndsRelayBackoff(t *testing.T) {
	runSite(t, func(t *testing.T, s *simSite) {
		r := s.relays[0]
		r.rejects.Store(true)
		s.fabric.Isolate(r.host.ID())
		s.wantRelays(t, time.Hour, 1)
		if n := s.dials.Load(); n > 30 {
			t.Errorf("%d dials in an hour", n)
		}
		s.fabric.Heal()
		s.manager.PeerReachable(r.host.ID())
		s.wantRelays(t, 5*time.Second, 1)
		if !s.Connected(r.host.ID()) {
			t.Error("the site has not dialed the relay")
		}
		s.wantRelays(t, time.Hour, 1)
		r.rejects.Store(false)
		s.Disconnect(r.host.ID(), link.CodeUnneeded)
		s.connect(t, r)
		s.wantRelays(t, 3*time.Second, 2)
	})
}

// One peer's report replaces the old address, although the other observer is gone. Frequent changes have a limited effect.
func TestNewAddressReplacesObservations(t *testing.T) {
	runSite(t, func(t *testing.T, s *simSite) {
		s.fabric.Isolate(s.relays[1].host.ID())
		s.punchRetries.Store(0)
		move := func(n byte) {
			s.endpoint.Store(netip.AddrPortFrom(netip.AddrFrom4([4]byte{203, 0, 113, n}), 4001))
			s.manager.Requery(s.relays[0].host.ID())
			time.Sleep(time.Second)
		}
		move(2)
		if n := s.punchRetries.Load(); n != 1 {
			t.Errorf("hole punches were retried %d times, want once", n)
		}
		time.Sleep(replacedAddrTTL + reconcileInterval)
		if got := s.manager.Status().Observed; !slices.Equal(got, []string{"203.0.113.2"}) {
			t.Errorf("observed addresses: %v", got)
		}
		for n := range byte(20) {
			move(3 + n)
		}
		if n := s.punchRetries.Load(); n > addrChangeBurst {
			t.Errorf("hole punches were retried %d times", n)
		}
	})
}

// A peer on the same host, such as a command, does not add a loopback address to the status.
func TestStatusOmitsLoopback(t *testing.T) {
	runSite(t, func(t *testing.T, s *simSite) {
		want := s.manager.Status().Observed
		s.manager.mu.Lock()
		s.manager.observed.add(id.PeerID{1}, &observation{ip: netip.MustParseAddr("127.0.0.1"), local: true, at: time.Now()})
		s.manager.mu.Unlock()
		if got := s.manager.Status().Observed; !slices.Equal(got, want) {
			t.Errorf("observed addresses: %v, want %v", got, want)
		}
	})
}
