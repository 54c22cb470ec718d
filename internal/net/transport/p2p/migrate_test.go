package p2p

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// lag is the delay that a relay adds to forwarded data. It can grow over time.
type lag struct {
	mu     sync.Mutex
	since  time.Time // when the delay started; zero for no delay
	limit  time.Duration
	growth float64 // delay added per unit of elapsed time; zero applies the limit immediately
}

func (l *lag) start(maxDelay time.Duration, grows float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.since, l.limit, l.growth = time.Now(), maxDelay, grows
}

func (l *lag) current() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.since.IsZero():
		return 0
	case l.growth == 0:
		return l.limit
	default:
		return min(l.limit, time.Duration(l.growth*float64(time.Since(l.since))))
	}
}

// laggingStream is a relay's side of a circuit. It delays data without reordering it.
type laggingStream struct {
	transport.Stream
	lag    *lag
	once   sync.Once
	chunks chan chunk
	rest   []byte
}

type chunk struct {
	data []byte
	err  error
	due  time.Time
}

func (s *laggingStream) Read(b []byte) (int, error) {
	s.once.Do(func() {
		s.chunks = make(chan chunk, 1<<14) // holds more than one window
		go func() {
			for {
				buf := make([]byte, 4<<10)
				n, err := s.Stream.Read(buf)
				s.chunks <- chunk{buf[:n], err, time.Now().Add(s.lag.current())}
				if err != nil {
					return
				}
			}
		}()
	})
	if len(s.rest) == 0 {
		p := <-s.chunks
		time.Sleep(time.Until(p.due))
		s.rest = p.data
		if p.err != nil {
			s.chunks <- p
			return 0, p.err
		}
	}
	n := copy(b, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

// openLaggingRelay opens a relay whose delay the test controls.
func openLaggingRelay(t *testing.T, network id.ID) (r *host, by *lag) {
	t.Helper()
	r, by = openHost(t, network, "127.0.0.1:0", reachInternet), new(lag)
	r.Handle(relay.ServerProtocol, func(s transport.Stream) { r.nat.ServeRelay(&laggingStream{Stream: s, lag: by}) })
	return r, by
}

// echoUntil pipelines messages on an echo stream until stop returns true. It checks that all responses arrive in order.
func echoUntil(t *testing.T, s transport.Stream, stop func() bool) {
	t.Helper()
	var lines atomic.Int64
	done := make(chan struct{})
	var reading sync.WaitGroup
	reading.Go(func() {
		for i := int64(0); ; i++ {
			for i == lines.Load() {
				select {
				case <-done:
					if i == lines.Load() {
						return
					}
				case <-time.After(time.Millisecond):
				}
			}
			s.SetReadDeadline(time.Now().Add(testTimeout))
			want := fmt.Sprintf("%08d", i)
			got := make([]byte, len(want))
			if _, err := io.ReadFull(s, got); err != nil || string(got) != want {
				t.Errorf("got %q and %v, want %q", got, err, want)
				return
			}
		}
	})
	defer reading.Wait()
	defer close(done)
	for start := time.Now(); !stop(); time.Sleep(20 * time.Millisecond) {
		if time.Since(start) > testTimeout {
			t.Error("the path does not change")
			return
		}
		if _, err := fmt.Fprintf(s, "%08d", lines.Load()); err != nil {
			t.Error(err)
			return
		}
		lines.Add(1)
	}
}

// A connection migrates away from a relay whose delay keeps growing, even though data keeps arriving.
func TestMigratesFromSlowRelay(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	network := id.Random()
	target := openHost(t, network, "", behindNAT)
	target.Handle(nat.HolePunchProtocol, nil)
	lags := make(map[id.PeerID]*lag)
	for range 2 {
		r, by := openLaggingRelay(t, network)
		lags[r.ID()] = by
		connect(t, target, r)
	}
	at := waitForRelays(t, target, 2)
	from := openHost(t, network, "127.0.0.1:0", reachInternet)
	connectTo(t, from, at)
	s, err := from.Open(t.Context(), target.ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	echoOn(t, s, "before")
	relayID, _ := relayTo(from, target.ID())
	lags[relayID].start(4*time.Second, 0.75)
	echoUntil(t, s, func() bool {
		now, _ := relayTo(from, target.ID())
		return now != relayID
	})
	start := time.Now()
	echoOn(t, s, "after")
	if took := time.Since(start); took > time.Second+slack {
		t.Errorf("a response took %v on the other path", took)
	}
	other := openHost(t, network, "127.0.0.1:0", reachInternet)
	connectTo(t, other, at)
	if now, _ := relayTo(other, target.ID()); now == relayID {
		t.Error("a new connection uses the slow relay")
	}
}

// A connection keeps working through a slow relay if there is no other relay.
func TestKeepsOnlySlowRelay(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	network := id.Random()
	r, by := openLaggingRelay(t, network)
	target := openHost(t, network, "", behindNAT)
	target.Handle(nat.HolePunchProtocol, nil)
	connect(t, target, r)
	at := waitForRelays(t, target, 1)
	from := openHost(t, network, "127.0.0.1:0", reachInternet)
	connectTo(t, from, at)
	s, err := from.Open(t.Context(), target.ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	echoOn(t, s, "before") // Announce the stream before the delay starts.
	by.start(3500*time.Millisecond, 0)
	end := time.Now().Add(8 * time.Second)
	echoUntil(t, s, func() bool { return time.Now().After(end) })
}

// A broken path is replaced as soon as possible. Attempts to leave a slow or stalled path back off, because the other
// paths may be no better.
func TestMigrationPolicy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name      string
		path      pathState
		hasDirect bool
		min, max  int // attempts in ten minutes
	}{
		{"good", pathState{hasCarrier: true, relayed: true, stall: time.Second, lag: time.Second}, false, 0, 0},
		{"direct connection", pathState{hasCarrier: true, relayed: true}, true, 590, 600},
		{"broken", pathState{relayed: true}, false, 590, 600},
		{"stalled", pathState{hasCarrier: true, relayed: true, stall: 2 * time.Second}, false, 18, 32},
		{"slow relay", pathState{hasCarrier: true, relayed: true, lag: 4 * time.Second}, false, 18, 32},
		{"slow direct link", pathState{hasCarrier: true, lag: 4 * time.Second}, false, 0, 0},
	} {
		var m migrationPolicy
		var tries []time.Duration
		start := time.Now()
		for at := time.Duration(0); at < 10*time.Minute; at += pathCheckInterval {
			if _, ok := m.next(start.Add(at), c.path, c.hasDirect); ok {
				tries = append(tries, at)
			}
		}
		if n := len(tries); n < c.min || n > c.max {
			t.Errorf("%s: %d attempts in ten minutes, want %d to %d", c.name, n, c.min, c.max)
		}
		if c.max > 0 && (tries[0] > 0 || tries[1] > 2*migrationInterval) {
			t.Errorf("%s: the first attempts are after %v", c.name, tries[:2])
		}
	}
	if longest := transport.DefaultHeartbeat + pathStallThreshold + pathCheckInterval + migrationTimeout; longest >= transport.DefaultDeadAfter {
		t.Errorf("another path may be found %v after the last received data, but connections time out after %v", longest, transport.DefaultDeadAfter)
	}
}

// Unresponsive relays do not delay the migration to a working relay, however many there are.
func TestDeadRelaysDoNotDelayMigration(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	network := id.Random()
	target, at, bad := behindBlackholeRelays(t, network)
	from := openHost(t, network, "127.0.0.1:0", reachInternet)
	connectTo(t, from, at)
	s, err := from.Open(t.Context(), target.ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	echoOn(t, s, "before")
	for range 6 {
		l, err := net.Listen("tcp", "127.0.0.1:0") // Connections to this listener hang.
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		a, err := formatCircuitAddr(id.PeerID(keyOf(l.Addr().String())[32:]), fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", l.Addr().(*net.TCPAddr).Port))
		if err != nil {
			t.Fatal(err)
		}
		from.Learn(id.PeerAddr{ID: target.ID(), Addrs: []string{a}})
	}
	relayID, _ := relayTo(from, target.ID())
	bad[relayID].Store(true)
	start := time.Now()
	echoOn(t, s, "after")
	if took := time.Since(start); took > 5*time.Second+slack {
		t.Errorf("migration to another relay took %v", took)
	}
}

// stalledConn is a connection whose streams block all writes until they are aborted or testTimeout expires.
type stalledConn struct{ network.Conn }

func (stalledConn) NewStream(context.Context) (network.Stream, error) {
	ctx, abort := context.WithTimeout(context.Background(), testTimeout)
	return &stalledStream{ctx: ctx, abort: abort}, nil
}

type stalledStream struct {
	network.Stream
	ctx   context.Context
	abort context.CancelFunc
}

func (s *stalledStream) SetProtocol(protocol.ID) error { return nil }
func (s *stalledStream) Write(b []byte) (int, error) {
	<-s.ctx.Done()
	if s.ctx.Err() == context.Canceled {
		return 0, network.ErrReset
	}
	return len(b), nil
}
func (s *stalledStream) ResetWithError(network.StreamErrorCode) error { s.abort(); return nil }

// A stalled direct connection does not block a migration attempt beyond its context.
func TestStalledDirectConnection(t *testing.T) {
	t.Parallel()
	h := openHost(t, id.Random(), "127.0.0.1:0", reachInternet)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := h.circuits.openDirectCarrier(ctx, &conn{host: h, raw: stalledConn{}}); err == nil {
		t.Errorf("the attempt ignored its context and returned after %v", testTimeout)
	}
}
