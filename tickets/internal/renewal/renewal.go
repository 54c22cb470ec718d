// Package renewal keeps a valid ticket on a node, whatever issues it.
package renewal

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/tickets"
)

const (
	issueTimeout = 30 * time.Second // for one call of Issue
	lookAgain    = 10 * time.Second // the wall clock may be set, and the machine suspended
	maxAhead     = 30 * time.Second // how far in the future a peer accepts the issue of a ticket
)

// pauses are between calls of Issue that fail.
var pauses = backoff.Exponential(time.Second, 30*time.Second)

// Carrier is where the tickets of a node are.
type Carrier interface {
	AddTicket(tickets.Ticket) error
	RemoveTicket(ticket id.ID) error
}

// Renewal says whose tickets are renewed, and how.
type Renewal struct {
	Peer   id.PeerID
	On     Carrier
	Before time.Duration // how long before a ticket expires the next one is issued; at most half of its life

	// Issue returns a new ticket for the peer and when it expires, zero for never.
	Issue func(context.Context) (t tickets.Ticket, expires time.Time, err error)

	latest, former id.ID     // zero: none
	added          time.Time // when the latest was
	expires        time.Time // when the latest does; zero: never, or there is none
}

// Run renews the ticket until ctx ends, and returns the cause. The node keeps the latest two tickets.
func (r *Renewal) Run(ctx context.Context) error {
	var failed backoff.State
	for {
		err := r.next(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		due, since := r.due(), r.added.Round(0).Add(-maxAhead) // by the wall clock
		if err == nil {
			failed = backoff.State{}
		} else {
			failed.RecordFailure(pauses, time.Now())
			due, since = failed.NextAttempt, time.Time{}
			slog.Warn("cannot renew the ticket of this node", "node", r.Peer.Short(), "error", err, "expires", r.expires, "retry", due)
		}
		if !sleepUntil(ctx, due, since) {
			return context.Cause(ctx)
		}
	}
}

// next adds a new ticket to the node, and removes the one before the latest.
func (r *Renewal) next(ctx context.Context) error {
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
		return fmt.Errorf("there is no new ticket, only the one that expires at %s", expires.Format(time.RFC3339))
	}
	if err := r.On.AddTicket(t); err != nil {
		return err
	}
	old := r.former
	r.former, r.latest, r.added, r.expires = r.latest, t.ID(), now, expires
	if old.IsZero() || old == r.latest { // the service may issue a ticket again
		return nil
	}
	return r.On.RemoveTicket(old)
}

// due returns when to renew the latest ticket, zero for never.
func (r *Renewal) due() time.Time {
	if r.expires.IsZero() {
		return time.Time{}
	}
	return r.expires.Add(-min(r.Before, r.expires.Sub(r.added)/2))
}

// sleepUntil waits until the wall clock shows due, for ever if due is zero. It returns earlier if the clock is set back to
// before since: a ticket that this node issued until then appears to be from the future, and peers reject it. It returns
// false if ctx has ended.
func sleepUntil(ctx context.Context, due, since time.Time) bool {
	for now := time.Now(); (due.IsZero() || now.Before(due)) && !now.Round(0).Before(since); now = time.Now() {
		pause := lookAgain
		if !due.IsZero() {
			pause = min(pause, due.Sub(now))
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return false
		}
	}
	return ctx.Err() == nil
}
