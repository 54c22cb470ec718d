package p2p

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
)

// newUDPRouter forwards the datagrams of one client to a host. Their source is 127.0.0.3, or 127.0.0.4 after renumber.
func newUDPRouter(t *testing.T, to *host) (addr id.PeerAddr, renumber func()) {
	ostest.NeedLoopbackSources(t)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	listen := func(ip string) net.PacketConn {
		s, err := net.ListenPacket("udp", ip+":0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		return s
	}
	serve := func(s net.PacketConn, forward func([]byte, net.Addr)) {
		wg.Go(func() {
			buf := make([]byte, 2<<10)
			for n, from, err := s.ReadFrom(buf); err == nil; n, from, err = s.ReadFrom(buf) {
				forward(buf[:n], from)
			}
		})
	}
	lan, wans, target := listen("127.0.0.1"), []net.PacketConn{listen("127.0.0.3"), listen("127.0.0.4")}, socketOf(t, to.Addr())
	var current atomic.Int32
	var client atomic.Value
	serve(lan, func(b []byte, from net.Addr) {
		client.Store(from)
		wans[current.Load()].WriteTo(b, target)
	})
	for _, wan := range wans {
		serve(wan, func(b []byte, _ net.Addr) {
			if to, ok := client.Load().(net.Addr); ok {
				lan.WriteTo(b, to)
			}
		})
	}
	at := fmt.Sprintf("/ip4/127.0.0.1/udp/%d/quic-v1", lan.LocalAddr().(*net.UDPAddr).Port)
	return id.PeerAddr{ID: to.ID(), Addrs: []string{at}}, func() { current.Store(1) }
}

// A host learns its router's new address from a peer whose QUIC connection survives the change.
func TestPeerReportsNewAddress(t *testing.T) {
	t.Parallel()
	network := id.Random()
	peer, h := openHost(t, network, "/ip4/127.0.0.1/udp/0/quic-v1", reachInternet), openHost(t, network, "", behindNAT)
	addr, renumber := newUDPRouter(t, peer)
	connectTo(t, h, addr)
	eventually(t, "the first address", func() bool { return slices.Contains(h.Reachability().Observed, "127.0.0.3") })
	renumber()
	eventually(t, "the new address", func() bool {
		echo(t.Context(), h, peer.ID(), "QUIC migrates when data arrives")
		time.Sleep(20 * time.Millisecond)
		return slices.Equal(h.Reachability().Observed, []string{"127.0.0.4"})
	})
}

// A host relays if it is reachable only at an advertised port that differs from its listen port.
func TestRelayBehindForwardedPort(t *testing.T) {
	ostest.NeedLoopbackRange(t) // The relay must listen on IPv4, like its forwarded port.
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	forwarder := &proxy{closed: make(chan struct{})}
	t.Cleanup(func() {
		close(forwarder.closed)
		l.Close()
		forwarder.wg.Wait()
	})
	network := id.Random()
	r := openHost(t, network, "", behindNAT, func(c *transport.Config) {
		c.Advertise = []string{fmt.Sprintf("/dns4/localhost/tcp/%d", l.Addr().(*net.TCPAddr).Port)}
	})
	target := hostPort(r.boundAddrs()[0])
	forwarder.wg.Go(func() { forwarder.serveTCP(l, target) })
	h := openHost(t, network, "", behindNAT)
	connectTo(t, h, id.PeerAddr{ID: r.ID(), Addrs: r.cfg.Advertise})
	waitForRelays(t, h, 1)
}

// Each change of the path reaches the dialer of a relayed connection. A command runs no hole puncher, so the test can read
// the signals.
func TestPathChangesReachDialer(t *testing.T) {
	t.Parallel()
	network := id.Random()
	r, target := openHost(t, network, "127.0.0.1:0", reachInternet), openHost(t, network, "", behindNAT)
	connect(t, target, r)
	from := openHost(t, network, "127.0.0.1:0", func(c *transport.Config) { c.Reach, c.Transient = transport.ReachHost, true })
	at := waitForRelays(t, target, 1)
	at.Addrs = at.Addrs[:1] // A dial to two addresses can open two connections.
	connectTo(t, from, at)
	eventually(t, "the inbound connection", func() bool { return target.Connected(from.ID()) })
	relayed, _ := from.usableConn(target.ID())
	awaitSignal := func(cause string) {
		t.Helper()
		eventually(t, "a signal after "+cause, func() bool { return len(relayed.pathChanged) > 0 })
		<-relayed.pathChanged
	}
	natHost{target}.RetryHolePunches()
	awaitSignal("a new external address of the acceptor")
	natHost{from}.RetryHolePunches()
	awaitSignal("a new external address of the dialer")
	from.Learn(target.Addr())
	awaitSignal("a new published address")
	direct, err := from.connectDirect(t.Context(), target.Addr())
	if err != nil {
		t.Fatal(err)
	}
	direct.close(link.CodeTimeout)
	awaitSignal("the loss of the direct connection")
	if lostAt := (natConn{relayed}).DirectLostAt(); lostAt.IsZero() {
		t.Error("the loss is not recorded")
	}
}
