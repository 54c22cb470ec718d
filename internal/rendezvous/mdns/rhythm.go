package mdns

import (
	"math/rand/v2"
	"time"
)

// Timing of announcements, responses and checks.
const (
	aloneMin = time.Second      // first interval of a node that is alone; doubles each time
	aloneMax = 15 * time.Second // upper limit of that interval
	callsMin = 3                // queries always sent on a new link, because packets get lost
	calmMin  = time.Minute      // shortest announcement interval of a connected node
	calmPeer = time.Second      // interval per peer, so that the whole network announces about once a second

	answerMin  = 20 * time.Millisecond  // RFC 6762, section 6
	answerSpan = 100 * time.Millisecond // random additional delay
	answerPeer = 5 * time.Millisecond   // added to the jitter for each peer
	answerMax  = 500 * time.Millisecond
	answerGap  = time.Second // between two responses
	enough     = 3           // this many responses from other nodes suppress this node's response

	visitMin  = 500 * time.Millisecond // a connected node waits, because the new node will probably dial first
	visitPeer = 50 * time.Millisecond  // random additional delay for each peer
	visitMax  = 20 * time.Second
)

// announceSchedule schedules the queries and announcements on a link.
type caller struct {
	at    time.Time // time of the next announcement; zero means immediately
	calls int
}

// advance schedules the next announcement after one was sent. The nodes of a large connected network together announce
// about once a second.
func (c *caller) called(now time.Time, alone bool, size int) {
	pause := min(aloneMin<<min(c.calls, 10), aloneMax)
	if c.calls++; !alone && c.calls >= callsMin {
		pause = max(calmMin, time.Duration(size)*calmPeer)
	}
	c.at = now.Add(vary(pause))
}

// jitter changes d by up to 10 %, so that nodes do not synchronize.
func vary(d time.Duration) time.Duration {
	return time.Duration(float64(d) * (0.9 + 0.2*rand.Float64()))
}

// pendingResponse schedules the response for one tag on a link.
type reply struct {
	at     time.Time // when to respond; zero if no response is pending
	last   time.Time // when the last response was sent
	others int       // responses from other nodes since the query
	set    records   // the requested records
}

// onQuery schedules a response with the records in set.
func (r *reply) asked(now time.Time, size int, set records) {
	if set&^r.set&subtypePTR != 0 {
		r.others = 0
	}
	if r.set |= set; set == 0 || !r.at.IsZero() {
		return
	}
	span := min(answerSpan+time.Duration(size)*answerPeer, answerMax)
	r.at = now.Add(answerMin + rand.N(span))
	if free := r.last.Add(answerGap); r.at.Before(free) {
		r.at = free
	}
}

// onOtherResponse counts a response from another node. A node that queries for the subtype needs only a few responses,
// but a browser needs a response from every node.
func (r *reply) heard() {
	if r.others++; r.others >= enough {
		r.settle(subtypePTR)
	}
}

// remove removes records from the pending response, and cancels the response if none remain.
func (r *reply) settle(set records) {
	if r.set &^= set; r.set == 0 {
		r.at = time.Time{}
	}
}

// checkDelay returns how long to wait before checking a newly announced node.
func visitDelay(alone bool, size int) time.Duration {
	if alone {
		return 0
	}
	return visitMin + rand.N(min(time.Duration(max(size, 1))*visitPeer, visitMax))
}
