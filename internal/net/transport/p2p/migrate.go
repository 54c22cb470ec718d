package p2p

import (
	"context"
	"sync"
	"time"

	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
)

// Timing of path changes, which the dialer of a relayed connection controls. The time from the last received data to a
// new path must stay below [transport.DefaultDeadAfter].
const (
	pathCheckInterval  = 250 * time.Millisecond
	pathStallThreshold = 1500 * time.Millisecond // a path is stalled if nothing is acknowledged for this long
	pathLagThreshold   = 3 * time.Second         // a path is slow if an acknowledgment takes this long
	migrationInterval  = time.Second             // minimum time between two attempts
	migrationTimeout   = 2 * time.Second         // bounds one attempt
	sameRelayDelay     = 300 * time.Millisecond  // head start of other relays over the current relay
)

// slowPathBackoff spaces the attempts to leave a path that is slow but not broken. The other paths may be no better,
// and each change retransmits the data in flight.
var slowPathBackoff = backoff.Exponential(migrationInterval, 30*time.Second)

// monitorPath manages an outbound relayed connection until it closes. It migrates the connection to a direct path when
// one is available, and to another path when the current path is broken, stalled or slow.
func (t *circuitTransport) monitorPath(c *circuitConn) {
	tick := time.NewTicker(pathCheckInterval)
	defer tick.Stop()
	var policy migrationPolicy
	for !c.Done() {
		select {
		case <-c.Lost():
		case <-tick.C:
		case <-t.host.ctx.Done():
			return
		}
		var state pathState
		state.hasCarrier, state.stall, state.lag = c.PathStatus()
		state.relayed = c.Via() != c.peer
		direct := t.host.directConn(c.peer)
		hasDirect := state.relayed && direct != nil
		leave, ok := policy.next(time.Now(), state, hasDirect)
		if !ok || c.Done() {
			continue
		}
		var options []pathOption
		if hasDirect {
			options = append(options, pathOption{open: func(ctx context.Context) (transport.Stream, error) { return t.openDirectCarrier(ctx, direct) }})
		}
		if leave {
			options = append(options, t.relayOptions(c, !state.hasCarrier || state.stall > pathStallThreshold)...)
		}
		t.migrate(c, options)
	}
}

// pathState describes the current path of a connection.
type pathState struct {
	hasCarrier, relayed bool
	stall, lag          time.Duration // see [relay.Conn.PathStatus]
}

// migrationPolicy decides when to try another path.
type migrationPolicy struct {
	lastAttempt time.Time
	slow        backoff.State // backoff for leaving paths that are not broken
}

// next reports in ok whether to try another path now. leave is set if another relay is acceptable too, and not only a
// direct path. hasDirect is set if a direct connection could replace the relay.
func (m *migrationPolicy) next(now time.Time, p pathState, hasDirect bool) (leave, ok bool) {
	lags := p.stall > pathStallThreshold || p.relayed && p.lag > pathLagThreshold // A slow direct path is just a slow link.
	if !lags && now.Sub(m.slow.NextAttempt) > slowPathBackoff.Max {
		m.slow = backoff.State{}
	}
	leave = !p.hasCarrier || lags && !now.Before(m.slow.NextAttempt)
	if !leave && !hasDirect || now.Sub(m.lastAttempt) < migrationInterval {
		return false, false
	}
	m.lastAttempt = now
	if leave && p.hasCarrier {
		m.slow.RecordFailure(slowPathBackoff, now)
	}
	return leave, true
}

// pathOption is one way to open a new carrier.
type pathOption struct {
	delay time.Duration // head start of the other options
	open  func(context.Context) (transport.Stream, error)
}

// openDirectCarrier opens a carrier on a direct connection to the peer.
func (t *circuitTransport) openDirectCarrier(ctx context.Context, direct *conn) (transport.Stream, error) {
	s, err := direct.open(ctx, relay.CarrierProtocol)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	if err := relay.PrepareDirect(s, t.host.self); err != nil {
		s.Abort(link.CodeOf(err))
		return nil, err
	}
	return s, nil
}

// relayOptions returns one option for each of the peer's relays. It includes the current relay only if includeCurrent
// is set.
func (t *circuitTransport) relayOptions(c *circuitConn, includeCurrent bool) (options []pathOption) {
	relays := make(map[id.PeerID]ma.Multiaddr)
	for _, addr := range t.host.addrsOf(c.peer) {
		a, err := parseDialAddr(addr)
		if err != nil || !isCircuit(a) {
			continue
		}
		if relayID, relayAddr, err := splitCircuitAddr(a); err == nil {
			// A dial to the relay then tries all of its addresses.
			t.host.Learn(id.PeerAddr{ID: relayID, Addrs: []string{relayAddr}})
			relays[relayID] = a
		}
	}
	for relayID, a := range relays {
		option := pathOption{open: func(ctx context.Context) (transport.Stream, error) { return t.openCircuit(ctx, a, c.peer) }}
		if relayID == c.Via() {
			if !includeCurrent {
				continue
			}
			option.delay = sameRelayDelay
		}
		options = append(options, option)
	}
	return options
}

// migrate moves the connection to the first option that works. It tries all options concurrently, because waiting for
// unresponsive relays in turn could exceed the heartbeat timeout.
func (t *circuitTransport) migrate(c *circuitConn, options []pathOption) {
	ctx, cancel := context.WithTimeout(t.host.ctx, migrationTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, option := range options {
		all.Go(func() {
			if !backoff.Sleep(ctx, option.delay) {
				return
			}
			s, err := option.open(ctx)
			if err == nil && t.logMigration(c, s, c.Migrate(ctx, s)) {
				cancel()
			}
		})
	}
	all.Wait()
}

// logMigration logs the result of a migration to s, and reports whether it succeeded.
func (t *circuitTransport) logMigration(c *circuitConn, s transport.Stream, err error) bool {
	if err != nil {
		t.host.log.Debug("connection migration failed", "peer", c.peer, "path", s.Peer(), "err", err)
		return false
	}
	t.host.log.Debug("connection migrated to another path", "peer", c.peer, "path", s.Peer())
	return true
}
