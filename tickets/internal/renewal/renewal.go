// Package renewal implements the ticket renewal loop of packages jwt and attest.
package renewal

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/tickets"
)

const (
	// issueTimeout limits one call of Issue.
	issueTimeout = 30 * time.Second
	// clockCheckInterval limits each sleep, because the wall clock can be changed and the host can be suspended.
	clockCheckInterval = 10 * time.Second
	// maxClockSkew is how far in the future peers accept the issue time of a ticket.
	maxClockSkew = 30 * time.Second
)

// retryBackoff applies after a failed renewal.
var retryBackoff = backoff.Exponential(time.Second, 30*time.Second)

// Carrier holds the tickets of a node.
type Carrier interface {
	AddTicket(tickets.Ticket) error
	RemoveTicket(ticket id.ID) error
}

// Renewal renews the ticket of one node. The goroutine that calls Run owns all fields.
type Renewal struct {
	Peer    id.PeerID
	Carrier Carrier
	// Before is how long before its expiry a ticket is renewed. It is capped at half of the ticket's lifetime.
	Before time.Duration

	// Issue returns a new ticket for the peer and its expiry time, which is zero if it never expires.
	Issue func(context.Context) (t tickets.Ticket, expires time.Time, err error)

	latest, previous id.ID     // ids of the two retained tickets; zero if absent
	added            time.Time // when the latest ticket was added
	expires          time.Time // expiry of the latest ticket; zero if it has none
}

// Run renews the ticket until ctx is done, and returns the cause. The node retains the latest two tickets.
func (r *Renewal) Run(ctx context.Context) error {
	var failed backoff.State
	for {
		err := r.renew(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		due, since := r.due(), r.added.Round(0).Add(-maxClockSkew) // Round(0) selects the wall clock.
		if err == nil {
			failed = backoff.State{}
		} else {
			failed.RecordFailure(retryBackoff, time.Now())
			due, since = failed.NextAttempt, time.Time{}
			slog.Warn("cannot renew the ticket of this node", "node", r.Peer.Short(), "error", err, "expires", r.expires, "retry", due)
		}
		if !sleepUntil(ctx, due, since) {
			return context.Cause(ctx)
		}
	}
}

// renew adds a new ticket to the node, and removes the ticket that is then the third newest.
func (r *Renewal) renew(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, issueTimeout)
	defer cancel()
	t, expires, err := r.Issue(limited)
	if err != nil {
		return err
	}
	now := time.Now()
	if !expires.IsZero() && !now.Before(expires) {
		return fmt.Errorf("the new ticket expired at %s", expires.Format(time.RFC3339))
	}
	if t.ID() == r.latest {
		return fmt.Errorf("no new ticket was issued; the current ticket expires at %s", expires.Format(time.RFC3339))
	}
	if err := r.Carrier.AddTicket(t); err != nil {
		return err
	}
	old := r.previous
	r.previous, r.latest, r.added, r.expires = r.latest, t.ID(), now, expires
	if old.IsZero() || old == r.latest { // The issuer may return an earlier ticket again.
		return nil
	}
	return r.Carrier.RemoveTicket(old)
}

// due returns the renewal time of the latest ticket, or zero if it never expires.
func (r *Renewal) due() time.Time {
	if r.expires.IsZero() {
		return time.Time{}
	}
	return r.expires.Add(-min(r.Before, r.expires.Sub(r.added)/2))
}

// sleepUntil blocks until the wall clock reaches due, or indefinitely if due is zero. It returns early if the clock is
// set back to before since, because peers then reject the latest ticket as issued in the future. It returns false if
// ctx is done.
func sleepUntil(ctx context.Context, due, since time.Time) bool {
	for now := time.Now(); (due.IsZero() || now.Before(due)) && !now.Round(0).Before(since); now = time.Now() {
		delay := clockCheckInterval
		if !due.IsZero() {
			delay = min(delay, due.Sub(now))
		}
		if !backoff.Sleep(ctx, delay) {
			return false
		}
	}
	return ctx.Err() == nil
}
