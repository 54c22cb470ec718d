package p2p

import (
	"errors"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// fastFailure distinguishes an immediate result from the local dial timeout. A loaded system may exceed it in some
// attempts, but not in all.
const fastFailure = dialTimeoutLocal - 500*time.Millisecond

// A dial to a closed port fails immediately, over TCP and over QUIC.
func TestDialToClosedPortFailsFast(t *testing.T) {
	t.Parallel()
	for _, listen := range []string{"", overTCP, overQUIC} {
		if runtime.GOOS == "windows" && listen != overTCP {
			t.Logf("skipping the listen address %q: on Windows, Go does not report a closed UDP port", listen)
			continue
		}
		network := id.Random()
		from, closed := openHost(t, network, listen), openHost(t, network, listen)
		addr := closed.Addr()
		closed.Close()
		eventually(t, "an immediate failure", func() bool {
			start := time.Now()
			if err := from.Connect(t.Context(), addr); !errors.Is(err, transport.ErrUnreachable) {
				t.Fatalf("%v: %v", addr, err)
			}
			return time.Since(start) < fastFailure
		})
	}
}

// A Connect whose dial hangs succeeds as soon as the peer connects from its side.
func TestInboundConnectionCompletesConnect(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0") // This listener accepts connections but never responds.
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	m, err := manet.FromNetAddr(silent.Addr())
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "a connection in time", func() bool {
		network := id.Random()
		h, peer := openHost(t, network, overTCP), openHost(t, network, overTCP)
		defer h.Close()
		defer peer.Close()
		failed := make(chan error, 1)
		start := time.Now()
		go func() { failed <- h.Connect(t.Context(), id.PeerAddr{ID: peer.ID(), Addrs: []string{m.String()}}) }()
		c, err := silent.Accept() // The dial has started.
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		connectTo(t, peer, h.Addr())
		if err := <-failed; err != nil || time.Since(start) > fastFailure {
			t.Logf("after %v: %v", time.Since(start), err)
			return false
		}
		if err := echo(t.Context(), h, peer.ID(), "hello"); err != nil {
			t.Error(err)
		}
		return true
	})
}

// TCP is used even if its handshake outlasts its head start. QUIC is used if the TCP handshake hangs.
func TestSlowHandshake(t *testing.T) {
	t.Parallel()
	for want, latency := range map[string]time.Duration{"tcp": 100 * time.Millisecond, "quic": time.Minute} {
		network := id.Random()
		to := openHost(t, network, "")
		addr := to.Addr()
		var quic string
		for _, a := range addr.Addrs {
			if strings.Contains(a, "quic") {
				quic = a
			}
		}
		// On a loaded system, the handshake can exceed timeouts.TCPHandshake, so retry.
		eventually(t, "a stream over "+want, func() bool {
			from := openHost(t, network, "")
			defer from.Close()
			slow := newProxy(t, to, 0)
			slow.latency.Store(int64(latency))
			slow.addr.Addrs = append(slow.addr.Addrs, quic)
			connectTo(t, from, slow.addr)
			s, err := from.Open(t.Context(), to.ID(), "echo")
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			return s.Transport() == want
		})
	}
}
