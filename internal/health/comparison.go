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

// comparison pairs each result of a handler with the latest result of a peer, if there was one since the previous pair.
type comparison struct {
	own, peers uint64 // one bit per pair, set for an error; the lowest bit is the latest
	pairs      int    // number of valid bits

	peerFresh, peerFailed bool // the peer's result for the next pair

	errors, successes int  // consecutive results of the handler, including those without a pair
	needsPeer         bool // see Record.Divert
	outlier           bool // the handler has significantly more errors than its peers
}

// add records a result of the handler.
func (c *comparison) add(failed bool) {
	if failed {
		c.errors, c.successes = c.errors+1, 0
	} else {
		c.errors, c.successes = 0, c.successes+1
	}
	if c.outlier && c.successes >= minStreak {
		*c = comparison{}
	}
	if c.peerFresh {
		c.own, c.peers = shiftIn(c.own, failed), shiftIn(c.peers, c.peerFailed)
		c.pairs, c.peerFresh = min(c.pairs+1, outcomeWindow), false
		evidence := max(c.evidence(minPairs), c.evidence(2*minPairs), c.evidence(outcomeWindow))
		// The streak is required because at the start of a burst, quick errors are paired with the successes of earlier calls.
		c.outlier = c.errors >= minPairs && evidence > markEvidence || c.outlier && evidence > keepEvidence
	}
	c.needsPeer = c.errors >= minStreak && (c.needsPeer || c.suspect() || c.errors%outcomeWindow == 0)
}

// suspect reports whether the peers have no errors, or recently had fewer errors than the handler.
func (c *comparison) suspect() bool {
	own, peers := c.counts(minPairs)
	return c.peers == 0 || c.own&^c.peers&1 != 0 || own-peers >= minPairs/3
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

// Compare records a success of h, or an error that is not a fault. handlers are those that could have received the call, and
// inspect is the same as for [Judge], which must be called afterwards.
func Compare[T any](h *Record, failed bool, handlers []T, inspect func(T) (h *Record, available bool)) {
	if failed && len(handlers) < 2 {
		return
	}
	h.compared.add(failed)
	if h.Failing() {
		return
	}
	for _, handler := range handlers {
		if peer, _ := inspect(handler); peer != h {
			peer.compared.peerFresh, peer.compared.peerFailed = true, failed
		}
	}
}

// Divert reports whether a call for this handler should go to a peer, to find out whether the peer returns errors too. It
// returns true at most once per error. The choice is random, so that it does not follow a pattern in the requests.
func (h *Record) Divert() bool {
	if !h.compared.needsPeer || h.Failing() || rand.IntN(2) == 0 {
		return false
	}
	h.compared.needsPeer = false
	return true
}
