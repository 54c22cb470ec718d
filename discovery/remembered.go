package discovery

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/id"
)

// SetExpectedMembers implements [agent.Agent].
func (na nodeAgent) SetExpectedMembers(group id.ID, members []PeerID) {
	addrs := make([]PeerAddr, 0, len(members))
	for _, p := range members {
		if p == na.self {
			continue
		}
		a := PeerAddr{ID: p}
		if r := na.store.record(p); r != nil {
			a = PeerEntry{r.Entry}.Addr()
		}
		addrs = append(addrs, a)
	}
	na.neighbors.mu.Lock()
	na.neighbors.contacts.SetMembers(group, addrs)
	na.neighbors.mu.Unlock()
	na.neighbors.wake()
}

// remember adds expired peers to the contacts, so that the node keeps dialing them. It omits peers on this host whose
// processes have exited, because the registry lists them again if they restart.
func (ns *neighborSet) remember(expired []catalog.Expired) {
	expired = slices.DeleteFunc(expired, func(x catalog.Expired) bool { return x.Exited })
	if len(expired) == 0 || ns.d.cfg.SeekFor < 0 {
		return
	}
	seen := time.Now().Add(-ns.d.cfg.PurgeAfter)
	ns.mu.Lock()
	for _, x := range expired {
		ns.contacts.Remember(PeerEntry{x.Entry}.Addr(), seen)
	}
	ns.mu.Unlock()
	ns.wake()
	ns.d.log.Info("peers fell silent; this node keeps trying to reach them", "peers", len(expired),
		"such_as", expired[0].Entry.Peer, "for", ns.d.cfg.SeekFor)
}

// onDeparture records that a peer announced its departure.
func (ns *neighborSet) onDeparture(p PeerID) {
	ns.mu.Lock()
	ns.contacts.Left(p)
	ns.mu.Unlock()
	ns.wake()
}

// onEntry updates the contacts with the addresses from a peer's latest entry.
func (ns *neighborSet) onEntry(a PeerAddr) {
	ns.mu.Lock()
	ns.contacts.Learn(a)
	ns.addresses.Learn(a)
	ns.contacts.ResetBackoff(a.ID)
	ns.mu.Unlock()
	ns.wake()
}

// logReconnected logs that a remembered peer or an expected member was reached after failed attempts.
func (ns *neighborSet) logReconnected(k overlay.Contact) {
	if k.Retry.Fails > 0 && k.Origin != overlay.Bootstrap && (k.Member || k.Origin == overlay.Remembered) {
		ns.d.log.Info("reached a peer that was missing", "peer", k.Addr.ID, "why", k.Reason(), "failed_attempts", k.Retry.Fails)
	}
}
