package discovery

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/id"
)

// SetExpectedMembers implements [agent.Agent].
func (d inner) SetExpectedMembers(group id.ID, members []PeerID) {
	addrs := make([]PeerAddr, 0, len(members))
	for _, p := range members {
		if p == d.self {
			continue
		}
		a := PeerAddr{ID: p}
		if r := d.store.record(p); r != nil {
			a = PeerEntry{r.Entry}.Addr()
		}
		addrs = append(addrs, a)
	}
	d.neighbours.mu.Lock()
	d.neighbours.contacts.SetMembers(group, addrs)
	d.neighbours.mu.Unlock()
	d.neighbours.wake()
}

// remember adds expired peers to the contacts, so that the node keeps dialing them.
func (h *neighbours) remember(silent []catalog.Expired) {
	silent = slices.DeleteFunc(silent, func(x catalog.Expired) bool { return x.Signed == nil })
	if len(silent) == 0 || h.d.cfg.SeekFor < 0 {
		return
	}
	seen := time.Now().Add(-h.d.cfg.PurgeAfter)
	h.mu.Lock()
	for _, x := range silent {
		h.contacts.Remember(PeerEntry{x.Entry}.Addr(), seen)
	}
	h.mu.Unlock()
	h.wake()
	h.d.log.Info("peers fell silent; this node keeps trying to reach them", "peers", len(silent),
		"such_as", silent[0].Entry.Peer, "for", h.d.cfg.SeekFor)
}

// onDeparture records that a peer announced its departure.
func (h *neighbours) left(p PeerID) {
	h.mu.Lock()
	h.contacts.Left(p)
	h.mu.Unlock()
	h.wake()
}

// onEntry updates the contacts with the addresses from a peer's latest entry.
func (h *neighbours) learned(a PeerAddr) {
	h.mu.Lock()
	h.contacts.Learn(a)
	h.addresses.Learn(a)
	h.contacts.Hurry(a.ID)
	h.mu.Unlock()
	h.wake()
}

// logReconnected logs that a remembered peer or an expected member was reached after failed attempts.
func (h *neighbours) reachedAgain(k overlay.Contact) {
	if k.Retry.Fails > 0 && k.Origin != overlay.Bootstrap && (k.Member || k.Origin == overlay.Remembered) {
		h.d.log.Info("reached a peer that was missing", "peer", k.Addr.ID, "why", k.Why(), "failed_attempts", k.Retry.Fails)
	}
}
