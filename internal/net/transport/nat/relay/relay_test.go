package relay_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

// node is a simulated host that runs a relay and accepts relayed connections.
type node struct {
	transport.Host
	t        *testing.T
	server   *relay.Server
	wg       sync.WaitGroup
	accepted chan *relay.Conn // inbound connections
}

func open(t *testing.T, f *simnet.Fabric, network id.ID, seed byte, limits relay.Limits) *node {
	t.Helper()
	key := transportKey(seed)
	h, err := f.NewHost(transport.Config{Network: network, Key: key, Reach: transport.ReachHost})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{Host: h, t: t, accepted: make(chan *relay.Conn, 8)}
	n.server = relay.NewServer(n, limits)
	sessions := relay.NewSessions(n.start)
	h.Handle(relay.ServerProtocol, func(s transport.Stream) { n.server.Serve(t.Context(), s, s.Peer()) })
	h.Handle(relay.CarrierProtocol, func(s transport.Stream) {
		if c, _, err := sessions.Accept(s); err == nil && c != nil {
			c.SetKey([]byte("key"))
			n.accepted <- c
		}
	})
	t.Cleanup(func() { h.Close(); n.wg.Wait() })
	return n
}

func (n *node) start(fn func()) bool { n.wg.Go(fn); return true }

func (n *node) OpenCarrier(ctx context.Context, p id.PeerID) (link.Stream, error) {
	return n.Open(ctx, p, relay.CarrierProtocol)
}

func (n *node) RelayAddrs() ([]string, bool)                 { return n.Addr().Addrs, true }
func (n *node) AddMetrics(reservations, circuits, bytes int) {}

func (n *node) join(to *node) {
	n.t.Helper()
	if err := n.Connect(n.t.Context(), to.Addr()); err != nil {
		n.t.Fatal(err)
	}
}

// reserve makes a reservation at a relay. It lasts as long as the returned stream.
func (n *node) reserve(at *node) transport.Stream {
	n.t.Helper()
	n.join(at)
	s, err := n.Open(n.t.Context(), at.ID(), relay.ServerProtocol)
	if err != nil {
		n.t.Fatal(err)
	}
	if _, err := relay.Reserve(n.t.Context(), s); err != nil {
		n.t.Fatal(err)
	}
	return s
}

// circuit returns a stream to a peer through a relay. If through and to are the same node, the stream is direct.
func (n *node) circuit(through, to *node) (transport.Stream, error) {
	if through == to {
		s, err := n.Open(n.t.Context(), to.ID(), relay.CarrierProtocol)
		if err == nil {
			err = relay.PrepareDirect(s, n.ID())
		}
		return s, err
	}
	s, err := n.Open(n.t.Context(), through.ID(), relay.ServerProtocol)
	if err == nil {
		err = relay.RequestCircuit(s, to.ID())
	}
	return s, err
}

func (n *node) dial(through, to *node) (near, far *relay.Conn) {
	n.t.Helper()
	s, err := n.circuit(through, to)
	if err != nil {
		n.t.Fatal(err)
	}
	near, err = relay.Dial(n.t.Context(), s, n.start)
	if err != nil {
		n.t.Fatal(err)
	}
	near.SetKey([]byte("key"))
	return near, <-to.accepted
}

// A connection delivers each byte once and in order across migrations and carrier resets.
func TestBytesSurviveMigrations(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := simnet.New(simnet.Options{Seed: 1})
		f.SetLinks(simnet.Link{Delay: 5 * time.Millisecond})
		network := id.Of("moves")
		var all []*node
		for i := range 4 {
			all = append(all, open(t, f, network, byte(i+1), relay.DefaultLimits))
		}
		from, to, relays := all[0], all[1], all[2:]
		for _, r := range relays {
			to.reserve(r)
			from.join(r)
		}
		from.join(to)
		near, far := from.dial(relays[0], to)

		rng := rand.New(rand.NewPCG(1, 2))
		sent := make([]byte, 4<<20)
		for i := range sent {
			sent[i] = byte(rng.Uint32())
		}
		var wg sync.WaitGroup
		finished := make(chan struct{})
		for _, ends := range [][2]*relay.Conn{{near, far}, {far, near}} {
			wg.Go(func() {
				for rest := sent; len(rest) > 0; {
					n := min(len(rest), 1+rand.IntN(100_000))
					if _, err := ends[0].Write(rest[:n]); err != nil {
						t.Errorf("write: %v", err)
						return
					}
					rest = rest[n:]
				}
			})
			wg.Go(func() {
				got := make([]byte, len(sent))
				if _, err := io.ReadFull(ends[1], got); err != nil || !bytes.Equal(got, sent) {
					t.Errorf("read: %v; equal: %v", err, bytes.Equal(got, sent))
				}
			})
		}
		go func() { wg.Wait(); close(finished) }()
		migrations := 0
		for done := false; !done; {
			select {
			case <-finished:
				done = true
			case <-near.Lost():
			case <-time.After(time.Duration(rng.IntN(60)) * time.Millisecond):
				if rng.IntN(2) == 0 {
					f.Reset(relays[rng.IntN(2)].ID(), to.ID())
				}
			}
			through := []*node{relays[0], relays[1], to}[rng.IntN(3)]
			s, err := from.circuit(through, to)
			if err == nil && near.Migrate(t.Context(), s) == nil {
				migrations++
			}
			for _, r := range relays { // A reset also closes the reservation.
				if reservations, _ := r.server.Load(); reservations == 0 {
					to.reserve(r)
				}
			}
		}
		if migrations < 5 { // The number depends on the speed of the chosen paths.
			t.Errorf("only %d migrations", migrations)
		}
		if err := near.Close(); err != nil {
			t.Error(err)
		}
		if _, err := far.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("read after the peer closed: got %v, want EOF", err)
		}
		far.Close()
	})
}

// A relay enforces its limits on reservations, circuits and throughput, and opens circuits only to peers with a
// reservation.
func TestLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := simnet.New(simnet.Options{Seed: 1})
		limits := relay.Limits{Reservations: 1, Circuits: 2, CircuitsPerPeer: 2, CircuitRate: 100 << 10, TotalRate: 1 << 20}
		network := id.Of("limits")
		relayNode := open(t, f, network, 1, limits)
		to, from, late := open(t, f, network, 2, limits), open(t, f, network, 3, limits), open(t, f, network, 4, limits)
		to.reserve(relayNode)
		from.join(relayNode)

		s, err := late.Open(t.Context(), relayNode.ID(), relay.ServerProtocol)
		late.join(relayNode)
		if err != nil {
			s, err = late.Open(t.Context(), relayNode.ID(), relay.ServerProtocol)
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := relay.Reserve(t.Context(), s); link.CodeOf(err) != link.CodeOverloaded {
			t.Errorf("second reservation: %v", err)
		}
		wantRejected := func(what string, to *node, want link.Code) {
			t.Helper()
			s, err := from.circuit(relayNode, to)
			if err == nil {
				_, err = relay.Dial(t.Context(), s, from.start)
			}
			if link.CodeOf(err) != want {
				t.Errorf("%s: %v, want %v", what, err, want)
			}
		}
		wantRejected("circuit to a peer without a reservation", late, link.CodeUnknownPeer)
		near, far := from.dial(relayNode, to)
		second, _ := from.dial(relayNode, to)
		wantRejected("a third circuit", to, link.CodeOverloaded)

		start := time.Now()
		go near.Write(make([]byte, 500<<10))
		if _, err := io.ReadFull(far, make([]byte, 500<<10)); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took < 4*time.Second || took > 10*time.Second {
			t.Errorf("500 KiB took %v at 100 KiB a second", took)
		}
		near.Close()
		second.Close()
		time.Sleep(5 * time.Second)
		if _, circuits := relayNode.server.Load(); circuits != 0 {
			t.Errorf("%d circuits are left", circuits)
		}
	})
}

// A reservation is revoked when the relay loses an address that the reservation was granted with.
func TestRevokeStale(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := simnet.New(simnet.Options{Seed: 1})
		network := id.Of("moved")
		relayNode, to := open(t, f, network, 1, relay.DefaultLimits), open(t, f, network, 2, relay.DefaultLimits)
		s := to.reserve(relayNode)
		reservations := func() int {
			time.Sleep(time.Second)
			n, _ := relayNode.server.Load()
			return n
		}
		relayNode.server.RevokeStale(append(relayNode.Addr().Addrs, "another"))
		if reservations() != 1 {
			t.Error("the reservation was revoked although its addresses are current")
		}
		relayNode.server.RevokeStale([]string{"another"})
		if reservations() != 0 {
			t.Error("the reservation with a stale address was not revoked")
		}
		if _, err := s.Read(make([]byte, 1)); err == nil {
			t.Error("the holder's stream is still open")
		}
	})
}

// A migration fails without the connection's key, and the current carrier stays in use.
func TestMigrationNeedsKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := simnet.New(simnet.Options{Seed: 1})
		network := id.Of("foreign")
		to, from := open(t, f, network, 1, relay.DefaultLimits), open(t, f, network, 2, relay.DefaultLimits)
		from.join(to)
		near, far := from.dial(to, to)
		near.SetKey([]byte("another key"))
		s, err := from.circuit(to, to)
		if err != nil {
			t.Fatal(err)
		}
		if err := near.Migrate(t.Context(), s); err == nil {
			t.Error("the peer accepted a carrier with an invalid proof")
		}
		go near.Write([]byte("x"))
		if _, err := far.Read(make([]byte, 1)); err != nil {
			t.Errorf("the old carrier is gone: %v", err)
		}
		near.Close()
		far.Close()
	})
}

func transportKey(seed byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize))
}
