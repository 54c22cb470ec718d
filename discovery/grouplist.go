package discovery

import (
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// An entry holds at most MaxGroups groups, because every release must be able to gossip it. If an entry has exactly that
// many, its peer may have more. Every node then fetches the complete list from that peer, once for each version of the
// entry, and merges it into the entry in its catalog.

// protocolGroups is the protocol ID with which a node serves the complete list of its groups.
const protocolGroups = "discovery/groups/1"

const (
	groupListTimeout    = 10 * time.Second
	groupListRetryDelay = time.Second
	// maxGroupListFetches limits the concurrent fetches.
	maxGroupListFetches = 64
	// maxListedGroups limits the total length of the lists that a node keeps.
	maxListedGroups = 64 * MaxJoinedGroups
)

// groupList is the complete list of a peer's groups.
type groupList struct {
	version Version // the list is at least as new as this version of the entry
	groups  []wire.Named
	// merged is base with the groups of the list. Both are nil until the next snapshot.
	base, merged *wire.Entry
}

func hasFullGroups(e *wire.Entry) bool { return len(e.Groups) == MaxGroups }

// mergeGroupListsLocked returns the entries that have a list, each with its complete groups. It drops outdated lists.
func (s *store) mergeGroupListsLocked() map[PeerID]*wire.Entry {
	if len(s.groupLists) == 0 {
		return nil
	}
	merged := make(map[PeerID]*wire.Entry, len(s.groupLists))
	for p, list := range s.groupLists {
		r := s.core.Local()
		if p != r.Entry.Peer {
			r = s.core.Get(p)
			if r != nil && r.Entry.Start != list.version.Start {
				r = nil
			}
		}
		if r == nil || !hasFullGroups(r.Entry) {
			delete(s.groupLists, p)
			continue
		}
		if list.base != r.Entry {
			e := *r.Entry
			e.Groups = wire.MergeNamed(list.groups, e.Groups)
			list.base, list.merged = r.Entry, &e
		}
		merged[p] = list.merged
	}
	return merged
}

// serveGroups sends the complete list of this node's groups.
func (d *Discovery) serveGroups(s transport.Stream) {
	if !d.streams.track(s) {
		return
	}
	defer d.streams.untrack(s)
	list := wire.GroupList(d.Me().entry().Groups)
	if _, err := link.WriteAll(s, wirefmt.Append(nil, &list), groupListTimeout); err != nil {
		s.Abort(link.CodeOf(err))
		return
	}
	s.Close()
}

// runGroupLists keeps the lists of the peers up to date. A slow peer does not delay the others.
func (d *Discovery) runGroupLists() {
	changed, stop := d.Watch()
	defer stop()
	fetching, finished := make(map[PeerID]bool), make(chan PeerID, maxGroupListFetches)
	for {
		for _, e := range d.store.outdatedGroupLists() {
			if fetching[e.ID()] || len(fetching) == maxGroupListFetches {
				continue
			}
			fetching[e.ID()] = true
			d.loops.Go(func() {
				if !d.fetchGroupList(e) {
					backoff.Sleep(d.loopCtx, groupListRetryDelay)
				}
				finished <- e.ID()
			})
		}
		select {
		case <-d.loopCtx.Done():
			return
		case <-changed:
		case p := <-finished:
			delete(fetching, p)
		}
	}
}

// outdatedGroupLists returns the entries of the reachable peers whose lists must be fetched.
func (s *store) outdatedGroupLists() (due []PeerEntry) {
	full := s.current.Load().fullEntries
	if len(full) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range full {
		if list := s.groupLists[e.ID()]; s.core.LostSince(e.ID()) == 0 && (list == nil || list.version != e.Version()) {
			due = append(due, e)
		}
	}
	return due
}

// fetchGroupList fetches and publishes the list of the peer with an entry. It returns false if that fails.
func (d *Discovery) fetchGroupList(e PeerEntry) bool {
	var list wire.GroupList
	body, err := transport.Request(d.loopCtx, d.host, e.ID(), protocolGroups, nil, wire.MaxGroupListBytes)
	if err == nil {
		err = wirefmt.Decode(body, &list)
	}
	if err != nil {
		d.log.Debug("failed to fetch the groups of a peer", "peer", e.ID(), "err", err)
		return false
	}
	total := len(list)
	d.store.change(func(*catalog.Core, int64) urgency {
		for p, other := range d.store.groupLists {
			if p != e.ID() {
				total += len(other.groups)
			}
		}
		if total > maxListedGroups {
			list = nil
		}
		d.store.groupLists[e.ID()] = &groupList{version: e.Version(), groups: list}
		return flushNow
	})
	if total > maxListedGroups {
		d.log.Warn("the peers have too many groups in total, so this node sees only those in the entry of one peer",
			"peer", e.ID(), "groups", total, "limit", maxListedGroups)
	}
	return true
}

// PeersWithUnknownGroups implements [agent.Agent].
func (na nodeAgent) PeersWithUnknownGroups() (peers []PeerID) {
	s := na.store.current.Load()
	for _, e := range s.fullEntries {
		if s.merged[e.ID()] == nil {
			peers = append(peers, e.ID())
		}
	}
	return peers
}
