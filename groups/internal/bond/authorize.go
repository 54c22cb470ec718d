package bond

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/node/admission"
)

// checkTickets runs a ticket check in the background and wakes the loop if it produces a new verdict.
func (m *Mesh) checkTickets(check func(context.Context) bool) {
	m.wg.Go(func() {
		if check(m.ctx) {
			m.wake()
		}
	})
}

// OwnTicketPending reports whether the group's validators have yet to decide on this node's ticket.
func (m *Mesh) OwnTicketPending(group id.ID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.groups[group]
	return l != nil && l.admission != nil && !l.ownTicketDecided
}

// admitLocked applies the current verdicts on all listed peers, and reports the verdict on this node to the sink.
func (m *Mesh) admitLocked(l *localGroup, now time.Time) {
	if l.admission == nil {
		return
	}
	defer l.admission.Tick(now) // the next call follows within reconcileInterval
	for _, e := range l.listed {
		m.admitPeerLocked(l, *e.entry, now)
	}
	if !l.self.HasGroup(l.Group) {
		return
	}
	v := l.admission.Check(l.self, now)
	if v.Decision == admission.Pending {
		return
	}
	l.ownTicketDecided = true
	if rejection := truncateReason(v.Reason); rejection != l.ownRejection {
		l.ownRejection = rejection
		l.Sink.OwnTicketChecked(rejection)
	}
}

// admitPeerLocked responds to a hello that was waiting for a verdict on the peer, and closes the bond if the peer is no
// longer allowed.
func (m *Mesh) admitPeerLocked(l *localGroup, e discovery.PeerInfo, now time.Time) {
	v := l.admission.Check(e, now)
	if r := l.rejected[e.ID()]; v.Decision == admission.Allowed && r != nil && r.Code == link.CodeGroupNotAllowed && !r.Remote {
		r.NextAttempt = time.Time{} // the cause of the rejection is gone
	}
	x, ok := m.links.Get(e.ID())
	if !ok {
		return
	}
	hello, waits := x.waiting[l.Group]
	if v.Decision != admission.Pending {
		delete(x.waiting, l.Group)
	}
	switch {
	case v.Decision == admission.Allowed:
		if waits {
			m.sendProofLocked(l, x, hello)
		}
	case x.bonds[l.Group] != nil, waits && v.Decision == admission.Denied:
		m.rejectLocked(l, x, link.CodeGroupNotAllowed, v.Reason)
	}
}

// unlistLocked closes the bond to a peer whose entry no longer lists the group. It does nothing if the group has no
// validators.
func (m *Mesh) unlistLocked(l *localGroup, peer id.PeerID) {
	if b := m.bondLocked(l, peer); l.admission != nil && b != nil {
		m.rejectLocked(l, b.mux, link.CodeGroupNotAllowed, "the peer no longer lists the group")
	}
}

// denialsLocked returns the listed peers whose tickets are not accepted. They may have no recorded rejection, because
// no handshake starts if both sides deny each other.
func (l *localGroup) denialsLocked(now time.Time) (out []PeerRejection) {
	if l.admission == nil {
		return nil
	}
	for _, e := range l.listed {
		if v := l.admission.Check(*e.entry, now); v.Decision != admission.Allowed && !v.Since.IsZero() {
			r := Rejection{Code: link.CodeGroupNotAllowed, Reason: truncateReason(v.Reason)}
			out = append(out, PeerRejection{Rejection: r, Peer: e.id, Since: v.Since, NextAttempt: v.Retry})
		}
	}
	return out
}
