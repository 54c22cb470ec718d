package health

import (
	"math"
	"math/bits"
	"math/rand/v2"
)

// This file judges the errors that either the handler or the caller may have caused, such as NotFound or a cancellation.
// The earlier successes of the peers prove nothing about such an error, because the requests may have changed since.

const (
	// The evidence above which a handler becomes an outlier, and the evidence that keeps it one. See comparison.evidence.
	markEvidence, keepEvidence = 16, 8
	// minPairs is the smallest number of pairs that can reach markEvidence.
	minPairs = 12
)

// Result is the result of a call that did not end with a fault.
type Result uint8

const (
	// Success is a response without an error.
	Success Result = iota
	// Rejection is an error that limits an outlier to an equal share of the calls.
	Rejection
	// Failure is an error for which an outlier is avoided.
	Failure
)

// comparison pairs each result of a handler with the latest result of a peer, if there was one since the previous pair.
type comparison struct {
	own, peers uint64 // one bit per pair, set for an error; the lowest bit is the latest
	pairs      int    // number of valid bits

	peerFresh, peerFailed bool // the peer's result for the next pair

	errors, successes int  // consecutive results of the handler, including those without a pair
	failures          int  // results of the kind Failure since the latest Rejection
	needsPeer         bool // requests one call to a peer; see Record.Divert
	outlier           bool // the handler has significantly more errors than its peers
}

// add records a result of the handler.
func (c *comparison) add(result Result) {
	switch result {
	case Success:
		c.errors, c.successes = 0, c.successes+1
	case Rejection:
		c.errors, c.successes, c.failures = c.errors+1, 0, 0
	case Failure:
		c.errors, c.successes, c.failures = c.errors+1, 0, c.failures+1
	}
	if c.outlier && c.successes >= minStreak {
		*c = comparison{}
	}
	if c.peerFresh {
		c.own, c.peers = shiftIn(c.own, result != Success), shiftIn(c.peers, c.peerFailed)
		c.pairs, c.peerFresh = min(c.pairs+1, outcomeWindow), false
		evidence := max(c.evidence(minPairs), c.evidence(2*minPairs), c.evidence(outcomeWindow))
		// The streak is required because at the start of a burst, quick errors are paired with the successes of earlier calls.
		c.outlier = c.errors >= minPairs && evidence > markEvidence || c.outlier && evidence > keepEvidence
	}
	recheck := c.errors%outcomeWindow == 0 // The peers may have recovered during a long streak.
	c.needsPeer = c.errors >= minStreak && (c.needsPeer || c.suspect() || recheck)
}

// excludes reports whether the handler should receive only probes.
func (c *comparison) excludes() bool { return c.outlier && c.failures >= minStreak }

// suspect reports whether the peers have no errors, or recently had fewer errors than the handler.
func (c *comparison) suspect() bool {
	own, peers := c.counts(minPairs)
	failedAlone := c.own&1 == 1 && c.peers&1 == 0 // in the latest pair
	return c.peers == 0 || failedAlone || own-peers >= minPairs/3
}

// counts returns the numbers of errors in the latest n pairs.
func (c *comparison) counts(n int) (own, peers int) {
	return bits.OnesCount64(c.own << (outcomeWindow - n)), bits.OnesCount64(c.peers << (outcomeWindow - n))
}

// evidence returns the log-likelihood ratio for a higher error rate of the handler in the latest n pairs, as in a G-test.
func (c *comparison) evidence(n int) float64 {
	n = min(n, c.pairs)
	own, peers := c.counts(n)
	if own <= peers {
		return 0
	}
	return logLikelihood(own, n) + logLikelihood(peers, n) - logLikelihood(own+peers, 2*n)
}

// logLikelihood returns the log-likelihood of n results with k errors, at the error rate k/n.
func logLikelihood(k, n int) float64 {
	if k == 0 || k == n {
		return 0
	}
	p := float64(k) / float64(n)
	return float64(k)*math.Log(p) + float64(n-k)*math.Log(1-p)
}

func shiftIn(window uint64, set bool) uint64 {
	if set {
		return window<<1 | 1
	}
	return window << 1
}

// Compare records a result of h. handlers are those that could have received the call, and
// inspect is the same as for [Judge], which must be called afterwards.
func Compare[T any](h *Record, result Result, handlers []T, inspect func(T) (h *Record, available bool)) {
	failed := result != Success
	if failed && len(handlers) < 2 {
		return
	}
	h.compared.add(result)
	if h.state() != healthy {
		return
	}
	for _, handler := range handlers {
		if peer, _ := inspect(handler); peer != h {
			peer.compared.peerFresh, peer.compared.peerFailed = true, failed
		}
	}
}

// HasItsShare reports whether the handler is an outlier for which the next call would exceed an equal share.
func (h *Record) HasItsShare(calls uint64, handlers int) bool {
	return h.compared.outlier && calls+1-h.chosenCall < uint64(handlers)
}

// Divert reports whether a call for this handler should go to a peer, given the total numbers of calls and handlers. An
// outlier gets at most an equal share, although its quick rejections make it look idle. Calls for other handlers are diverted
// at most once per error, to find out whether the peer returns errors too. That choice is random, so that it does not follow
// a pattern in the requests.
func (h *Record) Divert(calls uint64, handlers int) bool {
	if h.state() != healthy {
		return h.HasItsShare(calls, handlers)
	}
	if !h.compared.needsPeer || rand.IntN(2) == 0 {
		return false
	}
	h.compared.needsPeer = false
	return true
}
