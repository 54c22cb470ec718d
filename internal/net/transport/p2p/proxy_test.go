package p2p

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// proxy forwards traffic to a host. While partitioned is set, it silently drops all traffic in both directions.
type proxy struct {
	addr           id.PeerAddr // the host's address through the proxy
	partitioned    atomic.Bool
	bytesPerSecond int                          // bytes per second in each direction; zero for no limit
	latency        atomic.Int64                 // added TCP latency in nanoseconds
	tap            atomic.Pointer[func([]byte)] // called concurrently with all forwarded data; may be nil

	closed chan struct{}
	wg     sync.WaitGroup
}

// newProxy starts a proxy for the first listen address of a host.
func newProxy(t *testing.T, to *host, bytesPerSecond int) *proxy {
	t.Helper()
	c := &proxy{bytesPerSecond: bytesPerSecond, closed: make(chan struct{})}
	target := socketOf(t, to.Addr())
	var local net.Addr
	var shut io.Closer
	if target.Network() == "tcp" {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		local, shut = l.Addr(), l
		c.wg.Go(func() { c.serveTCP(l, target.String()) })
	} else {
		s, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		local, shut = s.LocalAddr(), s
		c.wg.Go(func() { c.serveUDP(s, target) })
	}
	t.Cleanup(func() {
		close(c.closed)
		shut.Close()
		c.wg.Wait()
	})
	m, err := manet.FromNetAddr(local)
	if err != nil {
		t.Fatal(err)
	}
	if local.Network() == "udp" {
		m = m.Encapsulate(ma.StringCast("/quic-v1"))
	}
	c.addr = id.PeerAddr{ID: to.ID(), Addrs: []string{m.String()}}
	return c
}

func (p *proxy) serveTCP(l net.Listener, target string) {
	for {
		in, err := l.Accept()
		if err != nil {
			return
		}
		out, err := net.Dial("tcp", target)
		if err != nil {
			in.Close()
			continue
		}
		for _, pair := range [][2]net.Conn{{in, out}, {out, in}} {
			p.wg.Go(func() {
				defer pair[1].Close()
				p.forward(pair[0], pair[1])
			})
		}
		p.wg.Go(func() {
			<-p.closed
			in.Close()
			out.Close()
		})
	}
}

func (p *proxy) capture(b []byte) {
	if tap := p.tap.Load(); tap != nil {
		(*tap)(b)
	}
}

// forward copies one direction of a TCP connection.
func (p *proxy) forward(from, to net.Conn) {
	speed := rate.NewLimiter(rate.Limit(p.bytesPerSecond), 16<<10)
	buf := make([]byte, 16<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			if p.partitioned.Load() {
				<-p.closed // The partition also hides the close.
			}
			return
		}
		if p.bytesPerSecond > 0 {
			speed.WaitN(context.Background(), n)
		}
		if latency := time.Duration(p.latency.Load()); latency > 0 {
			select {
			case <-time.After(latency):
			case <-p.closed:
			}
		}
		if p.partitioned.Load() {
			<-p.closed
			return
		}
		p.capture(buf[:n])
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}

// serveUDP forwards the datagrams of one client.
func (p *proxy) serveUDP(s net.PacketConn, target net.Addr) {
	var client atomic.Pointer[net.Addr]
	out, err := net.Dial("udp", target.String())
	if err != nil {
		return
	}
	p.wg.Go(func() {
		buf := make([]byte, 2<<10)
		for {
			n, err := out.Read(buf)
			if err != nil {
				return
			}
			if to := client.Load(); to != nil && !p.partitioned.Load() {
				p.capture(buf[:n])
				s.WriteTo(buf[:n], *to)
			}
		}
	})
	defer out.Close()
	buf := make([]byte, 2<<10)
	for {
		n, from, err := s.ReadFrom(buf)
		if err != nil {
			return
		}
		client.Store(&from)
		if !p.partitioned.Load() {
			p.capture(buf[:n])
			out.Write(buf[:n])
		}
	}
}

// After a network partition or power failure, no socket reports an error. Both sides detect the failure by heartbeat
// timeout.
func TestPartitionIsDetected(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		x, y := openHost(t, network, listen), openHost(t, network, listen)
		c := newProxy(t, x, 0)
		connectTo(t, y, c.addr)
		if err := echo(t.Context(), y, x.ID(), "before"); err != nil {
			t.Fatal(err)
		}
		seen := [2]*eventLog{watch(t, x), watch(t, y)}
		start := time.Now()
		c.partitioned.Store(true)
		for i, other := range []*host{y, x} {
			e := seen[i].wait(t, "the timeout is reported", transport.Disconnected, other.ID(), link.CodeTimeout)
			took := e.at.Sub(start)
			t.Logf("side %d detected after %v", i, took.Round(time.Millisecond))
			if took > transport.DefaultDeadAfter+slack || took < time.Second {
				t.Errorf("detected after %v, want %v", took, transport.DefaultDeadAfter)
			}
		}
		x.Close()
		y.Close()
	})
}

// An eavesdropper sees neither the payload nor the network ID.
func TestTrafficIsEncrypted(t *testing.T) {
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		x, y := openHost(t, network, listen, withSecret("a long secret")), openHost(t, network, listen, withSecret("a long secret"))
		c := newProxy(t, x, 0)
		var mu sync.Mutex
		var captured []byte
		tap := func(b []byte) {
			mu.Lock()
			defer mu.Unlock()
			captured = append(captured, b...)
		}
		c.tap.Store(&tap)
		connectTo(t, y, c.addr)
		const payload = "a confidential message for the peer"
		if err := echo(t.Context(), y, x.ID(), payload); err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		defer mu.Unlock()
		if len(captured) < len(payload) || bytes.Contains(captured, []byte(payload)) || bytes.Contains(captured, network[:]) {
			t.Errorf("%d bytes were captured, some of them in plain text", len(captured))
		}
	})
}

// Each side applies its own heartbeat timeout. The peer's pongs satisfy the side with the shorter timeout.
func TestHeartbeatSettings(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		fast := openHost(t, network, listen, func(c *transport.Config) {
			c.Heartbeat, c.DeadAfter = 200*time.Millisecond, 2*time.Second
		})
		slow := openHost(t, network, listen, func(c *transport.Config) {
			c.Heartbeat, c.DeadAfter = 4*time.Second, 8*time.Second
		})
		c := newProxy(t, slow, 0)
		connectTo(t, fast, c.addr)
		fastEvents, slowEvents := watch(t, fast), watch(t, slow)
		time.Sleep(3 * time.Second)
		if _, ok := fastEvents.find(transport.Disconnected, slow.ID(), 0); ok {
			t.Error("the fast side disconnected although its peer responded")
		}
		start := time.Now()
		c.partitioned.Store(true)
		e := fastEvents.wait(t, "the fast side disconnects", transport.Disconnected, slow.ID(), link.CodeTimeout)
		if took := e.at.Sub(start); took > 2*time.Second+slack {
			t.Errorf("the fast side disconnected after %v", took)
		}
		e = slowEvents.wait(t, "the slow side disconnects", transport.Disconnected, fast.ID(), link.CodeTimeout)
		if took := e.at.Sub(start); took < 3*time.Second || took > 8*time.Second+slack {
			t.Errorf("the slow side disconnected after %v", took)
		}
	})
	if _, err := New(transport.Config{Network: id.Random(), Key: keyOf("x"), Heartbeat: time.Second, DeadAfter: time.Second}); err == nil {
		t.Error("a timeout equal to the heartbeat interval was accepted")
	}
}

// On a slow, congested link, pings are late or dropped. The connection stays open as long as data arrives.
func TestHeartbeatOnCongestedLink(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	network := id.Random()
	x, y := openHost(t, network, overTCP), openHost(t, network, overTCP)
	var got atomic.Int64
	for _, h := range []*host{x, y} {
		h.Handle("sink", func(s transport.Stream) {
			defer s.Close()
			buf := make([]byte, 64<<10)
			for {
				n, err := s.Read(buf)
				got.Add(int64(n))
				if err != nil {
					return
				}
			}
		})
	}
	c := newProxy(t, x, 128<<10)
	connectTo(t, y, c.addr)
	seen := [2]*eventLog{watch(t, x), watch(t, y)}
	stop := time.Now().Add(2*transport.DefaultDeadAfter + 2*time.Second)
	var wg sync.WaitGroup
	for i, from := range []*host{x, y} {
		to := []*host{y, x}[i]
		for range 16 {
			s, err := from.Open(t.Context(), to.ID(), "sink")
			if err != nil {
				t.Fatal(err)
			}
			wg.Go(func() {
				defer s.Abort(link.CodeCancelled)
				for time.Now().Before(stop) {
					s.SetWriteDeadline(stop)
					if _, err := s.Write(make([]byte, 64<<10)); err != nil && !isTimeout(err) {
						t.Errorf("write: %v", err)
						return
					}
				}
			})
		}
	}
	wg.Wait()
	for i, other := range []*host{y, x} {
		if e, ok := seen[i].find(transport.Disconnected, other.ID(), 0); ok {
			t.Errorf("side %d disconnected: %v", i, e.Code)
		}
	}
	rtt, _ := y.RTT(x.ID())
	t.Logf("%d KiB went through, the last round trip took %v", got.Load()>>10, rtt)
}
