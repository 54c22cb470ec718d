package link

import "time"

// MinQuantum is the quantum of a slow or idle link, in bytes. It takes 33 ms at 1 Mbit/s.
const MinQuantum = 4 << 10

const (
	maxQuantum      = 4 << 20
	meterWindow     = 100 * time.Millisecond
	quantaPerWindow = 8
)

// Meter derives the quantum of a link from its recent traffic. The quantum is the number of bytes that one sender may
// queue ahead of the others. It is about 12 ms of traffic, so a fast link keeps its large writes. A burst into an open
// congestion window adds at most an eighth of a round trip.
//
// The zero value is ready for use. A Meter is not safe for concurrent use.
type Meter struct {
	start             time.Duration // start of the current window
	current, previous int           // bytes in the current and the previous window
}

// Add counts n bytes that the link has accepted, and returns the quantum. now is a reading of a monotonic clock.
func (m *Meter) Add(now time.Duration, n int) (quantum int) {
	switch elapsed := now - m.start; {
	case elapsed >= 2*meterWindow:
		*m = Meter{start: now}
	case elapsed >= meterWindow:
		*m = Meter{start: now, previous: m.current}
	}
	m.current = min(m.current+n, quantaPerWindow*maxQuantum)
	return max(m.current/quantaPerWindow, m.previous/quantaPerWindow, MinQuantum)
}
