package discovery

import (
	"context"
	"sync"
	"time"
)

// Limits for the round-trip measurements that services request.
const (
	maxMeasurements = 32
	// measureRetryDelay is how long an unreachable peer is skipped.
	measureRetryDelay = time.Minute
)

// measurements holds the pending requests for round-trip times.
type measurements struct {
	// kick signals that wanted has changed. Its capacity is one.
	kick chan struct{}

	// mu guards all following fields.
	mu     sync.Mutex
	wanted []PeerID
	busy   map[PeerID]bool
	// failed holds the time of each recent failure.
	failed map[PeerID]time.Time
}

func newMeasurements() *measurements {
	return &measurements{kick: make(chan struct{}, 1), busy: make(map[PeerID]bool), failed: make(map[PeerID]time.Time)}
}

// Measure implements [agent.Agent].
func (na nodeAgent) Measure(peers []PeerID) {
	m := na.measurements
	m.mu.Lock()
	m.wanted = append(m.wanted[:0], peers[:min(len(peers), maxMeasurements)]...)
	m.mu.Unlock()
	select {
	case m.kick <- struct{}{}:
	default:
	}
}

// runMeasurements starts measurements as they are requested.
func (d *Discovery) runMeasurements() {
	for {
		select {
		case <-d.loopCtx.Done():
			return
		case <-d.measurements.kick:
			d.startMeasurements(time.Now())
		}
	}
}

// startMeasurements starts the requested measurements that are not already known, in flight or recently failed.
func (d *Discovery) startMeasurements(now time.Time) {
	m := d.measurements
	m.mu.Lock()
	defer m.mu.Unlock()
	for p, at := range m.failed {
		if now.Sub(at) >= measureRetryDelay {
			delete(m.failed, p)
		}
	}
	for _, p := range m.wanted {
		if _, failed := m.failed[p]; failed || m.busy[p] || len(m.busy) >= maxMeasurements || p == d.self || d.store.measured(p) {
			continue
		}
		m.busy[p] = true
		d.loops.Go(func() { d.measure(p) })
	}
	m.wanted = m.wanted[:0]
}

// measure connects to a peer, which makes the host measure the round-trip time.
func (d *Discovery) measure(p PeerID) {
	ctx, cancel := context.WithTimeout(d.loopCtx, probeTimeout)
	defer cancel()
	err := d.host.Connect(ctx, PeerAddr{ID: p})
	m := d.measurements
	m.mu.Lock()
	delete(m.busy, p)
	if err != nil {
		m.failed[p] = time.Now()
	}
	m.mu.Unlock()
	if err == nil {
		d.sampleRTT(p) // notifies the watchers of a first measurement
	} else if d.loopCtx.Err() == nil {
		d.onDialFailure(p, err)
	}
}
