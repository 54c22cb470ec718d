package host

import (
	"slices"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
)

// maxAbsent limits each list of absentMembers. Fewer members are enough to block any bootstrap.
const maxAbsent = 256

// absentMembers is what an unjoined member knows about the members that it cannot reach. A member on disk counts until it returns,
// but a peer entry does not say whether its node has a store. Unless a hello has told, a peer is taken to be like this member.
type absentMembers struct {
	onDisk          []id.PeerAddr // remembered beyond the expiry of their entries
	inMemory        []id.PeerID   // the peers that have announced that they lack a store, oldest first
	inMemoryHistory bool          // the latest history that a peer has announced has no durable member
}

// observe records what a hello says about stores. a is nil if the member has joined a history.
func (a *absentMembers) observe(peer id.PeerID, h *wire.Hello) {
	if a == nil {
		return
	}
	if !h.HistoryID.IsZero() {
		a.inMemoryHistory = h.Condition&wire.InMemory != 0
	}
	a.inMemory = slices.DeleteFunc(a.inMemory, func(p id.PeerID) bool { return p == peer })
	if h.Flags&wire.LacksStore != 0 {
		a.inMemory = append(a.inMemory[max(len(a.inMemory)+1-maxAbsent, 0):], peer)
	}
}

// unreachableMembers returns one obstacle for each host of an unreachable member. listed are those in the catalog.
func (l *loop) unreachableMembers(listed []discovery.PeerInfo) (list []core.Obstacle) {
	if l.absent == nil {
		l.absent = new(absentMembers)
	}
	node, known := l.svc.node, l.absent
	var counted, onDisk []id.PeerAddr
	var awaited []id.PeerID
	count := func(a id.PeerAddr, expiry string) {
		isCounted := slices.ContainsFunc(counted, func(o id.PeerAddr) bool { return o.ID == a.ID || sameHost(o, a) })
		if isCounted || len(counted) == maxAbsent || node.Host.Connected(a.ID) || l.svc.hasSuccessorAt(a) {
			return
		}
		counted = append(counted, a)
		text := "member " + node.Disc.Describe(a.ID) + " cannot be reached"
		if mayHaveStore := l.cfg.Engine.Durable && !known.inMemoryHistory && !slices.Contains(known.inMemory, a.ID); mayHaveStore {
			onDisk, awaited = append(onDisk, a), append(awaited, a.ID)
		} else {
			text += expiry
		}
		list = append(list, core.Obstacle{Kind: bootstrap.SilentMember, Peer: a.ID, Text: text})
	}
	for _, a := range known.onDisk {
		count(a, "")
	}
	for _, p := range listed {
		count(p.Addr(), "; unless it returns, its peer entry expires at "+humanize.Timestamp(node.Disc.ExpiresAt(p)))
	}
	known.onDisk = onDisk
	if len(awaited) > 0 { // a removed member must keep looking for the voters
		l.expectMembers(awaited)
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
