package host

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
)

// A member that is restarted with another key, signature or validator computes another group ID, and finds no group. The only
// visible sign of that mistake is a name clash: a group with the same name and another ID. A clash with the node's own store
// blocks the bootstrap. So does a peer's group with the same key and with writes; see namesakes.go. Any other group of a peer may
// belong to another program, so it causes only a warning, unless the member's key is being changed, which implies that the group exists.

// clashWarningTTL is how long the status includes the warning about a name clash.
const clashWarningTTL = time.Hour

const nameClashAdvice = "members need the same key and state machine signature; " +
	"if its secret or ticket validators were changed, pass the original values to CreatedWith"

const namesakeAdvice = "to keep the data, restore the earlier key, signature, secret and ticket validators, " +
	"or pass the original secret and validators to CreatedWith, or the earlier state machine to Predecessor; " +
	"for a separate group, choose another name, in Go with groups.WithName"

// nameClash is a group that has the same name as a local group, and that a peer has joined but this node has not.
type nameClash struct {
	peer  id.PeerID
	group id.ID
}

// groupNameIndex indexes, by name, the groups that peers have joined and this node has not. All unjoined members of a
// node read it on each tick.
type groupNameIndex struct {
	mu      sync.Mutex
	catalog discovery.Catalog // from which byName was built
	builtAt time.Duration
	byName  map[string][]peerGroups
	warned  map[string]bool // default group names for which a warning was logged
}

// peerGroups lists the groups of one peer that have the same name.
type peerGroups struct {
	peer   discovery.PeerInfo
	groups []id.ID
}

// indexAge is the age of the index that a check on each tick accepts.
const indexAge = Tick / 2

// lookup returns the groups with the given name, as of at most maxAge ago. The result must not be modified.
func (x *groupNameIndex) lookup(name string, catalog discovery.Catalog, now, maxAge time.Duration) []peerGroups {
	x.mu.Lock()
	defer x.mu.Unlock()
	if catalog == x.catalog || now-x.builtAt < maxAge {
		return x.byName[name]
	}
	x.catalog, x.builtAt, x.byName = catalog, now, make(map[string][]peerGroups)
	joined := catalog.Local().Groups()
	for p := range catalog.Peers() {
		local := joined // Both lists are sorted.
		for _, group := range p.Groups() {
			for len(local) > 0 && local[0].Compare(group) < 0 {
				local = local[1:]
			}
			if len(local) > 0 && local[0] == group {
				continue
			}
			called := p.NameOf(group)
			list := x.byName[called]
			if len(list) == 0 || list[len(list)-1].peer.ID() != p.ID() {
				list = append(list, peerGroups{peer: p})
			}
			last := &list[len(list)-1]
			last.groups = append(last.groups, group)
			x.byName[called] = list
		}
	}
	return x.byName[name]
}

// markWarned records a warning about a default group name, and reports whether it is the first.
func (x *groupNameIndex) markWarned(name string) (first bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.warned == nil {
		x.warned = make(map[string]bool)
	}
	first = !x.warned[name]
	x.warned[name] = true
	return first
}

// hasGroup reports whether this node is in a group. Unlike the node's peer entry, the result is never stale.
func (s *Service) hasGroup(group id.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.groups[group] != nil
}

// findNameClash returns a group that clashes with this group. It skips peers that are in both groups, because their
// clash is intentional.
func (l *loop) findNameClash(maxAge time.Duration) (nameClash, bool) {
	for _, x := range l.svc.groupNames.lookup(l.cfg.Name, l.svc.node.Disc.Catalog(), l.svc.now(), maxAge) {
		if x.peer.HasGroup(l.cfg.ID) {
			continue
		}
		for _, group := range x.groups {
			if !l.svc.hasGroup(group) {
				return nameClash{x.peer.ID(), group}, true
			}
		}
	}
	return nameClash{}, false
}

// isIntentional reports whether this node or the peer has joined both groups since the clash was found.
func (l *loop) isIntentional(x nameClash) bool {
	p, known := l.svc.node.Disc.Catalog().Get(x.peer)
	return l.svc.hasGroup(x.group) || known && p.HasGroup(x.group) && p.HasGroup(l.cfg.ID)
}

func (l *loop) describeNameClash(x nameClash) string {
	return fmt.Sprintf("%s has %q with another group id (%s, here %s)",
		l.svc.node.Names.Describe(x.peer), l.cfg.Name, x.group.Short(), l.cfg.ID.Short())
}

// clashSearch is the search for name clashes that a new member runs until it has joined or bootstrapped the group.
type clashSearch struct {
	since time.Duration // start time of the member
	found nameClash     // latest clash; kept when its peer restarts
}

// clashWarning is a warning that the status includes until it expires.
type clashWarning struct {
	text  string
	until time.Duration
}

// textAt returns the warning, or an empty string if w is nil or has expired.
func (w *clashWarning) textAt(now time.Duration) string {
	if w == nil || now >= w.until {
		return ""
	}
	return w.text
}

// checkNameClash runs on each tick, before the engine can bootstrap the group. It warns once if the member has seen a
// name clash and has not found its own group within the bootstrap delay.
func (l *loop) checkNameClash(now time.Duration) {
	w := l.clashSearch
	if w == nil {
		return
	}
	if l.State().Role != core.RoleUnjoined {
		l.clashSearch = nil
		return
	}
	if x, ok := l.findNameClash(indexAge); ok {
		w.found = x
	}
	// The warning comes one tick early, so that it precedes the bootstrap.
	if w.found == (nameClash{}) || now+Tick < w.since+l.cfg.Engine.BootstrapDelay || l.isIntentional(w.found) {
		return
	}
	l.clashSearch = nil
	text := "this member found no existing data and starts empty, while " + l.describeNameClash(w.found) + ": " + nameClashAdvice
	if l.cfg.Named {
		l.clashWarning.Store(&clashWarning{text, now + clashWarningTTL})
		l.log.Warn(text)
		return
	}
	first := l.svc.groupNames.markWarned(l.cfg.Name) // all groups with the same state machine type share this name
	if first {
		l.log.Warn(text)
	}
}

// nameClashObstacle returns the reason why a member whose key is being changed must not bootstrap the group, or an
// empty string.
func (l *loop) nameClashObstacle() string {
	if !l.cfg.Named || !l.cfg.KeyChanging || l.seedPending {
		return ""
	}
	if x, ok := l.findNameClash(indexAge); ok {
		return "the secret is being changed, but " + l.describeNameClash(x) + ": " + nameClashAdvice
	}
	return ""
}

// namesakeObstacle describes a stored group beside which this member must not bootstrap the group, or returns an empty string.
func (l *loop) namesakeObstacle() string {
	// The application may have joined or deleted a stored group since the last tick.
	for len(l.namesakes) > 0 && !l.svc.stores.isOrphan(l.cfg.Storage, l.namesakes[0]) {
		l.namesakes = l.namesakes[1:]
	}
	if len(l.namesakes) == 0 {
		return ""
	}
	stored := l.svc.target(l.namesakes[0].id, l.cfg.Storage)
	return fmt.Sprintf("the store has %s, but the group id here is %s, so this group would start empty beside that data: %s; "+
		"if the program is about to open that group, wait for it; to discard its data instead, stop the node and run %s",
		l.namesakes[0], l.cfg.ID.Short(), namesakeAdvice, stored.Command("store delete DIR GROUP --yes"))
}

// storedNamesakes returns the stored groups that have the name of a group, and that this node has not joined.
func (s *Service) storedNamesakes(cfg *GroupConfig) []inventoryEntry {
	if cfg.SharesName {
		return nil
	}
	orphans, _ := s.stores.orphans(cfg.Storage)
	return slices.Clone(slices.DeleteFunc(orphans, func(e inventoryEntry) bool { return e.note.Name != cfg.Name }))
}
