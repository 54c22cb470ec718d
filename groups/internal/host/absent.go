package host

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
)

// maxAbsent limits the peers that a waiting member remembers.
const maxAbsent = 256

// absentee is a peer that may have the group.
type absentee struct {
	id.PeerAddr
	expires time.Time // when the entry of a member in memory expires; zero for a peer with a store
	holder  bool      // it has reported that the group is in its store
}

// absentees remembers the peers whose stores may have the group, because their peer entries expire. A peer stays until it has a bond,
// reports that it lacks the group, or is replaced.
type absentees struct {
	peers      []absentee
	overflowed bool // a peer did not fit, so only an operator can declare it lost
}

func (a *absentees) remember(p absentee) {
	switch i := slices.IndexFunc(a.peers, func(o absentee) bool { return o.ID == p.ID }); {
	case i >= 0:
		p.holder = p.holder || a.peers[i].holder
		a.peers[i] = p
	case len(a.peers) < maxAbsent:
		a.peers = append(a.peers, p)
	default:
		a.overflowed = true
	}
}

func (a *absentees) forget(peer id.PeerID) {
	a.peers = slices.DeleteFunc(a.peers, func(p absentee) bool { return p.ID == peer })
}

// obstacles remembers the unreachable members on disk, and returns one obstacle for each absent host. isPresent reports the peers
// that other obstacles cover.
func (a *absentees) obstacles(unreachable []absentee, isPresent func(absentee) bool, describe func(id.PeerID) string) (list []core.Obstacle) {
	var inMemory []absentee
	for _, p := range unreachable {
		if p.expires.IsZero() {
			a.remember(p)
		} else {
			inMemory = append(inMemory, p)
		}
	}
	counted := make(map[string]bool)
	for _, p := range slices.Concat(a.peers, inMemory) {
		switch host := hostOf(p.PeerAddr); {
		case isPresent(p):
		case p.holder:
			list = append(list, core.Obstacle{Kind: bootstrap.AbsentHolder,
				Text: "peer " + describe(p.ID) + " has the group in its store, and cannot be reached; start it, and open the group there"})
		case !counted[host]:
			counted[host] = true
			text := "member " + describe(p.ID) + " cannot be reached"
			if !p.expires.IsZero() {
				text += "; unless it returns, its peer entry expires at " + humanize.Timestamp(p.expires)
			}
			list = append(list, core.Obstacle{Kind: bootstrap.SilentMember, Peer: p.ID, Text: text})
		}
	}
	if a.overflowed {
		list = append(list, core.Obstacle{Kind: bootstrap.AbsentHolder,
			Text: fmt.Sprintf("more than %d peers may have the group in their stores; start them, and open the group there", maxAbsent)})
	}
	return list
}

// absentObstacles returns the obstacles for absent peers. listed are the unreachable members in the catalog, and current the other obstacles.
func (l *loop) absentObstacles(listed []discovery.PeerInfo, current []core.Obstacle) []core.Obstacle {
	n, catalog := l.svc.node, l.svc.node.Disc.Catalog()
	var unreachable []absentee
	for _, p := range listed {
		x := absentee{PeerAddr: p.Addr()}
		if !p.HasTag(node.StoreTag) {
			x.expires = n.Disc.ExpiresAt(p)
		}
		unreachable = append(unreachable, x)
	}
	running := make(map[string]id.PeerID) // this node and the connected peers, by host
	if len(unreachable)+len(l.absent.peers) > 0 {
		for p := range catalog.All() {
			if p.ID() == n.ID() || n.Host.Connected(p.ID()) {
				running[hostOf(p.Addr())] = p.ID()
			}
		}
	}
	isSettled := func(p absentee) bool {
		successor, ok := running[hostOf(p.PeerAddr)] // as after a restart without the key
		return l.bonds[p.ID] != nil || (ok && successor != p.ID && !p.holder)
	}
	isPresent := func(p absentee) bool {
		if p.holder {
			return slices.Contains(current, l.holder(p.ID))
		}
		_, isListed := catalog.Get(p.ID) // a peer connects before its entry arrives, and the roll call needs that entry
		return isListed && n.Host.Connected(p.ID)
	}
	l.absent.peers = slices.DeleteFunc(l.absent.peers, isSettled)
	list := l.absent.obstacles(slices.DeleteFunc(unreachable, isSettled), isPresent, n.Disc.Describe)
	var awaited []id.PeerID
	for _, p := range l.absent.peers {
		awaited = append(awaited, p.ID)
	}
	if len(awaited) > 0 { // a removed member must keep looking for the voters
		l.expectMembers(awaited)
	}
	return list
}

// rememberHolder records a peer that has the group, if that is only in its store. The usual way to open it there is a restart, during
// which the peer must keep blocking the bootstrap.
func (l *loop) rememberHolder(peer id.PeerID) {
	if p, listed := l.svc.node.Disc.Catalog().Get(peer); listed && p.HasTag(node.StoreTag) && !p.HasGroup(l.cfg.ID) {
		l.absent.remember(absentee{PeerAddr: p.Addr(), holder: true})
	}
}

// hostOf identifies the host of a peer by all of its addresses. One common address proves nothing, because it may be private.
func hostOf(a id.PeerAddr) string {
	if len(a.Addrs) == 0 {
		return a.ID.String()
	}
	return strings.Join(a.Addrs, " ")
}
