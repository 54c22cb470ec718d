package p2p

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
)

// listenSilently opens TCP and UDP sockets that never respond, like the private addresses of another site, and returns
// their addresses.
func listenSilently(t *testing.T, tcp, quic int) (addrs []string) {
	t.Helper()
	for range tcp {
		ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { ln.Close() })
		addrs = append(addrs, fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", ln.Addr().(*net.TCPAddr).Port))
	}
	for range quic {
		c, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		addrs = append(addrs, fmt.Sprintf("/ip4/127.0.0.1/udp/%d/quic-v1", c.LocalAddr().(*net.UDPAddr).Port))
	}
	return addrs
}

// The dial through a relay does not wait for the dials to silent addresses to time out.
func TestSilentAddrsDoNotDelayRelay(t *testing.T) {
	t.Parallel()
	middle, _, at := relayWithTarget(t)
	for name, silent := range map[string][]string{
		"four interfaces": listenSilently(t, 4, 4),
		"only TCP":        listenSilently(t, maxAddrs-1, 0),
		"only QUIC":       listenSilently(t, 0, maxAddrs-1),
		"too many":        listenSilently(t, 2*maxAddrs, 2*maxAddrs),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			to := id.PeerAddr{ID: at.ID, Addrs: slices.Concat(silent, at.Addrs)}
			// Load can slow down any attempt, so retry. A dial that waits for a timeout is too slow in every attempt.
			eventually(t, "a connection before any dial times out", func() bool {
				from := openHost(t, middle.cfg.Network, "127.0.0.1:0", func(c *transport.Config) { c.Transient = true })
				defer from.Close()
				start := time.Now()
				connectTo(t, from, to)
				took := time.Since(start)
				if took < relayDelay {
					t.Fatalf("connected through the relay after %v, within the head start of the direct addresses", took)
				}
				return took < dialTimeoutLocal
			})
		})
	}
}

// A direct address keeps its head start over the relay, even if all silent addresses are dialed before it.
func TestSilentAddrsDoNotDelayDirectAddr(t *testing.T) {
	t.Parallel()
	middle, target, at := relayWithTarget(t)
	// The swarm sorts the addresses, so the target's 127.0.0.2 follows the silent addresses.
	at.Addrs = slices.Concat(listenSilently(t, maxAddrs-2, 0), []string{target.boundAddrs()[0].String()}, at.Addrs)
	// On a loaded system, the direct dial can exceed its head start, so retry.
	eventually(t, "a direct connection before any dial times out", func() bool {
		from := openHost(t, middle.cfg.Network, "127.0.0.1:0", func(c *transport.Config) { c.Transient = true })
		defer from.Close()
		start := time.Now()
		connectTo(t, from, at)
		return from.directConn(at.ID) != nil && time.Since(start) < dialTimeoutLocal
	})
}

// A dial succeeds if more addresses respond than the peer accepts connections from one host.
func TestDialManyWorkingAddrs(t *testing.T) {
	ostest.NeedLoopbackRange(t)
	t.Parallel()
	network := id.Random()
	to := openHost(t, network, "", func(c *transport.Config) {
		for i := range maxAddrs {
			c.Listen = append(c.Listen, fmt.Sprintf("/ip4/127.0.0.%d/tcp/0", i+1))
		}
	})
	at := to.Addr()
	if len(at.Addrs) <= maxConnsPerPeer {
		t.Fatalf("the host has only %d addresses", len(at.Addrs))
	}
	from := openHost(t, network, overTCP)
	connectTo(t, from, at)
	if err := echo(t.Context(), from, at.ID, "hello"); err != nil {
		t.Fatal(err)
	}
}
