package p2p

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// frequentMaintenance keeps the idle timeout long, so that only backdate makes a connection idle.
var frequentMaintenance = tuning{interval: 10 * time.Millisecond, maxIdle: 256, idleTimeout: time.Hour}

// relayWithTarget returns a relay, a host that only the relay can reach, and a circuit address of that host.
func relayWithTarget(t *testing.T) (middle, target *host, at id.PeerAddr) {
	t.Helper()
	middle = openTuned(t, frequentMaintenance, id.Random(), "127.0.0.1:0", reachInternet)
	target = openHost(t, middle.cfg.Network, "", behindNAT)
	target.Handle(nat.HolePunchProtocol, nil)
	connect(t, target, middle)
	at = waitForRelays(t, target, 1)
	at.Addrs = at.Addrs[:1] // A dial to two addresses can open two connections.
	return middle, target, at
}

// backdate moves the last use of the connection to a peer two hours into the past, and returns the connection.
func backdate(t *testing.T, h *host, p id.PeerID) (c *conn) {
	t.Helper()
	eventually(t, "a connection", func() bool {
		c, _ = h.usableConn(p)
		return c != nil
	})
	c.lastUsedAt.Store(monoNow() - int64(2*time.Hour))
	return c
}

// A relayed connection stays open only while it is needed.
func TestIdleCircuits(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	middle, target, at := relayWithTarget(t)
	network := middle.cfg.Network

	t.Run("closed despite hole punching", func(t *testing.T) {
		from := openTuned(t, frequentMaintenance, network, "", behindNAT)
		connect(t, from, middle)
		waitForRelays(t, from, 1)
		connectTo(t, from, at)
		s, err := from.Open(t.Context(), at.ID, "echo")
		if err != nil {
			t.Fatal(err)
		}
		backdate(t, from, at.ID)
		if len(from.expiredCircuits()) > 0 {
			t.Error("a connection with a stream has expired")
		}
		echoOn(t, s, "in use")
		s.Close()
		from.Protect(at.ID, "test")
		punch, err := backdate(t, from, at.ID).open(t.Context(), nat.HolePunchProtocol)
		if err != nil {
			t.Fatal(err)
		}
		punch.Close()
		if len(from.expiredCircuits()) > 0 {
			t.Error("a protected connection has expired")
		}
		from.Unprotect(at.ID, "test")
		eventually(t, "no circuit at the relay", func() bool {
			_, circuits := middle.nat.RelayLoad()
			return circuits == 0
		})
	})

	t.Run("not used for new streams", func(t *testing.T) {
		// A host with ReachHost starts no hole punch, whose stream would keep the connection open.
		from := openHost(t, network, "127.0.0.1:0", func(c *transport.Config) { c.Transient = true })
		connectTo(t, from, at)
		for round := range 3 {
			idle := backdate(t, from, at.ID)
			s, err := from.Open(t.Context(), at.ID, "echo")
			if err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			if s.(*stream).conn == idle {
				t.Fatalf("round %d: the stream used a connection that the peer may be closing", round)
			}
			if reason := idle.closeReason(); reason == nil || reason.Code != link.CodeUnneeded {
				t.Fatalf("round %d: the idle connection has the close reason %v, want %v", round, reason, link.CodeUnneeded)
			}
			echoOn(t, s, "again")
			s.Close()
		}
	})

	t.Run("kept if the dialer has no relay", func(t *testing.T) {
		from := openHost(t, network, "127.0.0.1:0", func(c *transport.Config) { c.Reach = transport.ReachLAN })
		connectTo(t, from, at)
		backdate(t, from, at.ID)
		backdate(t, target, from.ID())
		if len(from.expiredCircuits())+len(target.expiredCircuits()) > 0 {
			t.Error("the only path to the dialer has expired")
		}
	})

	t.Run("kept if only the relay has dialed back", func(t *testing.T) {
		from := openHost(t, network, "127.0.0.1:0", reachInternet)
		connectTo(t, from, at)
		eventually(t, "a successful dial-back", func() bool { return from.Reachability().Open })
		backdate(t, from, at.ID)
		if len(from.expiredCircuits()) > 0 {
			t.Error("the only path to the dialer has expired")
		}
	})
}

// A new stream works even if only the peer considers the relayed connection idle.
func TestOpenWhilePeerClosesIdleCircuit(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for name, handler := range map[string]func(transport.Stream){
		"renewed":  serveRenewal,
		"too late": func(s transport.Stream) { s.(*stream).conn.close(link.CodeUnneeded) },
		"rejected": nil,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			middle, target, at := relayWithTarget(t)
			target.Handle(renewProtocol, handler)
			from := openHost(t, middle.cfg.Network, "127.0.0.1:0", func(c *transport.Config) { c.Transient = true })
			from.Protect(at.ID, "test")
			connectTo(t, from, at)
			backdate(t, from, at.ID)
			remote := backdate(t, target, from.ID())
			s, err := from.Open(t.Context(), at.ID, "echo")
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if handler != nil && remote.unusedFor(time.Hour) {
				remote.close(link.CodeUnneeded)
			}
			echoOn(t, s, "first request")
		})
	}
}

// A protected peer keeps only the relayed connection that is in use.
func TestUnusedDuplicateCircuitExpires(t *testing.T) {
	t.Parallel()
	h := &host{cfg: transport.Config{Transient: true}}
	used, unused := &conn{circuit: new(circuitConn), dialed: true}, &conn{circuit: new(circuitConn), dialed: true}
	used.addStream("echo")
	st := &peerState{usable: []*conn{used, unused}, tags: map[string]bool{"test": true}}
	if got := h.unusedCircuitsLocked(st, 0); !slices.Equal(got, []*conn{unused}) {
		t.Errorf("%d connections have expired, want only the unused one", len(got))
	}
}

// A peer's connection to its relay has room for all of its circuits. At that limit, the relay reports its load, and a
// dialer learns the reason even if another address of the peer outlasts the dial.
func TestFullRelay(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	middle, target, at := relayWithTarget(t)
	target.Handle(relay.CarrierProtocol, echoHandler)
	filler := openHost(t, middle.cfg.Network, "127.0.0.1:0", func(c *transport.Config) { c.Transient = true })
	connect(t, filler, middle)
	for range relay.DefaultLimits.CircuitsPerPeer {
		s, err := filler.Open(t.Context(), middle.ID(), relay.ServerProtocol)
		if err == nil {
			err = relay.RequestCircuit(s, at.ID)
		}
		if err == nil {
			_, err = s.Read(make([]byte, 1))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	reports := func(want ...string) func() bool {
		return func() bool {
			gauge := testutil.ToFloat64(middle.metrics.nat.NearLimit.WithLabelValues("peer_connections"))
			return slices.Equal(middle.Reachability().NearRelayLimits, want) && int(gauge) == len(want)
		}
	}
	eventually(t, "the relay reports the limit", reports("240 of 240 connections for one peer"))

	rejected := func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 2*relayDelay)
		defer cancel()
		_, full := errors.AsType[*transport.RelayFullError](filler.Connect(ctx, at))
		return full
	}
	eventually(t, "a failed dial names the relay", rejected)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	at.Addrs = append(at.Addrs, "/ip4/127.0.0.1/tcp/"+strconv.Itoa(silent.Addr().(*net.TCPAddr).Port))
	eventually(t, "a dial that times out names the relay", rejected)

	filler.Close()
	eventually(t, "the relay reports no limit", reports())
}

// A host reports the relay that has no reservation for it.
func TestNoFreeReservation(t *testing.T) {
	t.Parallel()
	network := id.Random()
	middle, target := openHost(t, network, "127.0.0.1:0", reachInternet), openHost(t, network, "", behindNAT)
	middle.Handle(relay.ServerProtocol, func(s transport.Stream) { s.Abort(link.CodeOverloaded) })
	connect(t, target, middle)
	eventually(t, "the host names the full relay", func() bool { return target.Reachability().FullRelay == middle.ID() })
}
