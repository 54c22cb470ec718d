package engine

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/link"
)

// Backoff is how the time between attempts to subscribe grows.
type Backoff struct {
	backoff.Policy
	GiveUp time.Duration // after failing for so long; negative: never
}

// Refusal is why there is no subscription between two peers, remembered so that it is not asked for again and again.
type Refusal struct {
	Peer   id.PeerID
	Code   link.Code
	Detail string
	Remote bool // the other side refused

	backoff.State // in a row; the next is made when something changes, at the latest at Retry if that is not zero
}

// String returns the refusal as text, without the peer.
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

// attempts is the history of one consumer with one producer.
type attempts struct {
	last    Refusal
	resting bool // gave up until something changes
}

// failed notes a failure.
func (a *attempts) failed(b Backoff, r Refusal, now time.Time) {
	r.State = a.last.State
	r.RecordFailure(b.Policy, now)
	a.resting = b.GiveUp >= 0 && now.Sub(r.Since) >= b.GiveUp
	if a.resting {
		r.NextAttempt = time.Time{}
	}
	a.last = r
}

// hurry makes the next attempt due at once, because something changed.
func (a *attempts) hurry() {
	a.last.NextAttempt = time.Time{}
	if a.resting {
		a.settled()
	}
}

// settled forgets the failures.
func (a *attempts) settled() { *a = attempts{} }

// due reports whether it is time for an attempt.
func (a *attempts) due(now time.Time) bool { return !a.resting && !now.Before(a.last.NextAttempt) }
