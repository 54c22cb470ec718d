package mdns

import (
	"math/rand/v2"
	"time"
)

// Times of what a node says on a link.
const (
	aloneMin = time.Second      // between questions of a node without neighbours; then twice as long each time
	aloneMax = 15 * time.Second //
	callsMin = 3                // that a node makes on a new link in any case, since packets get lost
	calmMin  = time.Minute      // between notices of a node in company
	calmPeer = time.Second      // for each peer: so often there is one from the whole network

	answerMin  = 20 * time.Millisecond  // before an answer, RFC 6762, section 6
	answerSpan = 100 * time.Millisecond // at random
	answerPeer = 5 * time.Millisecond   // more for each peer
	answerMax  = 500 * time.Millisecond
	answerGap  = time.Second // between two
	enough     = 3           // answers of others make one more unnecessary

	visitMin  = 500 * time.Millisecond // before a node in company looks at one that it hears of: that one looks itself
	visitPeer = 50 * time.Millisecond  // more for each peer, at random
	visitMax  = 20 * time.Second
)

// caller says when to call on a link.
type caller struct {
	at    time.Time // of the next call
	calls int
}

// called returns when the next call is due. Of a network in company all nodes together call about once a second.
func (c *caller) called(now time.Time, alone bool, size int) {
	pause := min(aloneMin<<min(c.calls, 10), aloneMax)
	if c.calls++; !alone && c.calls >= callsMin {
		pause = max(calmMin, time.Duration(size)*calmPeer)
	}
	c.at = now.Add(vary(pause))
}

// vary changes a pause by up to a tenth, so that nodes do not keep step.
func vary(d time.Duration) time.Duration {
	return time.Duration(float64(d) * (0.9 + 0.2*rand.Float64()))
}

// reply is an answer that may be due on a link.
type reply struct {
	at     time.Time // zero: none
	last   time.Time // when the latest was sent
	others int       // answers of others since the question
	set    records   // that were asked for
}

// asked plans an answer.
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

// heard counts the response of another node. A node that asks for the subtype needs only a few responses; a browser needs
// that of every node.
func (r *reply) heard() {
	if r.others++; r.others >= enough {
		r.settle(subtypePTR)
	}
}

// settle removes records from the pending response, and cancels it if none remain.
func (r *reply) settle(set records) {
	if r.set &^= set; r.set == 0 {
		r.at = time.Time{}
	}
}

// visitDelay returns how long to wait before looking at a node that was heard of.
func visitDelay(alone bool, size int) time.Duration {
	if alone {
		return 0
	}
	return visitMin + rand.N(min(time.Duration(max(size, 1))*visitPeer, visitMax))
}
