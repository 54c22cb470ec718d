package jwt

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/internal/renewal"
)

// Carrier holds the tickets of a node. It is implemented by *discovery.Discovery.
type Carrier interface {
	AddTicket(tickets.Ticket) error
	RemoveTicket(ticket id.ID) error
}

// Node is the node whose ticket [Renew] renews. It is implemented by *mosaik.Network.
type Node[C Carrier] interface {
	ID() id.PeerID
	Discovery() C
}

// Renew keeps a valid ticket on a node. It blocks until ctx is done and returns the cause, so run it in a goroutine:
//
//	go jwt.Renew(ctx, net, func(context.Context) (tickets.Ticket, error) {
//		return signer.Issue(net.ID(), time.Hour)
//	}, 10*time.Minute)
//
// Renew calls issue immediately, and again whenever the remaining lifetime of the latest ticket drops to before, or to
// half of its lifetime if that is shorter. It also calls issue if the clock is set back past the latest ticket's issue
// time. issue may call a remote service (see [ParseTicket]); its context has a timeout of 30 s. If issue fails or
// returns an unusable ticket, Renew logs a warning with [slog.Default] and retries with exponential backoff from 1 s to
// 30 s.
//
// The node retains the latest two tickets, so that peers without the latest keys can still accept the older ticket. The
// tickets remain on the node when Renew returns. Cancel ctx before closing the node.
func Renew[C Carrier](ctx context.Context, net Node[C], issue func(context.Context) (tickets.Ticket, error), before time.Duration) error {
	if issue == nil || before < 0 {
		return errors.New("jwt: renew: issue is nil, or before is negative")
	}
	r := renewal.Renewal{Peer: net.ID(), Carrier: net.Discovery(), Before: before}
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
