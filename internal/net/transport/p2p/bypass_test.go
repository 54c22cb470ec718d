package p2p

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// bypassPair is a stream between two hosts, through a proxy that can disturb every connection except the first.
type bypassPair struct {
	t                *testing.T
	dialer, acceptor *host
	near, far        transport.Stream // at the dialer and at the acceptor

	refuses     atomic.Bool
	dropsFrom   [2]atomic.Bool // the dialer and the acceptor
	bypassed    atomic.Int64   // bytes
	mu          sync.Mutex
	connections []net.Conn // both ends of each proxied connection
}

func newBypassPair(t *testing.T, change ...func(*transport.Config)) *bypassPair {
	network := id.Random()
	p := &bypassPair{t: t, dialer: openHost(t, network, "", withSecret("a long secret"))}
	p.acceptor = openHost(t, network, overTCP, append(change, withSecret("a long secret"))...)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	target := socketOf(t, p.acceptor.Addr()).String()
	wg.Go(func() { p.proxy(l, target, &wg) })
	t.Cleanup(func() {
		l.Close()
		p.reset(0)
		wg.Wait()
	})
	addr, _ := manet.FromNetAddr(l.Addr())
	connectTo(t, p.dialer, id.PeerAddr{ID: p.acceptor.ID(), Addrs: []string{addr.String()}})

	accepted := make(chan transport.Stream, 1)
	p.acceptor.Handle(bypassedProtocol, func(s transport.Stream) { accepted <- s })
	if p.near, err = p.dialer.Open(t.Context(), p.acceptor.ID(), bypassedProtocol); err != nil {
		t.Fatal(err)
	}
	p.near.Write([]byte{0})
	p.far = <-accepted
	p.far.Read(make([]byte, 1))
	t.Cleanup(func() {
		p.near.Abort(link.CodeCancelled)
		p.far.Abort(link.CodeCancelled)
	})
	return p
}

func (p *bypassPair) proxy(l net.Listener, target string, wg *sync.WaitGroup) {
	for first := true; ; first = false {
		in, err := l.Accept()
		if err != nil {
			return
		}
		out, err := net.Dial("tcp", target)
		if err != nil {
			in.Close()
			continue
		}
		p.mu.Lock()
		p.connections = append(p.connections, in, out)
		p.mu.Unlock()
		for side, ends := range [][2]net.Conn{{in, out}, {out, in}} {
			wg.Go(func() {
				defer ends[1].Close()
				for buf := make([]byte, 64<<10); first || !p.refuses.Load(); {
					n, err := ends[0].Read(buf)
					if err != nil {
						return
					}
					if !first && p.dropsFrom[side].Load() {
						continue
					}
					if !first {
						p.bypassed.Add(int64(n))
					}
					ends[1].Write(buf[:n])
				}
			})
		}
	}
}

// reset closes the connections from an index on.
func (p *bypassPair) reset(from int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.connections[2*from:] {
		c.Close()
	}
}

// roundTrip sends random bytes in both directions, and returns how long that took.
func (p *bypassPair) roundTrip(size int) time.Duration {
	p.t.Helper()
	start := time.Now()
	for _, ends := range [][2]transport.Stream{{p.near, p.far}, {p.far, p.near}} {
		sent, got := make([]byte, size), make([]byte, size)
		for i := range sent {
			sent[i] = byte(rand.Int())
		}
		written := make(chan error, 1)
		go func() {
			_, err := link.WriteAll(ends[0], sent, testTimeout)
			written <- err
		}()
		ends[1].SetReadDeadline(time.Now().Add(testTimeout))
		_, err := io.ReadFull(ends[1], got)
		if err := errors.Join(err, <-written); err != nil || !bytes.Equal(got, sent) {
			p.t.Fatalf("the bytes differ, or the stream has failed: %v", err)
		}
	}
	return time.Since(start)
}

// hurry removes the reasons for not opening a bypass that a busy host can cause.
func (p *bypassPair) hurry() {
	for _, s := range []transport.Stream{p.near, p.far} {
		if b, ok := s.(*bypassStream); ok {
			b.conn.lowestRTT.Store(1)
			b.mu.Lock()
			b.retryAt = 0
			b.mu.Unlock()
		}
	}
}

// awaitBypass exchanges messages until both directions use the second connection.
func (p *bypassPair) awaitBypass() {
	p.t.Helper()
	eventually(p.t, "a bypass", func() bool {
		p.hurry()
		before := p.bypassed.Load()
		p.roundTrip(8 << 10)
		return p.bypassed.Load()-before >= 16<<10
	})
}

func (p *bypassPair) bypasses() int32 {
	return p.dialer.bypasses.count.Load() + p.acceptor.bypasses.count.Load()
}

// If only the second connection fails, the stream continues within an election timeout, and loses or repeats no byte.
func TestBypassFails(t *testing.T) {
	for name, fault := range map[string]func(*bypassPair){
		"stalls":                   func(p *bypassPair) { p.dropsFrom[0].Store(true); p.dropsFrom[1].Store(true) },
		"stalls from the acceptor": func(p *bypassPair) { p.dropsFrom[1].Store(true) },
		"is reset":                 func(p *bypassPair) { p.reset(1) },
		"overflows":                func(p *bypassPair) { p.near.(*bypassStream).endBypass(); p.roundTrip(2 * maxUnacked) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newBypassPair(t)
			fastest := time.Hour // A busy host can delay any one attempt.
			for range 3 {
				p.awaitBypass()
				fault(p)
				fastest = min(fastest, p.roundTrip(100))
				eventually(t, "the bypass ends", func() bool { return p.bypasses() == 0 })
				p.dropsFrom[0].Store(false)
				p.dropsFrom[1].Store(false)
			}
			if fastest > time.Second {
				t.Errorf("the stream paused for %v", fastest)
			}
		})
	}
}

// Bytes arrive in order while bypasses start and fail during concurrent transfers.
func TestBypassKeepsOrder(t *testing.T) {
	t.Parallel()
	p := newBypassPair(t)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for seed, ends := range [][2]transport.Stream{{p.near, p.far}, {p.far, p.near}} {
		var sent atomic.Int64
		wg.Go(func() {
			defer ends[0].CloseWrite()
			for source := rand.NewChaCha8([32]byte{byte(seed)}); ctx.Err() == nil; time.Sleep(100 * time.Microsecond) {
				b := make([]byte, 1+rand.IntN(1<<rand.IntN(19)))
				source.Read(b)
				sent.Add(int64(len(b)))
				if _, err := ends[0].Write(b); err != nil {
					t.Error(err)
					return
				}
			}
		})
		wg.Go(func() {
			source, got, want := rand.NewChaCha8([32]byte{byte(seed)}), make([]byte, 64<<10), make([]byte, 64<<10)
			for total := int64(0); ; {
				n, err := ends[1].Read(got)
				source.Read(want[:n])
				total += int64(n)
				if err == io.EOF && total == sent.Load() {
					return
				}
				if err != nil || !bytes.Equal(got[:n], want[:n]) {
					t.Errorf("wrong bytes before offset %d: %v", total, err)
					ends[1].Abort(link.CodeCancelled)
					return
				}
			}
		})
	}
	for range 8 {
		before := p.bypassed.Load()
		eventually(t, "a bypass", func() bool { p.hurry(); return t.Failed() || p.bypassed.Load() > before+32<<10 })
		p.reset(1)
	}
	stop()
	wg.Wait()
}

func TestBypassCannotBeOpened(t *testing.T) {
	for _, how := range []string{"refused", "silent", "earlier release"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			p := newBypassPair(t, func(c *transport.Config) {
				if how == "earlier release" {
					c.Versions = transport.Versions{Min: 1, Max: transport.VersionBypass - 1}
				}
			})
			p.refuses.Store(how == "refused")
			p.dropsFrom[1].Store(how == "silent")
			for range 10 * busyWrites {
				p.hurry()
				p.roundTrip(100)
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			if tried := len(p.connections) > 2; tried && how == "earlier release" {
				t.Error("the dialer has opened a second connection")
			}
		})
	}
}

// Deadlines, Close, Abort and the end of the main connection work as without a bypass.
func TestBypassEnds(t *testing.T) {
	for name, test := range map[string]struct {
		end  func(*bypassPair)
		want error
	}{
		"Close with undelivered bytes": {func(p *bypassPair) {
			p.dropsFrom[0].Store(true)
			p.near.Write([]byte("last"))
			p.near.Close()
			if got, err := io.ReadAll(p.far); string(got) != "last" {
				p.t.Errorf("got %q, %v", got, err)
			}
		}, io.EOF},
		"Abort":      {func(p *bypassPair) { p.near.Abort(link.CodeOverloaded) }, &link.CloseError{Code: link.CodeOverloaded}},
		"Disconnect": {func(p *bypassPair) { p.dialer.Disconnect(p.acceptor.ID(), link.CodeBanned) }, &link.CloseError{Code: link.CodeBanned}},
		"shutdown":   {func(p *bypassPair) { p.dialer.Close() }, &link.CloseError{Code: link.CodeShutdown}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newBypassPair(t)
			p.awaitBypass()
			p.far.SetReadDeadline(time.Now().Add(time.Millisecond))
			if _, err := p.far.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("got %v, want a timeout", err)
			}
			p.roundTrip(100)
			test.end(p)
			if _, err := p.far.Read(make([]byte, 1)); !errors.Is(err, test.want) {
				t.Errorf("got %v, want %v", err, test.want)
			}
			eventually(t, "the bypass ends", func() bool { return p.bypasses() == 0 })
		})
	}
}

func TestIdleStreamHasNoBypass(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	p := newBypassPair(t)
	p.awaitBypass()
	within(t, 3*stableBypass+testTimeout, "the bypass ends", func() bool { return p.bypasses() == 0 })
	before := p.bypassed.Load()
	for range 2 * busyWrites {
		p.hurry()
		p.roundTrip(100)
		time.Sleep(50 * time.Millisecond)
	}
	if p.bypassed.Load() != before {
		t.Error("heartbeats have opened a bypass")
	}
}

// A second connection needs both the token and the identity of a peer that has passed the hello.
func TestStrangerCannotUseBypass(t *testing.T) {
	t.Parallel()
	p := newBypassPair(t)
	near := p.near.(*bypassStream)
	stranger := openHost(t, id.Random(), "")
	for _, from := range []*host{stranger, p.dialer} {
		control, err := near.conn.open(t.Context(), bypassProtocol)
		if err != nil {
			t.Fatal(err)
		}
		var token bypassToken
		control.Write([]byte(strings.Repeat("\x00", 7) + "\x01"))
		if _, err := io.ReadFull(control, token[:]); err != nil {
			t.Fatal(err)
		}
		if from == p.dialer {
			token[0]++
		}
		if _, err := (&conn{host: from, raw: near.conn.raw}).dialBypass(t.Context(), token); err == nil {
			t.Error("the connection was accepted")
		}
		control.Close()
		eventually(t, "the attempt ends", func() bool { return p.bypasses() == 0 })
	}
	p.awaitBypass()
}
