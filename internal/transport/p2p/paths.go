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

// Timing of path changes, which the dialer of a relayed connection controls. The time from the last received data to a
// new path must stay below [transport.DefaultDeadAfter].
const (
	circuitCheck = 250 * time.Millisecond
	circuitStall = 1500 * time.Millisecond // a path is stalled if nothing is acknowledged for this long
	circuitLate  = 3 * time.Second         // a path is slow if an acknowledgment takes this long
	circuitRetry = time.Second             // minimum time between two attempts
	circuitMove  = 2 * time.Second         // bounds one attempt
	circuitAgain = 300 * time.Millisecond  // head start of other relays over the current relay
)

// slowPathBackoff spaces the attempts to leave a path that is slow but not broken. The other paths may be no better,
// and each change retransmits the data in flight.
var latePauses = backoff.Exponential(circuitRetry, 30*time.Second)

// monitorPath manages an outbound relayed connection until it closes. It migrates the connection to a direct path when
// one is available, and to another path when the current path is broken, stalled or slow.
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

// pathState describes the current path of a connection.
type path struct {
	carries, relayed bool
	silent, late     time.Duration // see [relay.Conn.PathStatus]
}

// migrationPolicy decides when to try another path.
type moves struct {
	last time.Time
	slow backoff.State // backoff for leaving paths that are not broken
}

// next reports in ok whether to try another path now. leave is set if another relay is acceptable too, and not only a
// direct path. hasDirect is set if a direct connection could replace the relay.
func (m *moves) next(now time.Time, p path, better bool) (leave, ok bool) {
	lags := p.silent > circuitStall || p.relayed && p.late > circuitLate // A slow direct path is just a slow link.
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

// pathOption is one way to open a new carrier.
type way struct {
	wait time.Duration // head start of the other options
	open func(context.Context) (transport.Stream, error)
}

// openDirectCarrier opens a carrier on a direct connection to the peer.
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

// relayOptions returns one option for each of the peer's relays. It includes the current relay only if includeCurrent
// is set.
func (t *circuits) relaysTo(c *circuitConn, again bool) (ways []way) {
	relays := make(map[id.PeerID]ma.Multiaddr)
	for _, text := range t.host.addrsOf(c.peer) {
		a, err := parseDialled(text)
		if err != nil || !isCircuit(a) {
			continue
		}
		if through, at, err := relayIn(a); err == nil {
			// A dial to the relay then tries all of its addresses.
			t.host.Learn(id.PeerAddr{ID: through, Addrs: []string{at}})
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

// migrate moves the connection to the first option that works. It tries all options concurrently, because waiting for
// unresponsive relays in turn could exceed the heartbeat timeout.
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
		t.host.log.Debug("connection migration failed", "peer", c.peer, "path", s.Peer(), "err", err)
		return false
	}
	t.host.log.Debug("connection migrated to another path", "peer", c.peer, "path", s.Peer())
	return true
}
