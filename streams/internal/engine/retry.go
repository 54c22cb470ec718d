package engine

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Backoff configures the delay between attempts to subscribe.
type Backoff struct {
	backoff.Policy
	GiveUp time.Duration // stop retrying after failing for this long; negative means never
}

// Refusal records why there is no subscription with a peer.
type Refusal struct {
	Peer   id.PeerID
	Code   link.Code
	Detail string
	Remote bool // the peer made the decision, not this node

	// State counts the consecutive failures. A change can trigger an attempt before NextAttempt.
	backoff.State
}

// String describes the refusal, without naming the peer.
func (r Refusal) String() string {
	text := r.Detail
	if r.Code != 0 {
		text = r.Code.DisconnectReason(r.Detail, r.Remote)
	}
	if r.Failures > 1 {
		text += fmt.Sprintf(" (%s times)", humanize.Number(r.Failures))
	}
	return text
}

// retryState tracks the failed attempts of one consumer to subscribe to one producer.
type retryState struct {
	last   Refusal
	gaveUp bool // Backoff.GiveUp has expired; no attempt is due until something changes
}

// recordFailure records a failed attempt and schedules the next attempt.
func (s *retryState) recordFailure(b Backoff, r Refusal, now time.Time) {
	r.State = s.last.State
	r.RecordFailure(b.Policy, now)
	s.gaveUp = b.GiveUp >= 0 && now.Sub(r.Since) >= b.GiveUp
	if s.gaveUp {
		r.NextAttempt = time.Time{}
	}
	s.last = r
}

// retryNow makes the next attempt due immediately. It keeps the failure count, unless the consumer had given up.
func (s *retryState) retryNow() {
	s.last.NextAttempt = time.Time{}
	if s.gaveUp {
		s.reset()
	}
}

// reset forgets all failures.
func (s *retryState) reset() { *s = retryState{} }

// due reports whether the next attempt is due.
func (s *retryState) due(now time.Time) bool { return !s.gaveUp && !now.Before(s.last.NextAttempt) }
