package p2p

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
)

// pinger runs the writeLoop of one side of a connection, and delivers its frames to the other side after a delay.
type pinger struct {
	network.Stream
	ctl   *control
	other *pinger

	delay                atomic.Int64 // in nanoseconds
	pings, bytes         atomic.Int64
	lastSentAt, maxPause atomic.Int64
	inFlight             sync.WaitGroup
}

func (p *pinger) SetWriteDeadline(time.Time) error { return nil }

func (p *pinger) Write(b []byte) (int, error) {
	f, _ := decodePingFrame(b[4:])
	p.bytes.Add(int64(len(b)))
	p.maxPause.Store(max(p.maxPause.Load(), monoNow()-p.lastSentAt.Swap(monoNow())))
	if f.kind == framePing {
		p.pings.Add(1)
	}
	p.inFlight.Go(func() {
		time.Sleep(time.Duration(p.delay.Load()))
		if f.kind == framePong {
			p.other.ctl.handlePong(f.seq)
			return
		}
		select {
		case p.other.ctl.pings <- f:
		default:
		}
	})
	return len(b), nil
}

// startPingers starts both sides of a TCP connection with a round trip of 80 ms, and lets their pings settle.
func startPingers(t *testing.T, dialerInterval time.Duration, setup ...func(*conn)) (dialer, acceptor *pinger) {
	dialer, acceptor = new(pinger), new(pinger)
	dialer.other, acceptor.other = acceptor, dialer
	for p, interval := range map[*pinger]time.Duration{dialer: dialerInterval, acceptor: transport.DefaultHeartbeat} {
		m, err := newMetrics(nil, "")
		if err != nil {
			t.Fatal(err)
		}
		p.ctl = newControl(&conn{
			host: &host{pingInterval: interval, metrics: m}, dialed: p == dialer, activity: new(activityConn),
			done: make(chan struct{}), closeErr: &link.CloseError{Remote: true},
		}, p)
		for _, fn := range setup {
			fn(p.ctl.conn)
		}
		p.delay.Store(int64(40 * time.Millisecond))
		p.lastSentAt.Store(monoNow())
	}
	for _, p := range []*pinger{dialer, acceptor} {
		p.inFlight.Go(p.ctl.writeLoop)
		t.Cleanup(func() {
			close(p.ctl.conn.done)
			p.inFlight.Wait()
		})
	}
	time.Sleep(10500 * time.Millisecond)
	for _, p := range []*pinger{dialer, acceptor} {
		p.pings.Store(0)
		p.bytes.Store(0)
	}
	return dialer, acceptor
}

func TestAcceptorOmitsRedundantPings(t *testing.T) {
	const (
		interval = transport.DefaultHeartbeat
		rounds   = 30
	)
	for name, c := range map[string]struct {
		dialerInterval time.Duration
		traffic        int64 // bytes per interval
		pings, bytes   int64 // of the acceptor per interval; zero bytes are not checked
	}{
		"idle":          {interval, 200, 0, 4 + compactPongSize},
		"faster dialer": {interval / 2, 0, 0, 0},
		"slower dialer": {interval * 3 / 2, 0, 1, 0},
		"transfer":      {interval, 100_000, 1, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			dialer, acceptor := startPingers(t, c.dialerInterval)
			for range rounds {
				acceptor.ctl.conn.streamBytes.Add(c.traffic)
				time.Sleep(interval)
			}
			if got := acceptor.pings.Load(); got != c.pings*rounds {
				t.Errorf("%s: the acceptor sent %d pings, want %d", name, got, c.pings*rounds)
			}
			if got := acceptor.bytes.Load(); c.bytes > 0 && got != c.bytes*rounds {
				t.Errorf("%s: the acceptor sent %d bytes, want %d", name, got, c.bytes*rounds)
			}
			for _, p := range []*pinger{dialer, acceptor} {
				if pause, rtt := time.Duration(p.maxPause.Load()), p.ctl.conn.roundTrip(); pause > interval || rtt != 80*time.Millisecond {
					t.Errorf("%s: a side was silent for %v, and measured a round trip of %v", name, pause, rtt)
				}
			}
		})
	}
}

// The acceptor measures again if the round trip changes, even if the dialer's pings still arrive on time.
func TestAcceptorFollowsRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, acceptor := startPingers(t, transport.DefaultHeartbeat)
		for _, delay := range []time.Duration{200 * time.Millisecond, 10 * time.Millisecond} {
			acceptor.delay.Store(int64(delay))
			time.Sleep(2 * transport.DefaultHeartbeat)
			if got, want := acceptor.ctl.conn.roundTrip(), delay+40*time.Millisecond; got != want {
				t.Errorf("the round trip is %v, want %v", got, want)
			}
		}
	})
}

// The acceptor pings as soon as a ping of the dialer is missing, so that a restarted peer resets the connection.
func TestAcceptorResumesPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dialer, acceptor := startPingers(t, transport.DefaultHeartbeat)
		dialer.delay.Store(int64(time.Minute))
		time.Sleep(transport.DefaultHeartbeat)
		if got := acceptor.pings.Load(); got != 1 {
			t.Errorf("the acceptor sent %d pings, want 1", got)
		}
	})
}

// Jitter makes the acceptor of a connection through or to a relay ping only rarely, but it follows a large change promptly.
func TestRelayedAcceptorToleratesJitter(t *testing.T) {
	t.Run("through", func(t *testing.T) { testJitter(t, func(c *conn) { c.circuit = &circuitConn{Conn: new(relay.Conn)} }) })
	t.Run("to", func(t *testing.T) { testJitter(t, func(c *conn) { c.recordRead(relay.ServerProtocol) }) })
}

func testJitter(t *testing.T, setup func(*conn)) {
	synctest.Test(t, func(t *testing.T) {
		const interval = transport.DefaultHeartbeat
		_, acceptor := startPingers(t, interval, setup)
		for i := range 2 * recentRTTIntervals {
			acceptor.delay.Store(int64(time.Duration(20+i%3*20) * time.Millisecond))
			time.Sleep(interval)
		}
		if got := acceptor.pings.Load(); got < 1 || got > 2 {
			t.Errorf("the acceptor sent %d pings, want 1 or 2", got)
		}
		acceptor.delay.Store(int64(200 * time.Millisecond))
		time.Sleep(3 * interval)
		if got, want := acceptor.ctl.conn.roundTrip(), 240*time.Millisecond; got != want {
			t.Errorf("the round trip is %v, want %v", got, want)
		}
	})
}

func TestCarrierDataReplacesPings(t *testing.T) {
	const interval, rounds = transport.DefaultHeartbeat, 2 * recentRTTIntervals
	for name, c := range map[string]struct {
		protocol       string
		traffic, pings int64 // bytes per interval, and the total of the dialer's pings
	}{
		"outbound carrier": {relay.ServerProtocol, 200, 2},
		"inbound carrier":  {relay.CarrierProtocol, 200, 2},
		"busy carrier":     {relay.CarrierProtocol, 100_000, rounds},
		"other stream":     {"echo", 200, rounds},
	} {
		synctest.Test(t, func(t *testing.T) {
			dialer, _ := startPingers(t, interval, func(c *conn) {
				if c.dialed {
					c.activity = nil // as over QUIC
				}
				c.lastFrameAt.Store(monoNow())
			})
			conn := dialer.ctl.conn
			receive := func() {
				conn.streamBytes.Add(c.traffic)
				conn.recordRead(c.protocol)
				time.Sleep(interval)
			}
			receive()
			dialer.pings.Store(0)
			for range rounds {
				receive()
			}
			if got := dialer.pings.Load(); got != c.pings {
				t.Errorf("%s: the dialer sent %d pings, want %d", name, got, c.pings)
			}
			receive()
			if counted := conn.lastActivity() == monoNow()-int64(interval); counted != (c.pings < rounds) {
				t.Errorf("%s: the data counts as a heartbeat: %v", name, counted)
			}
			dialer.pings.Store(0)
			time.Sleep(interval)
			if got := dialer.pings.Load(); got != 1 {
				t.Errorf("%s: the dialer sent %d pings after the data stopped, want 1", name, got)
			}
		})
	}
}
