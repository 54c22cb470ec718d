package attest

import (
	"context"
	"errors"
	"fmt"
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

// Node is the node that [Keep] attests. It is implemented by *mosaik.Network.
type Node[C Carrier] interface {
	ID() id.PeerID
	NetworkID() id.ID
	EphemeralKey() bool
	Discovery() C
}

// Keep issues attestation tickets for a node and renews them. It blocks until ctx is done and returns the cause, so run
// it in a goroutine:
//
//	go attest.Keep(ctx, net, attester, time.Hour)
//
// Each ticket is valid for the duration life, which must be at least 1 s. Keep issues the first ticket immediately, and
// renews each ticket after half of its lifetime. If the attester fails, Keep logs a warning with [slog.Default] and
// retries with exponential backoff from 1 s to 30 s. The tickets remain on the node when Keep returns. Cancel ctx
// before closing the node.
//
// Keep fails immediately unless the node generated its own key. The owner of the host can read the guest's disk, and
// could run another program with a key from a file, a seed or the executable.
func Keep[C Carrier](ctx context.Context, net Node[C], a Attester, life time.Duration) error {
	switch {
	case a == nil:
		return errors.New("attest: keep a ticket: the attester is nil")
	case life < time.Second:
		return fmt.Errorf("attest: keep a ticket: the lifetime is %v, want at least 1s", life)
	case !net.EphemeralKey():
		return errors.New("attest: keep a ticket: the node did not generate its key, so the key may exist elsewhere; " +
			"open the node without WithKeyFile, WithSeed and WithPrivateKey")
	}
	r := renewal.Renewal{Peer: net.ID(), Carrier: net.Discovery(), Before: life / 2}
	r.Issue = func(ctx context.Context) (t tickets.Ticket, expires time.Time, err error) {
		if t, err = Issue(ctx, a, net.NetworkID(), r.Peer, life); err != nil {
			return t, expires, err
		}
		p, err := Read(t)
		return t, p.Expires, err
	}
	return r.Run(ctx)
}
