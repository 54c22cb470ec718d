package mdns

import (
	"math/rand/v2"
	"time"
)

// Timing of announcements, responses and checks.
const (
	minAloneInterval     = time.Second      // first interval of a node that is alone; doubles each time
	maxAloneInterval     = 15 * time.Second // upper limit of that interval
	initialQueries       = 3                // queries always sent on a new link, because packets get lost
	minConnectedInterval = time.Minute      // shortest announcement interval of a connected node
	intervalPerPeer      = time.Second      // interval per peer, so that the whole network announces about once a second

	minResponseDelay      = 20 * time.Millisecond  // RFC 6762, section 6
	responseJitter        = 100 * time.Millisecond // random additional delay
	responseJitterPerPeer = 5 * time.Millisecond   // added to the jitter for each peer
	maxResponseJitter     = 500 * time.Millisecond
	minResponseInterval   = time.Second // between two responses
	suppressThreshold     = 3           // this many responses from other nodes suppress this node's response

	minCheckDelay      = 500 * time.Millisecond // a connected node waits, because the new node will probably dial first
	checkJitterPerPeer = 50 * time.Millisecond  // random additional delay for each peer
	maxCheckJitter     = 20 * time.Second
)

// announceSchedule schedules the queries and announcements on a link.
type announceSchedule struct {
	at   time.Time // time of the next announcement; zero means immediately
	sent int       // announcements sent since the schedule was reset
}

// advance schedules the next announcement after one was sent. The nodes of a large connected network together announce
// about once a second.
func (s *announceSchedule) advance(now time.Time, alone bool, numPeers int) {
	delay := min(minAloneInterval<<min(s.sent, 10), maxAloneInterval)
	s.sent++
	if !alone && s.sent >= initialQueries {
		delay = max(minConnectedInterval, time.Duration(numPeers)*intervalPerPeer)
	}
	s.at = now.Add(jitter(delay))
}

// jitter changes d by up to 10 %, so that nodes do not synchronize.
func jitter(d time.Duration) time.Duration {
	return time.Duration(float64(d) * (0.9 + 0.2*rand.Float64()))
}

// pendingResponse schedules the response for one tag on a link.
type pendingResponse struct {
	at     time.Time // when to respond; zero if no response is pending
	last   time.Time // when the last response was sent
	others int       // responses from other nodes since the query
	set    recordSet // the requested records
}

// onQuery schedules a response with the records in set.
func (r *pendingResponse) onQuery(now time.Time, numPeers int, set recordSet) {
	if set&^r.set&subtypePTR != 0 {
		r.others = 0
	}
	r.set |= set
	if set == 0 || !r.at.IsZero() {
		return
	}
	span := min(responseJitter+time.Duration(numPeers)*responseJitterPerPeer, maxResponseJitter)
	r.at = now.Add(minResponseDelay + rand.N(span))
	if earliest := r.last.Add(minResponseInterval); r.at.Before(earliest) {
		r.at = earliest
	}
}

// onOtherResponse counts a response from another node. A node that queries for the subtype needs only a few responses,
// but a browser needs a response from every node.
func (r *pendingResponse) onOtherResponse() {
	r.others++
	if r.others >= suppressThreshold {
		r.remove(subtypePTR)
	}
}

// remove removes records from the pending response, and cancels the response if none remain.
func (r *pendingResponse) remove(set recordSet) {
	r.set &^= set
	if r.set == 0 {
		r.at = time.Time{}
	}
}

// checkDelay returns how long to wait before checking a newly announced node.
func checkDelay(alone bool, numPeers int) time.Duration {
	if alone {
		return 0
	}
	return minCheckDelay + rand.N(min(time.Duration(max(numPeers, 1))*checkJitterPerPeer, maxCheckJitter))
}
