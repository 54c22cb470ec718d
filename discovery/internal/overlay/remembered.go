package overlay

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// A silent peer may have crashed, or it may be on the other side of a partition. After a long partition heals, the two
// sides reconnect only if some node still has an address on the other side. Silent peers are therefore remembered after
// they are purged from the catalog.

// MaxRemembered limits the number of remembered contacts.
const MaxRemembered = 128

// Limits for dialing remembered contacts.
const (
	// maxRememberedBackoffAlone is the maximum backoff while this node has no neighbors.
	maxRememberedBackoffAlone = 2 * time.Minute
	// maxRememberedBackoff is the maximum backoff while it has neighbors.
	maxRememberedBackoff = 15 * time.Minute
	// maxRememberedDials limits concurrent attempts, so that other contacts are not starved.
	maxRememberedDials = 4
	// minRememberedAttempts is the minimum number of attempts, however long the contact has been silent.
	minRememberedAttempts = 20
)

// Remember adds a peer that disappeared from the catalog without announcing its departure. It does nothing if
// remembered contacts are disabled. At capacity, it keeps the contacts nearest to this node by XOR distance, so that
// different nodes remember different peers.
func (c *Contacts) Remember(addr id.PeerAddr, seen time.Time) {
	if c.seekFor <= 0 {
		return
	}
	k := c.list[addr.ID]
	if (k == nil || k.Origin < Remembered) && !c.makeRoom(addr.ID) {
		return
	}
	if k == nil {
		k = c.put(addr.ID)
	}
	k.Origin = max(k.Origin, Remembered)
	if seen.After(k.Seen) {
		k.Seen = seen
	}
	k.departed = false
	k.replaceAddrs(addr.Addrs)
}

// onlyRemembered reports whether the contact is kept only because it was once in the catalog.
func (c *Contact) onlyRemembered() bool { return c.Origin == Remembered && !c.Member }

// makeRoom reports whether p can be remembered. At capacity, it evicts a contact that is farther away than p, if there
// is any.
func (c *Contacts) makeRoom(p id.PeerID) bool {
	if c.count(Remembered) < MaxRemembered {
		return true
	}
	farthest := p
	for q, k := range c.list {
		if k.onlyRemembered() && !k.busy && CompareDistance(c.self, farthest, q) < 0 {
			farthest = q
		}
	}
	if farthest == p {
		return false
	}
	delete(c.list, farthest)
	return true
}

// CompareDistance compares two IDs by their XOR distance from self.
func CompareDistance(self, a, b id.PeerID) int {
	for i := range self {
		a[i] ^= self[i]
		b[i] ^= self[i]
	}
	return a.Compare(b)
}

// expired reports whether a remembered contact has been silent for long enough to be dropped.
func (c *Contacts) expired(k *Contact, now time.Time) bool {
	return k.onlyRemembered() && k.Retry.Fails >= minRememberedAttempts && now.Sub(k.Seen) > c.seekFor
}

// replaceAddrs adopts the addresses from the peer's latest entry. If the program supplied the contact, the existing
// addresses are kept as well.
func (c *Contact) replaceAddrs(addrs []string) {
	if c.Origin <= Remembered && len(addrs) > 0 && !slices.Equal(addrs, c.Addr.Addrs) {
		c.Addr.Addrs = nil
	}
	c.addAddrs(addrs)
}

// SetMembers sets the peers that a group expects to return, even after a graceful shutdown. They are dialed
// indefinitely with a short backoff. Each call replaces the group's previous list.
func (c *Contacts) SetMembers(group id.ID, members []id.PeerAddr) {
	previous := c.members[group]
	delete(c.members, group)
	for _, m := range members {
		c.members[group] = append(c.members[group], m.ID)
		c.expectedBy[m.ID]++
		k := c.list[m.ID]
		if k == nil {
			k = c.put(m.ID)
		}
		if !k.Member {
			k.Member = true
			k.resetBackoff()
		}
		k.replaceAddrs(m.Addrs)
	}
	for _, p := range previous {
		c.expectedBy[p]--
		if c.expectedBy[p] > 0 {
			continue
		}
		delete(c.expectedBy, p)
		if k := c.list[p]; k != nil && k.Member {
			k.Member = false
			if k.Origin == 0 || k.departed && k.Origin <= Remembered {
				delete(c.list, p)
			}
		}
	}
}

// Learn updates the addresses of an expected member from its catalog entry, for use after the entry is gone.
func (c *Contacts) Learn(addr id.PeerAddr) {
	if k := c.list[addr.ID]; k != nil && k.Member {
		k.replaceAddrs(addr.Addrs)
	}
}

// Left records a graceful departure. It removes the contact unless a group expects the peer or the program supplied it.
func (c *Contacts) Left(p id.PeerID) {
	k := c.list[p]
	switch {
	case k == nil:
	case k.Member:
		k.departed = true
		k.resetBackoff()
	case k.Origin <= Remembered:
		delete(c.list, p)
	}
}

// NumMissing returns the number of contacts that were not in the catalog at the last call to Due.
func (c *Contacts) NumMissing() int { return c.numMissing }

// Get returns a copy of the contact for a peer.
func (c *Contacts) Get(p id.PeerID) (Contact, bool) {
	if k := c.list[p]; k != nil {
		return *k, true
	}
	return Contact{}, false
}

// Members returns the expected members of all groups, sorted by ID.
func (c *Contacts) Members() (out []id.PeerAddr) {
	for _, k := range c.list {
		if k.Member {
			out = append(out, k.Addr)
		}
	}
	slices.SortFunc(out, func(a, b id.PeerAddr) int { return a.ID.Compare(b.ID) })
	return out
}
