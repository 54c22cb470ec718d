package metastore

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/tickets"
)

// ticketInterval is the time between two checks of this node's ticket.
const ticketInterval = 200 * time.Millisecond

// ErrTicketRejected reports that the storage nodes exclude this node, so it learns of no writes and revocations.
var ErrTicketRejected = errors.New("this server's ticket was rejected")

// ticketPeriod is a time during which this node's ticket is accepted.
type ticketPeriod struct {
	ctx context.Context
	end context.CancelCauseFunc
}

func newTicketPeriod() *ticketPeriod {
	ctx, end := context.WithCancelCause(context.Background())
	return &ticketPeriod{ctx, end}
}

// Admitted returns a context that is canceled when this node's ticket is rejected, with a cause that wraps
// [ErrTicketRejected]. Once a ticket is accepted again and the replica has caught up, Admitted returns a new context.
func (s *Store) Admitted() context.Context { return s.ticket.Load().ctx }

// MapAccessible is like [Store.Admitted], but ignores a rejection while the node can miss no definition or revocation: it is
// not a storage node, and has no reason to expect a map with its access options.
func (s *Store) MapAccessible() context.Context { return s.access.Load().ctx }

// watchTicket calls updateTicket until ctx is done. It runs the validators itself, because the map may not be open.
func (s *Store) watchTicket(ctx context.Context, validators []tickets.Validator) {
	own := admission.New(admission.Policy{Validators: validators, Log: s.log}, func(check func(context.Context) bool) {
		s.tasks.TryGo(func() { check(ctx) })
	})
	for {
		now := time.Now()
		verdict := own.Check(s.net.Discovery().Catalog().Local(), now)
		own.Tick(now)
		if verdict.Decision != admission.Pending {
			s.updateTicket(ctx, s.ticketRejection(verdict.Reason))
		}
		if !backoff.Sleep(ctx, ticketInterval) {
			return
		}
	}
}

// updateTicket records why the ticket is rejected. The reason is empty if the ticket is accepted.
func (s *Store) updateTicket(ctx context.Context, reason string) {
	if reason == "" && s.Admitted().Err() == nil {
		return
	}
	if reason == "" && s.view.Load().synced { // The replica may have missed revocations.
		if err := s.Sync(ctx); err != nil {
			reason = "it is valid again, but the server has not reached a quorum yet"
		}
	}
	updatePeriod(&s.ticket, reason)
	if !s.opts.Voter && s.isAbsent(s.view.Load()) {
		reason = ""
	}
	updatePeriod(&s.access, reason)
}

// updatePeriod ends a period with the reason for a rejection. If the reason is empty, it replaces a period that has ended.
func updatePeriod(period *atomic.Pointer[ticketPeriod], reason string) {
	current := period.Load()
	if reason == "" && current.ctx.Err() == nil {
		return
	}
	next := newTicketPeriod()
	if reason != "" {
		next.end(fmt.Errorf("%w: %s", ErrTicketRejected, reason))
	}
	period.Store(next)
	current.end(context.Cause(next.ctx))
}

// ticketRejection returns why this node is excluded because of its ticket, or the empty string. own is the reason why
// its own validators reject the ticket, if they do.
func (s *Store) ticketRejection(own string) string {
	var group groups.Status
	var denials map[id.PeerID]string
	if records := s.view.Load().records; records != nil {
		denials = bridge.Collections.Replica(records).Denials()
		if own == "" && len(denials) == 0 {
			return ""
		}
		group = records.Status().Group
	}
	voters := s.voters(group.Members)
	var reasons []string
	for _, peer := range voters {
		if reason, ok := denials[peer]; ok {
			reasons = append(reasons, reason)
		}
	}
	switch {
	case len(reasons) > len(voters)/2: // A minority may have wrong keys or clocks.
		return reasons[0]
	case group.Online && len(group.Bonds) > 0: // The peers accept the ticket.
		return ""
	case s.opts.Members <= 1 && len(voters) == 1 && voters[0] == s.net.ID(): // The only storage node misses nothing.
		return ""
	default:
		return own
	}
}

// voters returns the voters among the members of the map, or the storage nodes if this node has not joined the map.
func (s *Store) voters(members []groups.Member) (peers []id.PeerID) {
	if len(members) == 0 {
		return s.storageNodes()
	}
	for _, m := range members {
		if m.Voter {
			peers = append(peers, m.Peer)
		}
	}
	return peers
}
