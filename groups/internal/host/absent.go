package host

import (
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
)

// maxAbsent limits the unreachable members that are counted. Fewer are enough to block any bootstrap.
const maxAbsent = 256

// unreachableMembers returns one obstacle for each host of an unreachable member. listed are those in the catalog. A member on disk
// counts until it returns, also after its entry has expired.
func (l *loop) unreachableMembers(listed []discovery.PeerInfo) (list []core.Obstacle) {
	n := l.svc.node
	var counted, onDisk []id.PeerAddr
	var awaited []id.PeerID
	// count adds a member. expires is zero if it is on disk.
	count := func(a id.PeerAddr, expires time.Time) {
		isCounted := slices.ContainsFunc(counted, func(o id.PeerAddr) bool { return o.ID == a.ID || sameHost(o, a) })
		if isCounted || len(counted) == maxAbsent || n.Host.Connected(a.ID) || l.svc.hasSuccessorAt(a) {
			return
		}
		counted = append(counted, a)
		text := "member " + n.Disc.Describe(a.ID) + " cannot be reached"
		if expires.IsZero() {
			onDisk, awaited = append(onDisk, a), append(awaited, a.ID)
		} else {
			text += "; unless it returns, its peer entry expires at " + humanize.Timestamp(expires)
		}
		list = append(list, core.Obstacle{Kind: bootstrap.SilentMember, Peer: a.ID, Text: text})
	}
	for _, a := range l.absent {
		count(a, time.Time{})
	}
	for _, p := range listed {
		if p.HasTag(node.StoreTag) {
			count(p.Addr(), time.Time{})
		} else {
			count(p.Addr(), n.Disc.ExpiresAt(p))
		}
	}
	l.absent = onDisk
	if len(awaited) > 0 { // a removed member must keep looking for the voters
		l.expectMembers(awaited)
	}
	return list
}

// rememberHolder records a peer that has the group, if that is only in its store. The usual way to open it there is a restart, during
// which the peer must keep blocking the bootstrap.
func (l *loop) rememberHolder(peer id.PeerID) {
	p, listed := l.svc.node.Disc.Catalog().Get(peer)
	if onlyStored := listed && p.HasTag(node.StoreTag) && !p.HasGroup(l.cfg.ID); !onlyStored || len(l.holders) >= maxAbsent {
		return
	}
	if l.holders == nil {
		l.holders = make(map[id.PeerID]bool)
	}
	l.holders[peer] = true
}

// absentHolders returns the obstacles for the remembered holders that the current obstacles omit. One with a bond speaks for itself.
func (l *loop) absentHolders(current []core.Obstacle) (list []core.Obstacle) {
	for _, peer := range slices.SortedFunc(maps.Keys(l.holders), id.PeerID.Compare) {
		if l.bonds[peer] != nil {
			delete(l.holders, peer)
		} else if !slices.Contains(current, l.holder(peer)) {
			text := "peer " + l.Names().Describe(peer) + " has the group in its store, and cannot be reached; start it, and open the group there"
			list = append(list, core.Obstacle{Kind: bootstrap.AbsentHolder, Text: text})
		}
	}
	return list
}

// hasSuccessorAt reports whether this node or a connected peer has taken the place of a peer, as after a restart without its key.
func (s *Service) hasSuccessorAt(a id.PeerAddr) bool {
	for p := range s.node.Disc.Catalog().All() {
		if sameHost(p.Addr(), a) && (p.ID() == s.node.ID() || s.node.Host.Connected(p.ID())) {
			return true
		}
	}
	return false
}

// sameHost reports whether two peers listen at the same addresses. One common address proves nothing, because it may be private.
func sameHost(a, b id.PeerAddr) bool { return len(a.Addrs) > 0 && slices.Equal(a.Addrs, b.Addrs) }
