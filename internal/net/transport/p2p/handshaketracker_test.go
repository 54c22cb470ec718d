package p2p

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	tpt "github.com/libp2p/go-libp2p/core/transport"
	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// distantQUIC is a transport whose dials take one round trip.
type distantQUIC struct {
	tpt.Transport
	rtt time.Duration
}

func (q distantQUIC) Dial(ctx context.Context, _ ma.Multiaddr, _ peer.ID) (tpt.CapableConn, error) {
	backoff.Sleep(ctx, q.rtt)
	return nil, ctx.Err()
}

// QUIC needs fewer round trips than TCP, but connects to a private address only if TCP does not.
func TestQUICYieldsToTCP(t *testing.T) {
	const never = time.Hour
	for _, rtt := range []time.Duration{time.Millisecond, 80 * time.Millisecond, 150 * time.Millisecond, 800 * time.Millisecond} {
		for name, c := range map[string]struct {
			connect, handshake time.Duration // of TCP
			want               time.Duration // when QUIC has connected at the latest; zero if it must not
		}{
			"TCP works":      {rtt, 2*rtt + quicDelay, 0},
			"TCP is blocked": {never, never, quicDelay + rtt},
			"TCP hangs":      {rtt, never, quicDelay + timeouts.TCPHandshake.Fixed + 4*rtt},
		} {
			synctest.Test(t, func(t *testing.T) {
				const p = peer.ID("peer")
				hs := newHandshakeTracker()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go func() {
					if backoff.Sleep(ctx, c.connect) {
						hs.add(p, c.connect)
						backoff.Sleep(ctx, c.handshake)
						cancel() // as the swarm does
						hs.done(p)
					}
				}()
				start := time.Now()
				time.Sleep(quicDelay)
				// An address without a port keeps portClosed from opening a socket.
				_, err := (&quicTransport{distantQUIC{rtt: rtt}, hs}).Dial(ctx, ma.StringCast("/quic-v1"), p)
				if took := time.Since(start); (err == nil) != (c.want > 0) || err == nil && took > c.want {
					t.Errorf("%s, round trip %v: QUIC returned %v after %v", name, rtt, err, took)
				}
				if len(hs.dials) > 0 {
					t.Errorf("%s: the dial is still registered", name)
				}
			})
		}
	}
}
