package p2p

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// admit connects the attacker to the victim and completes the hello.
func (v *victim) admit(a *attacker) network.Conn {
	v.t.Helper()
	raw := a.dial(v.host)
	a.joinWithHeartbeat(raw, v.network)
	eventually(v.t, "the attacker is connected", func() bool { return v.Connected(a.id) })
	return raw
}

// A stream with a late or invalid header is rejected with a reason. The connection stays open.
//
// defects: 50
func TestStreamAttacks(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	for _, c := range []struct {
		name string
		send []byte
		eof  bool
		code link.Code
	}{
		{"silence", nil, false, link.CodeTimeout},
		{"half a header", header("echo")[:3], false, link.CodeTimeout},
		{"length only", []byte{255}, false, link.CodeTimeout},
		{"immediate EOF", nil, true, link.CodeProtocolViolation},
		{"half a header, then EOF", header("echo")[:3], true, link.CodeProtocolViolation},
		{"no name", []byte{0}, false, link.CodeUnknownProtocol},
		{"unknown name", header("unknown/1"), false, link.CodeUnknownProtocol},
		{"random name", append([]byte{200}, random(200)...), false, link.CodeUnknownProtocol},
		{"longest name followed by a large payload", append([]byte{255}, random(100_000)...), false, link.CodeUnknownProtocol},
	} {
		t.Run(c.name, func(t *testing.T) {
			overBothTransports(t, func(t *testing.T, listen string) {
				if c.send == nil && !c.eof && listen == overQUIC {
					t.Skip("QUIC does not announce a stream before its first byte")
				}
				v := newVictim(t, listen, "")
				a := newAttacker(t, listen)
				raw := v.admit(a)
				start := time.Now()
				s := a.open(raw, c.send...)
				if c.eof {
					s.CloseWrite()
				}
				if got := readCloseCode(s); got != c.code {
					t.Errorf("the attacker received %v, want %v", got, c.code)
				}
				if took := time.Since(start); took > headerTimeout+slack {
					t.Errorf("rejected after %v", took)
				}
				eventually(t, "the rejection is counted", func() bool {
					return v.counterValue("mosaik_network_refused_total", c.code.String()) >= 1
				})
				if !v.Connected(a.id) {
					t.Error("the connection was closed for one bad stream")
				}
				v.checkHonest("after the attack")
			})
		})
	}
}

// Only maxEarlyStreams streams may wait for the hello. The others are rejected immediately.
func TestStreamsBeforeHello(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		v := newVictim(t, listen, "")
		a := newAttacker(t, listen)
		raw := a.dial(v.host)
		var reasons [1 << 16]atomic.Int32
		var wg sync.WaitGroup
		for range 100 {
			s := a.open(raw, header("echo")...)
			wg.Go(func() { reasons[readCloseCode(s)].Add(1) })
		}
		wg.Wait()
		t.Logf("overloaded %d, timeout %d", reasons[link.CodeOverloaded].Load(), reasons[link.CodeTimeout].Load())
		if n := reasons[link.CodeOverloaded].Load(); n != 100-maxEarlyStreams {
			t.Errorf("%d of 100 streams were rejected immediately, want all but %d", n, maxEarlyStreams)
		}
		// The waiting streams close with the connection. Without a hello, the reset can discard the close code.
		timeout, lost := reasons[link.CodeTimeout].Load(), reasons[link.CodeUnexpectedClose].Load()
		if timeout+lost != maxEarlyStreams {
			t.Errorf("%d and %d of 100 streams closed with the connection, want %d", timeout, lost, maxEarlyStreams)
		}
		v.wantRejected(a, link.CodeTimeout)
		v.checkHonest("after the attack")
	})
}

// halfOpen opens up to n streams and sends an incomplete header on each. It returns the streams that it could open.
func halfOpen(a *attacker, raw network.Conn, n int, wait time.Duration) []network.Stream {
	var out []network.Stream
	for range n {
		ctx, cancel := context.WithTimeout(a.t.Context(), wait)
		s, err := raw.NewStream(ctx)
		cancel()
		if err != nil {
			break
		}
		s.SetWriteDeadline(time.Now().Add(testTimeout))
		s.Write([]byte{255, 'h', 'a', 'l', 'f'})
		out = append(out, s)
	}
	return out
}

// A thousand half-open streams from one peer use little memory, do not delay other streams, and close after the header
// timeout.
func TestThousandHalfOpenStreams(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		net := id.Random()
		c := startChild(t, childConfig{Network: net, Seed: t.Name(), Listen: listen})
		honest := openHost(t, net, listen)
		connectTo(t, honest, c.addr)
		a := newAttacker(t, listen)
		raw := a.dialAddr(c.addr)
		a.joinWithHeartbeat(raw, net)
		if err := echo(t.Context(), honest, c.addr.ID, "before"); err != nil {
			t.Fatal(err)
		}
		before, _ := c.memory()
		wait := testTimeout
		if listen == overQUIC {
			wait = 200 * time.Millisecond // Opening a stream beyond the peer's limit blocks.
		}
		start := time.Now()
		streams := halfOpen(a, raw, 1000, wait)
		during, goroutines := c.memory()
		allAtOnce := time.Since(start) < headerTimeout // Otherwise the first streams have already made room for others.

		var slow []time.Duration
		for range 50 {
			start := time.Now()
			if err := echo(t.Context(), honest, c.addr.ID, "during"); err != nil {
				t.Fatalf("the honest peer: %v", err)
			}
			slow = append(slow, time.Since(start))
		}
		newcomer := openHost(t, net, listen)
		connectTo(t, newcomer, c.addr)

		reasons := make(map[link.Code]int)
		var mu sync.Mutex
		var wg sync.WaitGroup
		for _, s := range streams {
			wg.Go(func() {
				code := readCloseCode(s)
				mu.Lock()
				defer mu.Unlock()
				reasons[code]++
			})
		}
		wg.Wait()
		after, left := c.settle()
		slices.Sort(slow)
		t.Logf("%d streams opened; close codes %v; memory %d KiB, then %+d KiB and %d goroutines, then %+d KiB and %d; honest echo %v, at most %v",
			len(streams), reasons, before>>10, (during-before)>>10, goroutines, (after-before)>>10, left,
			slow[25].Round(time.Microsecond), slow[49].Round(time.Microsecond))
		if grown := during - before; grown > 16<<20 {
			t.Errorf("the attack took %d KiB of memory", grown>>10)
		}
		if goroutines > maxStreamsIn+150 {
			t.Errorf("%d goroutines during the attack", goroutines)
		}
		refused := len(streams) - reasons[link.CodeTimeout]
		if allAtOnce && reasons[link.CodeTimeout] > maxStreamsIn || reasons[link.CodeOverloaded]+reasons[link.CodeUnexpectedClose] != refused {
			t.Errorf("got close codes %v, want at most %d timeouts and otherwise rejections", reasons, maxStreamsIn)
		}
		if listen == overTCP && allAtOnce && reasons[link.CodeOverloaded] < len(streams)/2 {
			t.Errorf("got close codes %v, want most to be overloaded", reasons)
		}
	})
}

// Opening and aborting thousands of streams leaks none of them.
func TestStreamChurn(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	overBothTransports(t, func(t *testing.T, listen string) {
		v := newVictim(t, listen, "")
		a := newAttacker(t, listen)
		raw := v.admit(a)
		for range 3000 {
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			s, err := raw.NewStream(ctx)
			cancel()
			if err != nil {
				t.Fatal(err)
			}
			s.Write(header("echo"))
			s.ResetWithError(1)
		}
		eventually(t, "all streams are gone", func() bool {
			n := 0
			for _, c := range v.stack.swarm.Conns() {
				if c.RemotePeer() == raw.LocalPeer() {
					n += c.Stat().NumStreams
				}
			}
			return n == 1 // the control stream
		})
		v.checkHonest("after the attack")
	})
}

// Over TCP, stalled readers do not block other streams. Over QUIC, all streams share a window, so two stalled readers
// block the connection. The heartbeat timeout then closes it.
func TestStalledReaders(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		net := id.Random()
		h, other := openHost(t, net, listen), openHost(t, net, listen)
		stop := make(chan struct{})
		defer close(stop)
		h.Handle("deaf", func(s transport.Stream) {
			defer s.Abort(link.CodeCancelled)
			<-stop
		})
		connect(t, other, h)
		seen := watch(t, h)
		var wg sync.WaitGroup
		for range 8 {
			s, err := other.Open(t.Context(), h.ID(), "deaf")
			if err != nil {
				t.Fatal(err)
			}
			wg.Go(func() {
				for n := 1; n > 0; { // Write until the stream blocks.
					s.SetWriteDeadline(time.Now().Add(2 * time.Second))
					n, _ = s.Write(make([]byte, 64<<10))
				}
			})
		}
		wg.Wait()
		if listen == overQUIC {
			seen.wait(t, "the stuck connection is closed", transport.Disconnected, other.ID(), link.CodeTimeout)
			connect(t, other, h)
		}
		if err := echo(t.Context(), other, h.ID(), "hello"); err != nil {
			t.Error(err)
		}
	})
}
