package bond

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/admission"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/link"
)

// checkTickets runs a task of a group's admission, and wakes the loop for new verdicts.
func (m *Mesh) checkTickets(check func(context.Context) bool) {
	m.wg.Go(func() {
		if check(m.ctx) {
			m.nudge()
		}
	})
}

// Judging reports whether the validators of a group have yet to decide on this node's own entry.
func (m *Mesh) Judging(group id.ID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.locals[group]
	return l != nil && l.admission != nil && !l.decided
}

// admitLocked applies the present verdicts on all listed peers, and reports that on this node itself.
func (m *Mesh) admitLocked(l *local, now time.Time) {
	if l.admission == nil {
		return
	}
	defer l.admission.Tend(now) // the next call follows within reconcileEvery
	for _, e := range l.listed {
		m.admitPeerLocked(l, e, now)
	}
	if !l.self.HasGroup(l.Group) {
		return
	}
	v := l.admission.Judge(l.self, now)
	if v.Decision == admission.Pending {
		return
	}
	l.decided = true
	if refusal := describe(v.Reason); refusal != l.judged {
		l.judged = refusal
		l.Sink.Judged(refusal)
	}
}

// admitPeerLocked answers the peer's hello if that waits for a verdict, and ends the bond to a peer that is not allowed
// any more.
func (m *Mesh) admitPeerLocked(l *local, e discovery.PeerInfo, now time.Time) {
	v := l.admission.Judge(e, now)
	if r := l.refused[e.ID()]; v.Decision == admission.Allowed && r != nil && r.Code == link.CodeGroupNotAllowed && !r.Remote {
		r.NextAttempt = time.Time{} // the reason is gone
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
			m.answerLocked(l, x, hello)
		}
	case x.bonds[l.Group] != nil, waits && v.Decision == admission.Denied:
		m.refuseLocked(l, x, link.CodeGroupNotAllowed, v.Reason)
	}
}

// unlistLocked ends the bond to a peer whose entry does not list the group any more, if entries are judged.
func (m *Mesh) unlistLocked(l *local, who id.PeerID) {
	if b := m.bondLocked(l, who); l.admission != nil && b != nil {
		m.refuseLocked(l, b.mux, link.CodeGroupNotAllowed, "the peer is not listed in the group any more")
	}
}

// denialsLocked returns the listed peers that are not allowed. If neither side allows the other, neither asks for a bond.
func (l *local) denialsLocked(now time.Time) (out []PeerRefusal) {
	if l.admission == nil {
		return nil
	}
	for _, e := range l.listed {
		if v := l.admission.Judge(e, now); v.Decision != admission.Allowed && !v.Since.IsZero() {
			r := Refusal{Code: link.CodeGroupNotAllowed, Reason: describe(v.Reason)}
			out = append(out, PeerRefusal{Refusal: r, Peer: e.ID(), State: backoff.State{Since: v.Since, NextAttempt: v.Retry}})
		}
	}
	return out
}
