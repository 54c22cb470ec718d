package engine

import "time"

// Parameters of a pacer.
const (
	minPacedBytes = 16 << 10
	maxPacedBytes = 4 << 20
	queuingTarget = 100 * time.Millisecond // acceptable queuing delay, in addition to a quarter of the round trip
)

// pacer sizes a send window to about the bandwidth-delay product of the link, because an item in flight can no longer
// be replaced. It measures the round trip of one frame at a time.
type pacer struct {
	window  int           // bytes
	baseRTT time.Duration // shortest round trip since the window was last at its minimum
	sentAt  time.Time     // when the measured frame was sent; zero if there is none
	awaited uint64        // total of items that includes the measured frame
	peak    int           // most bytes in flight during the measurement
}

// sent records a frame. items is the total of sent items, and inFlight the number of unacknowledged bytes.
func (p *pacer) sent(now time.Time, items uint64, inFlight int) {
	if p.sentAt.IsZero() {
		p.sentAt, p.awaited, p.peak = now, items, 0
	}
	p.peak = max(p.peak, inFlight)
}

// acknowledged records the total of items that have arrived, and adjusts the window.
func (p *pacer) acknowledged(now time.Time, items uint64) {
	if p.sentAt.IsZero() || items < p.awaited {
		return
	}
	rtt := max(now.Sub(p.sentAt), time.Microsecond)
	p.sentAt = time.Time{}
	if rtt < p.baseRTT || p.window == minPacedBytes {
		p.baseRTT = rtt
	}
	factor := 2.0
	if rtt > p.baseRTT+queuingTarget/2 {
		factor = min(factor, float64(p.baseRTT+p.baseRTT/4+queuingTarget)/float64(rtt))
	}
	// A window that is not used shrinks, because the measurement says nothing about the unused part.
	p.window = min(max(int(factor*float64(min(p.window, p.peak))), minPacedBytes), maxPacedBytes)
}
