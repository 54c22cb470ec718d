package calls

import "time"

// Limits of a sendWindow. Sizes are in bytes.
const (
	initialWindow     = 256 << 10
	minWindow         = 64 << 10
	maxWindow         = 16 << 20
	targetQueueDelay  = 250 * time.Millisecond // target for the time that calls spend queued in the link
	messagesPerWindow = 4                      // so that the link carries one message while another is committed
)

// sendWindow limits the bytes of calls that were sent to the leader and are not committed yet. Later calls queue behind
// them on the link, so a slow link must not receive more than it can carry in a short time. A link with high
// latency, however, needs a full round trip of data in flight.
//
// The window therefore adapts to the commit latency. It aims at the lowest latency seen plus targetQueueDelay, or at
// twice the lowest latency if that is more. The zero value is ready for use.
type sendWindow struct {
	limit       int           // in bytes; zero means initialWindow
	full        bool          // whether the limit has delayed calls since the last sample
	sampleSeq   uint64        // sequence number of the call being timed; zero if none
	sampleStart time.Duration // time at which that call was sent
	minLatency  time.Duration // lowest commit latency seen; zero before the first sample
}

func (w *sendWindow) size() int {
	if w.limit == 0 {
		return initialWindow
	}
	return w.limit
}

// hasRoom reports whether more calls may be sent while the given number of bytes is in flight.
func (w *sendWindow) hasRoom(bytes int) bool {
	if bytes < w.size() {
		return true
	}
	w.full = true
	return false
}

// messageSize returns the target size of one message in bytes.
func (w *sendWindow) messageSize() int { return min(w.size()/messagesPerWindow, maxForwardBytes) }

// sent records that the calls up to the given sequence number were sent.
func (w *sendWindow) sent(now time.Duration, number uint64) {
	if w.sampleSeq == 0 {
		w.sampleSeq, w.sampleStart = number, now
	}
}

// committed records that the call with the given sequence number is committed, and adjusts the limit.
func (w *sendWindow) committed(now time.Duration, number uint64) {
	if number != w.sampleSeq {
		return
	}
	latency, limit := max(now-w.sampleStart, 1), w.size()
	if w.minLatency == 0 || latency < w.minLatency {
		w.minLatency = latency
	}
	target := int(float64(limit) * float64(w.minLatency+max(targetQueueDelay, w.minLatency)) / float64(latency))
	switch {
	case target >= limit && w.full:
		w.limit = min(target, 2*limit, maxWindow)
	case target < limit && limit == minWindow:
		w.minLatency = latency // the minimum window causes no queueing, so the path has become slower
	case target < limit:
		w.limit = max(target, limit/2, minWindow)
	}
	w.sampleSeq, w.full = 0, false
}

// discardSample discards the sample in progress, because its call is resent.
func (w *sendWindow) discardSample() { w.sampleSeq = 0 }
