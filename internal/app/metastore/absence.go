package metastore

import (
	"context"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// A timeout does not prove that the map is absent. A restored map has no history until a quorum has met, and an empty host
// learns of the map only from its peers. A storage node in either situation tells its peers so with a note in its status.

const searchingReason = "looking for the other nodes"

// Describe implements node.Service. It adds a note if this storage node cannot tell which run-time collections exist.
func (s *Store) Describe(n *status.Node) {
	switch {
	case node.Of(s.net).OpeningStored.Load():
		reason.AddNote(n, status.CodeDefinitionsOffline, "the run-time collections and revoked tokens in the store are unavailable until map "+MapName+" is online")
	case !s.quorumSeen.Load() && !hasOnlineGroup(n):
		reason.AddNote(n, status.CodeDefinitionsUnknown, "the run-time collections and revoked tokens are unknown until the node reaches a quorum of its --members")
	}
}

func hasOnlineGroup(n *status.Node) bool {
	return slices.ContainsFunc(n.Groups, func(g status.Group) bool { return g.Online })
}

func knowsDefinitions(n status.Node) bool {
	return !slices.Contains(n.NoteCodes, status.CodeDefinitionsUnknown) && !slices.Contains(n.NoteCodes, status.CodeDefinitionsOffline)
}

// searching reports whether this storage node has not reached a quorum of the expected members yet. An online group counts as a
// quorum, because some of those members may be programs.
func (s *Store) searching() bool {
	return !s.quorumSeen.Load() && !hasOnlineGroup(new(s.net.Status()))
}

// isAbsent reports whether the node has no reason to expect the map. It checks the catalog, which may be newer than the view.
func (s *Store) isAbsent(v *view) bool {
	unchecked := func(p id.PeerID) bool { return !slices.Contains(v.checked, p) }
	return v.absent && !s.required.Load() && !s.searching() && !slices.ContainsFunc(s.advertisers(s.group), unchecked)
}

// awaitKnown waits until the replica has caught up or the map is absent.
func (s *Store) awaitKnown(ctx context.Context) (*view, error) {
	for {
		if v := s.view.Load(); v.current() || s.isAbsent(v) {
			return v, nil
		}
		if !backoff.Sleep(ctx, peersInterval) {
			return nil, s.unavailable()
		}
	}
}

// Names returns the run-time collections of a kind, according to the local replica. If the node expects the map but has not read
// it, Names waits until it has or ctx is done, and then fails with [ErrUnavailable].
func (s *Store) Names(ctx context.Context, kind string) (names []string, _ error) {
	v, err := s.awaitKnown(ctx)
	if err != nil {
		return nil, err
	}
	for key, r := range recordsIn(v.records) {
		if key.Kind == kind && r.State == stateActive {
			names = append(names, key.Name)
		}
	}
	return names, nil
}

// Probe asks the storage nodes whether they replicate a collection, without opening the map. The first node that knows the
// run-time collections decides, but an empty node does not overrule a node that has stored the map. Probe fails with
// [ErrUnavailable] if nodes respond but none of them knows.
func Probe(ctx context.Context, net *mosaik.Network, key Key) (replicated bool, unknown error) {
	mapExpected := mapAdvertised(net)
	var absent, stored bool // a node knows of no map; a node has stored the map, but has not read it
	for p := range net.Discovery().Catalog().Tagged(NodeTag) {
		statusCtx, cancel := roundtrip.WithTimeout(ctx, net, statusTimeout)
		n, err := net.StatusOf(statusCtx, p.ID())
		cancel()
		if err != nil {
			continue
		}
		replicated = slices.ContainsFunc(n.Groups, func(g status.Group) bool { return key == Key{g.Collection.Kind, g.Collection.Name} })
		var meta status.Group
		if i := slices.IndexFunc(n.Groups, func(g status.Group) bool { return g.Name == mapLabel }); i >= 0 {
			meta = n.Groups[i]
		}
		blocked := meta.Code == status.CodeRestoreBlocked || meta.Code == status.CodeHistoryUnreachable
		switch {
		case replicated, knowsDefinitions(n) && (!mapExpected || meta.History != ""):
			return replicated, nil
		case blocked:
			unknown = fmt.Errorf("%w: %s", ErrUnavailable, meta.Reason)
		case unknown == nil:
			unknown = errNoQuorum
		}
		absent = absent || knowsDefinitions(n)
		stored = stored || blocked || slices.Contains(n.NoteCodes, status.CodeDefinitionsOffline)
	}
	if absent && !stored {
		return false, nil
	}
	return false, unknown
}

// mapLabel is the name of the map's group in the catalog and in the status.
const mapLabel = "map " + MapName

// mapAdvertised reports whether a storage node has opened the map.
func mapAdvertised(net *mosaik.Network) bool {
	for p := range net.Discovery().Catalog().Tagged(NodeTag) {
		if slices.ContainsFunc(p.Groups(), func(g id.ID) bool { return p.NameOf(g) == mapLabel }) {
			return true
		}
	}
	return false
}

var errNoQuorum = fmt.Errorf(`%w: no reachable "mosaik node" process has had a quorum since it started`, ErrUnavailable)
