package p2p

import (
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// delayedAddr returns an address that reaches a host's TCP listener with the given delay in each direction.
func delayedAddr(t *testing.T, h *host, delay time.Duration) id.PeerAddr {
	var target string
	for _, a := range h.Addr().Addrs {
		if m, err := parseDialAddr(a); err == nil {
			if network, address, _ := manet.DialArgs(m); network == "tcp4" {
				target = address
			}
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	forward := func(from, to net.Conn) {
		type packet struct {
			data []byte
			due  time.Time
		}
		inFlight := make(chan packet, 4096)
		defer close(inFlight)
		go func() {
			defer to.Close()
			for p := range inFlight {
				time.Sleep(time.Until(p.due))
				to.Write(p.data)
			}
		}()
		for buf := make([]byte, 64<<10); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			inFlight <- packet{slices.Clone(buf[:n]), time.Now().Add(delay)}
		}
	}
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			if far, err := net.Dial("tcp", target); err == nil {
				go forward(near, far)
				go forward(far, near)
			}
		}
	}()
	addr, _ := manet.FromNetAddr(listener.Addr())
	return id.PeerAddr{ID: h.ID(), Addrs: []string{addr.String()}}
}

// A stream that saturates a relay does not delay the messages of other streams by much, and gets the relay's rate.
func TestRelayedLatencyBesideBulkStream(t *testing.T) {
	tier.Need(t, tier.CI, "it measures for several seconds")
	network := id.Random()
	via, target := openHost(t, network, "127.0.0.1:0", reachInternet), openHost(t, network, "", behindNAT)
	target.Handle(nat.HolePunchProtocol, nil)
	var received atomic.Int64
	target.Handle("sink", func(s transport.Stream) {
		defer s.Close()
		for err := error(nil); err == nil; received.Add(4096) {
			_, err = io.CopyN(io.Discard, s, 4096)
		}
	})
	connect(t, target, via)
	from := openHost(t, network, "127.0.0.1:0", func(c *transport.Config) { c.Reach, c.Transient = transport.ReachHost, true })
	connectTo(t, from, delayedAddr(t, via, 10*time.Millisecond))
	connectTo(t, from, waitForRelays(t, target, 1))
	open := func(protocol string) transport.Stream {
		s, err := from.Open(t.Context(), target.ID(), protocol)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	probe, bulk := open("echo"), open("sink")
	defer probe.Close()
	median := func(samples int) time.Duration {
		all := make([]time.Duration, samples)
		for i := range all {
			start := time.Now()
			echoOn(t, probe, "ping")
			all[i] = time.Since(start)
		}
		slices.Sort(all)
		return all[samples/2]
	}
	idle := median(11)

	var writer sync.WaitGroup
	defer writer.Wait()
	defer bulk.Abort(0)
	writer.Go(func() {
		for data, err := make([]byte, 64<<10), error(nil); err == nil; {
			_, err = bulk.Write(data)
		}
	})
	eventually(t, "the relay's burst is used up", func() bool { return received.Load() > 2<<20 })
	for deadline := time.Now().Add(testTimeout); ; { // a busy host can spoil a measurement
		before, start := received.Load(), time.Now()
		loaded := median(41)
		share := float64(received.Load()-before) / time.Since(start).Seconds() / relay.DefaultLimits.CircuitRate
		t.Logf("round trip: %v idle, %v beside a stream with %.0f %% of the relay's rate", idle, loaded, 100*share)
		if loaded <= 2*idle && share >= 0.8 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("want at most twice the idle time, and 80 % of the rate")
		}
	}
}
