package discovery

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Timing and limits of round-trip measurement.
const (
	// sampleInterval is the time between samples of existing connections.
	sampleInterval = 5 * time.Second
	probeTimeout   = 5 * time.Second
	// maxConnsForProbe is the number of connections at which probes of further peers stop.
	maxConnsForProbe = 32
	// meshTag protects the relayed connections of a small network.
	meshTag = "discovery/mesh"
)

// runProbes samples the open connections and probes other peers, both periodically.
func (rp *rttProber) runProbes() {
	sampleTick := time.NewTicker(sampleInterval)
	defer sampleTick.Stop()
	probe := time.NewTimer(rp.nextProbe())
	defer probe.Stop()
	var protected []PeerID
	for {
		select {
		case <-rp.d.loopCtx.Done():
			return
		case <-sampleTick.C:
			for _, p := range rp.d.host.Peers() {
				rp.sample(p)
			}
			protected = rp.protectMesh(protected)
		case <-probe.C:
			rp.probe()
			probe.Reset(rp.nextProbe())
		}
	}
}

// fullMesh reports whether the network is so small that the probes connect all pairs. Each node then detects every crash itself.
// Lost peers do not count, because each node that crashes and restarts with a new key leaves one behind.
func (rp *rttProber) fullMesh() bool { return rp.d.store.numReachable() <= maxConnsForProbe }

// numReachable returns the number of peers with a signed entry that are not lost.
func (s *store) numReachable() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Len() - s.core.NumLost()
}

// protectMesh keeps the relayed connections of a full mesh open. It takes and returns the protected peers.
func (rp *rttProber) protectMesh(before []PeerID) (now []PeerID) {
	if rp.fullMesh() {
		for _, c := range rp.d.host.Connections() {
			if !c.Relay.IsZero() {
				rp.d.host.Protect(c.Peer, meshTag)
				now = append(now, c.Peer)
			}
		}
	}
	for _, p := range before {
		if !slices.Contains(now, p) {
			rp.d.host.Unprotect(p, meshTag)
		}
	}
	return now
}

func (rp *rttProber) nextProbe() time.Duration {
	return scale(rp.d.cfg.RTTProbeInterval, 0.5+rand.Float64())
}

// measured reports whether the round-trip time to a peer is known.
func (s *store) measured(p PeerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.rtt[p].Known()
	return ok
}

// sample records the round-trip time that the host has measured for a peer.
func (rp *rttProber) sample(p PeerID) {
	if rtt, ok := rp.d.host.RTT(p); ok {
		nodeAgent{rp.d}.ObserveRTT(p, rtt)
	}
}

// ObserveRTT implements [agent.Agent].
func (na nodeAgent) ObserveRTT(p PeerID, rtt time.Duration) {
	if na.closed() {
		return
	}
	na.store.change(func(c *catalog.Core, now int64) urgency {
		if rtt < 0 || c.Get(p) == nil {
			return flushNone
		}
		before, measured := na.store.rtt[p].Known()
		na.store.rtt.Add(p, rtt)
		after, _ := na.store.rtt[p].Known()
		max := na.cfg.MaxRTT
		if !measured || max > 0 && (before > max) != (after > max) {
			return flushSoon
		}
		return flushLazy
	})
}

// probe connects to a few random peers, so that the host measures their round-trip times.
func (rp *rttProber) probe() {
	connected := rp.d.host.Peers()
	n := min(rp.d.cfg.RTTProbes, maxConnsForProbe-len(connected))
	if n <= 0 {
		return
	}
	others := slices.DeleteFunc(rp.d.store.candidates(), func(p PeerID) bool { return slices.Contains(connected, p) })
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	var wg sync.WaitGroup
	refreshes := (n + 3) / 4
	for _, p := range others {
		if n == 0 {
			break
		}
		if !rp.needsProbe(p) {
			if refreshes == 0 {
				continue
			}
			refreshes--
		}
		n--
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(rp.d.loopCtx, probeTimeout)
			defer cancel()
			if err := rp.d.host.Connect(ctx, PeerAddr{ID: p}); err != nil && rp.d.loopCtx.Err() == nil {
				rp.d.log.Debug("probe failed", "peer", p, "err", err)
				rp.d.conns.onDialFailure(p, err)
			}
		})
	}
	wg.Wait()
}

// needsProbe reports whether an unconnected peer is probed at the full rate; the other peers share a quarter of the probes. In a large
// network, the host closes idle relayed connections, so the number of connections never stops the probes of peers behind a relay.
func (rp *rttProber) needsProbe(p PeerID) bool {
	s := rp.d.store
	if r := s.record(p); r == nil || rp.fullMesh() || !transport.HasRelay(r.Entry.Addrs) {
		return true
	}
	return rp.d.cfg.MaxRTT > 0 || !s.known(p) || rp.d.conns.missedHeartbeats(p) || !s.measured(p) && s.numMeasured() < maxConnsForProbe
}

// numMeasured returns the number of peers whose round-trip time is known.
func (s *store) numMeasured() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.rtt)
}
