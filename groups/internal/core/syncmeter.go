package core

import (
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

const (
	// maxSyncLatency limits the time that a wait allows for a write. A longer write is a stall, which predicts nothing.
	maxSyncLatency = 5 * time.Second
	syncMemory     = 30 * time.Second // how long a slow write counts
	slowDiskPeriod = 5 * time.Second  // how long all writes must have been slow before the disk is reported
)

// peak is the highest recent value of a duration.
type peak struct{ value, at time.Duration }

// observe records a value. A lower value replaces the peak once that has reached the given age.
func (p *peak) observe(now, value, age time.Duration) {
	if value >= p.value || now-p.at >= age {
		*p = peak{value, now}
	}
}

// SyncMeter estimates how long a write to a log takes to become durable. The groups of a node share one, because an idle group
// has no measurements of its own. The zero value is ready to use. It is safe for concurrent use, but may then lose a measurement.
type SyncMeter struct {
	state atomic.Pointer[syncState] // nil until a write is slow
}

type syncState struct {
	peak
	firstSlow, lastSlow time.Duration // the latest period in which all writes were slow; zero after a fast write
}

// current returns the state, or the zero value if it has expired.
func (m *SyncMeter) current(now time.Duration) syncState {
	if s := m.state.Load(); s != nil && now-s.at < syncMemory {
		return *s
	}
	return syncState{}
}

// observe records the duration of a write.
func (m *SyncMeter) observe(now, took time.Duration) {
	before := m.current(now)
	s := before
	switch {
	case took > maxSyncLatency:
		return
	case took < wire.MinDelay && s.value == 0: // a fast write to a fast disk changes nothing
		return
	case took < wire.MinDelay:
		took = 0
		s.firstSlow, s.lastSlow = 0, 0
	case s.firstSlow == 0:
		s.firstSlow, s.lastSlow = now, now
	default:
		s.lastSlow = now
	}
	s.observe(now, took, syncMemory/2) // a lower value takes over before the peak expires, so a slow disk never appears fast
	if s != before {
		m.state.Store(new(s))
	}
}

// Latency returns the duration of the slowest recent write, or zero if the disk is fast.
func (m *SyncMeter) Latency(now time.Duration) time.Duration { return m.current(now).value }

// Slow reports whether all writes have been slow for several seconds.
func (m *SyncMeter) Slow(now time.Duration) bool {
	s := m.current(now)
	return s.lastSlow-s.firstSlow >= slowDiskPeriod
}
