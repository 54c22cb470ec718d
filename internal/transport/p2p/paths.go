package p2p

import (
	"context"
	"sync"
	"time"

	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/transport/nat/relay"
)

// How a connection through relays is looked after by the side that dialled it. From the last sign of life until there is
// another path, less time must pass than [transport.DefaultDeadAfter].
const (
	circuitCheck = 250 * time.Millisecond
	circuitStall = 1500 * time.Millisecond // in which nothing of what was sent is confirmed: another path is tried
	circuitLate  = 3 * time.Second         // until something is confirmed, while earlier bytes are: likewise
	circuitRetry = time.Second             // between two attempts
	circuitMove  = 2 * time.Second         // for one
	circuitAgain = 300 * time.Millisecond  // that other relays are tried before the present one
)

// latePauses are the pauses between attempts to leave a path that carries, and is slow: the others may be no better, and
// what is under way is sent again each time.
var latePauses = backoff.Exponential(circuitRetry, 30*time.Second)

// tend looks after a connection that this host has dialled through a relay, until it ends. It goes over to a direct
// connection when there is one, and to another path when the present one breaks, is silent or slow.
func (t *circuits) tend(c *circuitConn) {
	tick := time.NewTicker(circuitCheck)
	defer tick.Stop()
	var when moves
	for !c.Done() {
		select {
		case <-c.Lost():
		case <-tick.C:
		case <-t.host.ctx.Done():
			return
		}
		var now path
		now.carries, now.silent, now.late = c.Carried()
		now.relayed = c.Via() != c.peer
		direct := t.host.directly(c.peer)
		better := now.relayed && direct != nil
		leave, ok := when.next(time.Now(), now, better)
		if !ok || c.Done() {
			continue
		}
		var ways []way
		if better {
			ways = append(ways, way{open: func(ctx context.Context) (transport.Stream, error) { return t.straight(ctx, direct) }})
		}
		if leave {
			ways = append(ways, t.relaysTo(c, !now.carries || now.silent > circuitStall)...)
		}
		t.move(c, ways)
	}
}

// path is what there is to say of the path of a connection.
type path struct {
	carries, relayed bool
	silent, late     time.Duration // see [relay.Conn.Carried]
}

// moves says when to look for another path.
type moves struct {
	last time.Time
	slow backoff.State // to leave paths that carry
}

// next reports whether to try another path now, and whether that is to leave the present one even for another relay. better
// says that there is a direct connection.
func (m *moves) next(now time.Time, p path, better bool) (leave, ok bool) {
	lags := p.silent > circuitStall || p.relayed && p.late > circuitLate // a direct path that is late is a slow line
	if !lags && now.Sub(m.slow.NextAttempt) > latePauses.Max {
		m.slow = backoff.State{}
	}
	leave = !p.carries || lags && !now.Before(m.slow.NextAttempt)
	if !leave && !better || now.Sub(m.last) < circuitRetry {
		return false, false
	}
	m.last = now
	if leave && p.carries {
		m.slow.RecordFailure(latePauses, now)
	}
	return leave, true
}

// way leads to a stream that can carry a connection.
type way struct {
	wait time.Duration // so long others are tried alone
	open func(context.Context) (transport.Stream, error)
}

// straight opens a stream on a direct connection to the peer.
func (t *circuits) straight(ctx context.Context, direct *conn) (transport.Stream, error) {
	s, err := direct.open(ctx, relay.CarrierProtocol)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	if err := relay.Direct(s, t.host.self); err != nil {
		s.Abort(link.CodeOf(err))
		return nil, err
	}
	return s, nil
}

// relaysTo returns the ways to the peer through relays, with again also that through the present one.
func (t *circuits) relaysTo(c *circuitConn, again bool) (ways []way) {
	relays := make(map[id.PeerID]ma.Multiaddr)
	for _, text := range t.host.addrsOf(c.peer) {
		a, err := parseDialled(text)
		if err != nil || !isCircuit(a) {
			continue
		}
		if through, at, err := relayIn(a); err == nil {
			t.host.Learn(id.PeerAddr{ID: through, Addrs: []string{at}}) // all addresses of a relay are dialled at once
			relays[through] = a
		}
	}
	for through, a := range relays {
		w := way{open: func(ctx context.Context) (transport.Stream, error) { return t.call(ctx, a, c.peer) }}
		if through == c.Via() {
			if !again {
				continue
			}
			w.wait = circuitAgain
		}
		ways = append(ways, w)
	}
	return ways
}

// move has the connection take the first way that works. It tries all side by side: one after the other, those that do not
// answer could take longer than the connection lasts without a sign of life.
func (t *circuits) move(c *circuitConn, ways []way) {
	ctx, cancel := context.WithTimeout(t.host.ctx, circuitMove)
	defer cancel()
	var all sync.WaitGroup
	for _, w := range ways {
		all.Go(func() {
			select {
			case <-time.After(w.wait):
			case <-ctx.Done():
				return
			}
			s, err := w.open(ctx)
			if err == nil && t.moved(c, s, c.Move(ctx, s)) {
				cancel()
			}
		})
	}
	all.Wait()
}

func (t *circuits) moved(c *circuitConn, s transport.Stream, err error) bool {
	if err != nil {
		t.host.log.Debug("a connection was not moved to another path", "peer", c.peer, "path", s.Peer(), "err", err)
		return false
	}
	t.host.log.Debug("a connection has taken another path", "peer", c.peer, "path", s.Peer())
	return true
}
