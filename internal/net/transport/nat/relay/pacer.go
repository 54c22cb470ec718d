package relay

import "time"

// A relay forwards at a limited rate. A stream that writes faster fills the window and the multiplexer's queue, and the
// messages of all other streams then wait behind that data. The writers of such streams therefore call [Conn.Pace], which
// keeps the unacknowledged data just above what the path needs for its full rate. The limit follows the queuing delay, as
// in LEDBAT (RFC 6817).

// PacedChunk is the largest number of bytes for one call of [Conn.Pace].
const PacedChunk = 8 << 10

const (
	minPacingLimit     = 2 * PacedChunk
	initialPacingLimit = 8 * PacedChunk
	// minQueueTarget is the lowest queuing delay that the pacer aims for. On long paths, it aims for a quarter of the
	// round-trip time.
	minQueueTarget = 5 * time.Millisecond
	// maxPacingDelay limits the wait of one chunk, so that writers still notice deadlines and closed streams.
	maxPacingDelay = 100 * time.Millisecond
)

// pacer holds the pacing state of one carrier. Conn.mu guards it.
type pacer struct {
	limit int // for the unacknowledged and the admitted bytes
	// admitted estimates the bytes that Pace has admitted and that have not reached Write.
	admitted int
	limited  bool // a writer has waited since the last sample

	baseRTT, lastRTT time.Duration // the lowest and the latest sample; zero if there is none
}

// sample adjusts the limit to the time that an acknowledgment has taken.
func (p *pacer) sample(rtt time.Duration) {
	rtt = max(rtt, 1)
	filtered := min(rtt, p.lastRTT) // one late acknowledgment is not congestion
	p.lastRTT = rtt
	if p.baseRTT == 0 || rtt < p.baseRTT {
		p.baseRTT = rtt
	}
	if !p.limited || filtered == 0 {
		return
	}
	p.limited = false
	switch target := p.baseRTT + max(minQueueTarget, p.baseRTT/4); {
	case rtt <= target:
		p.limit = min(p.limit+p.limit/8, window)
	case filtered <= target:
	case p.limit == minPacingLimit: // the path has become longer, or other traffic fills it
		p.baseRTT = filtered
	default:
		p.limit = max(int(float64(p.limit)*float64(target)/float64(filtered)), p.limit/2, minPacingLimit)
	}
}

// Pace waits until the path has room for n more bytes, at most for 100 ms. The caller then writes them through the layers
// above the connection.
func (c *Conn) Pace(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := &c.pacer
	if full := func() bool { return c.out.Len()+p.admitted >= p.limit && c.err == nil && !c.closed }; full() {
		var timeout deadline
		c.armLocked(&timeout, time.Now().Add(maxPacingDelay))
		defer timeout.stop()
		for p.limited = true; full() && !timeout.expired(); {
			c.changed.Wait()
		}
		if timeout.expired() {
			p.admitted = 0 // the streams that were admitted may be blocked or closed
		}
	}
	p.admitted += n
}
