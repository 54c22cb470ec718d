package discovery

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/id"
)

// SetExpectedMembers implements [agent.Agent].
func (d nodeAgent) SetExpectedMembers(group id.ID, members []PeerID) {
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
	d.neighbors.mu.Lock()
	d.neighbors.contacts.SetMembers(group, addrs)
	d.neighbors.mu.Unlock()
	d.neighbors.wake()
}

// remember adds expired peers to the contacts, so that the node keeps dialing them.
func (h *neighborSet) remember(expired []catalog.Expired) {
	expired = slices.DeleteFunc(expired, func(x catalog.Expired) bool { return x.Signed == nil })
	if len(expired) == 0 || h.d.cfg.SeekFor < 0 {
		return
	}
	seen := time.Now().Add(-h.d.cfg.PurgeAfter)
	h.mu.Lock()
	for _, x := range expired {
		h.contacts.Remember(PeerEntry{x.Entry}.Addr(), seen)
	}
	h.mu.Unlock()
	h.wake()
	h.d.log.Info("peers fell silent; this node keeps trying to reach them", "peers", len(expired),
		"such_as", expired[0].Entry.Peer, "for", h.d.cfg.SeekFor)
}

// onDeparture records that a peer announced its departure.
func (h *neighborSet) onDeparture(p PeerID) {
	h.mu.Lock()
	h.contacts.Left(p)
	h.mu.Unlock()
	h.wake()
}

// onEntry updates the contacts with the addresses from a peer's latest entry.
func (h *neighborSet) onEntry(a PeerAddr) {
	h.mu.Lock()
	h.contacts.Learn(a)
	h.addresses.Learn(a)
	h.contacts.ResetBackoff(a.ID)
	h.mu.Unlock()
	h.wake()
}

// logReconnected logs that a remembered peer or an expected member was reached after failed attempts.
func (h *neighborSet) logReconnected(k overlay.Contact) {
	if k.Retry.Fails > 0 && k.Origin != overlay.Bootstrap && (k.Member || k.Origin == overlay.Remembered) {
		h.d.log.Info("reached a peer that was missing", "peer", k.Addr.ID, "why", k.Reason(), "failed_attempts", k.Retry.Fails)
	}
}
