package calls

import "time"

// Limits of a sendWindow. Sizes are in bytes.
const (
	flightFirst  = 256 << 10
	flightLeast  = 64 << 10
	flightMost   = 16 << 20
	flightDelay  = 250 * time.Millisecond // target for the time that calls spend queued in the link
	flightPieces = 4                      // so that the link carries one message while another is committed
)

// sendWindow limits the bytes of calls that were sent to the leader and are not committed yet. Heartbeats queue behind
// calls on the same link, so a slow link must not receive more than it can carry in a short time. A link with high
// latency, however, needs a full round trip of data in flight.
//
// The window therefore adapts to the commit latency. It aims at the lowest latency seen plus targetQueueDelay, or at
// twice the lowest latency if that is more. The zero value is ready for use.
type flight struct {
	limit    int           // in bytes; zero means initialWindow
	full     bool          // whether the limit has delayed calls since the last sample
	last     uint64        // sequence number of the call being timed; zero if none
	began    time.Duration // time at which that call was sent
	shortest time.Duration
}

func (f *flight) most() int {
	if f.limit == 0 {
		return flightFirst
	}
	return f.limit
}

// hasRoom reports whether more calls may be sent while the given number of bytes is in flight.
func (f *flight) open(bytes int) bool {
	if bytes < f.most() {
		return true
	}
	f.full = true
	return false
}

// messageSize returns the target size of one message in bytes.
func (f *flight) piece() int { return min(f.most()/flightPieces, forwardMost) }

// sent records that the calls up to the given sequence number were sent.
func (f *flight) sent(now time.Duration, number uint64) {
	if f.last == 0 {
		f.last, f.began = number, now
	}
}

// committed records that the call with the given sequence number is committed, and adjusts the limit.
func (f *flight) committed(now time.Duration, number uint64) {
	if number != f.last {
		return
	}
	took, limit := max(now-f.began, 1), f.most()
	if f.shortest == 0 || took < f.shortest {
		f.shortest = took
	}
	fits := int(float64(limit) * float64(f.shortest+max(flightDelay, f.shortest)) / float64(took))
	switch {
	case fits >= limit && f.full:
		f.limit = min(fits, 2*limit, flightMost)
	case fits < limit && limit == flightLeast:
		f.shortest = took // the minimum window causes no queueing, so the path has become slower
	case fits < limit:
		f.limit = max(fits, limit/2, flightLeast)
	}
	f.last, f.full = 0, false
}

// discardSample discards the sample in progress, because its call is resent.
func (f *flight) forget() { f.last = 0 }
