package discovery

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// Limits for the round-trip measurements that services request.
const (
	maxMeasurements = 32
	// measureRetryDelay is how long an unreachable peer is skipped.
	measureRetryDelay = time.Minute
)

// rttProber measures round-trip times. It samples the open connections, probes random peers, and connects to the peers
// that services ask for. At most one requested measurement of a peer is in flight.
type rttProber struct {
	d *Discovery
	// kick signals that wanted has changed. Its capacity is one.
	kick chan struct{}

	// mu guards all following fields.
	mu     sync.Mutex
	wanted []PeerID
	busy   map[PeerID]bool
	// failed holds the time of each recent failure.
	failed map[PeerID]time.Time
}

func newRTTProber(d *Discovery) *rttProber {
	return &rttProber{d: d, kick: make(chan struct{}, 1), busy: make(map[PeerID]bool), failed: make(map[PeerID]time.Time)}
}

// Measure implements [agent.Agent].
func (na nodeAgent) Measure(peers []PeerID) {
	rp := na.prober
	rp.mu.Lock()
	rp.wanted = append(rp.wanted[:0], peers[:min(len(peers), maxMeasurements)]...)
	rp.mu.Unlock()
	chans.Signal(rp.kick)
}

// endBackoff lets the next request measure a peer whose measurement has failed.
func (rp *rttProber) endBackoff(p PeerID) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	delete(rp.failed, p)
}

// endBackoffs is endBackoff for all peers.
func (rp *rttProber) endBackoffs() {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	clear(rp.failed)
}

// runMeasurements starts measurements as they are requested.
func (rp *rttProber) runMeasurements() {
	for chans.Wait(rp.d.loopCtx, rp.kick) {
		rp.startMeasurements(time.Now())
	}
}

// startMeasurements starts the requested measurements that are not already known, in flight or recently failed.
func (rp *rttProber) startMeasurements(now time.Time) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	maps.DeleteFunc(rp.failed, func(_ PeerID, at time.Time) bool { return now.Sub(at) >= measureRetryDelay })
	for _, p := range rp.wanted {
		if _, failed := rp.failed[p]; failed || rp.busy[p] || len(rp.busy) >= maxMeasurements || p == rp.d.self || rp.d.store.measured(p) {
			continue
		}
		rp.busy[p] = true
		rp.d.loops.Go(func() { rp.measure(p) })
	}
	rp.wanted = rp.wanted[:0]
}

// measure connects to a peer, which makes the host measure the round-trip time.
func (rp *rttProber) measure(p PeerID) {
	ctx, cancel := context.WithTimeout(rp.d.loopCtx, probeTimeout)
	defer cancel()
	err := rp.d.host.Connect(ctx, PeerAddr{ID: p})
	rp.mu.Lock()
	delete(rp.busy, p)
	if err != nil {
		rp.failed[p] = time.Now()
	}
	rp.mu.Unlock()
	if err == nil {
		rp.sample(p) // notifies the watchers of a first measurement
	} else if rp.d.loopCtx.Err() == nil {
		rp.d.conns.onDialFailure(p, err)
	}
}
