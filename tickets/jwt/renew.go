package jwt

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/internal/renewal"
)

// Carrier is where the tickets of a node are: a *discovery.Discovery.
type Carrier interface {
	AddTicket(tickets.Ticket) error
	RemoveTicket(ticket id.ID) error
}

// Node is the node whose ticket [Renew] renews: a *mosaik.Network.
type Node[C Carrier] interface {
	ID() id.PeerID
	Discovery() C
}

// Renew keeps a valid ticket on a node. It blocks until ctx ends, and returns the cause; run it in a goroutine:
//
//	go jwt.Renew(ctx, net, func(context.Context) (tickets.Ticket, error) {
//		return signer.Issue(net.ID(), time.Hour)
//	}, 10*time.Minute)
//
// Renew calls issue at once, and then each time before the latest ticket expires: by the duration before, or by half of
// the ticket's lifetime if that is less. It also calls issue when the clock was set back to before the latest ticket. issue
// can call a service, see [ParseTicket]; its context ends after 30 s. If
// issue fails or returns an unusable ticket, Renew logs a warning with [slog.Default] and retries after 1 s, then after
// growing pauses of up to 30 s.
//
// The node keeps the latest two tickets: peers that do not have the latest keys yet can still accept the older one. The
// tickets remain when Renew returns. End ctx before you close the node.
func Renew[C Carrier](ctx context.Context, net Node[C], issue func(context.Context) (tickets.Ticket, error), before time.Duration) error {
	if issue == nil || before < 0 {
		return errors.New("jwt: renew: issue is nil, or before is negative")
	}
	r := renewal.Renewal{Peer: net.ID(), On: net.Discovery(), Before: before}
	r.Issue = func(ctx context.Context) (t tickets.Ticket, expires time.Time, err error) {
		if t, err = issue(ctx); err != nil {
			return t, expires, err
		}
		token, err := Read(t)
		if err == nil {
			err = token.UsableBy(r.Peer)
		}
		return t, token.Expires, err
	}
	return r.Run(ctx)
}
