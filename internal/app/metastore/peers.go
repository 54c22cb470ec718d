package metastore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

const (
	// statusTimeout limits a status request. A peer that exceeds it is treated as down.
	statusTimeout = time.Second
	// peersTimeout is how long a call waits for slow peers after its change has been committed.
	peersTimeout = 8 * time.Second
	// peersInterval is the time between two status requests during that wait.
	peersInterval = 25 * time.Millisecond
	// probeInterval is the time between two status requests to storage nodes that have no quorum.
	probeInterval = 250 * time.Millisecond
)

// peersBackoff shortens the first intervals of that wait, because nearby peers are usually only one commit behind.
var peersBackoff = backoff.Exponential(peersInterval/4, peersInterval)

// ErrNoStorageNodes reports that the network has no node that could keep the shared state.
var ErrNoStorageNodes = errors.New(`the network has no "mosaik node" process with --data or --in-memory`)

// advertisers returns the peers that have a group open.
func (s *Store) advertisers(group id.ID) (peers []id.PeerID) {
	for p := range s.net.Discovery().Catalog().InGroup(group) {
		if p.ID() != s.net.ID() {
			peers = append(peers, p.ID())
		}
	}
	return peers
}

// storageNodes returns the storage nodes of the network, which may include this node.
func (s *Store) storageNodes() (peers []id.PeerID) {
	for p := range s.net.Discovery().Catalog().Tagged(NodeTag) {
		if p.ID() != s.net.ID() {
			peers = append(peers, p.ID())
		}
	}
	if s.opts.Voter {
		peers = append(peers, s.net.ID())
	}
	return peers
}

// awaitStorageNode returns ErrNoStorageNodes if discovery finds no storage node, and the map is not known to exist. If
// the map is required, the error is ErrUnavailable instead.
func (s *Store) awaitStorageNode(ctx context.Context) error {
	for len(s.storageNodes()) == 0 && !s.view.Load().synced {
		if s.remainingDiscovery() < 0 || !backoff.Sleep(ctx, peersInterval) {
			if s.required.Load() {
				return fmt.Errorf(`%w: no "mosaik node" process is reachable`, ErrUnavailable)
			}
			return ErrNoStorageNodes
		}
	}
	return nil
}

// awaitNewNetwork reports whether, during the search for peers, all expected storage nodes appear and none of them has
// the map. Only the same-host registry shows that no other node is missing, such as a program that has a collection.
func (s *Store) awaitNewNetwork(ctx context.Context) bool {
	n := node.Of(s.net)
	if s.opts.Members == 0 || !n.AllRegistered() {
		return false
	}
	for s.remainingDiscovery() >= 0 && s.view.Load().absent && !s.required.Load() {
		if n.Agent.FirstRoundPending() == "" && len(s.storageNodes()) >= s.opts.Members {
			return !s.knownTo(ctx, s.storageNodes())
		}
		if !backoff.Sleep(ctx, peersInterval) {
			break
		}
	}
	return false
}

// watchForQuorum sets s.quorumSeen once a quorum of the expected storage nodes has responded, unless ctx is done first. A node that
// has the map counts only once the catalog shows that. Until then, it sets s.historySeen if a storage node has collections.
func (s *Store) watchForQuorum(ctx context.Context) {
	changed, stop := s.net.Discovery().Watch()
	defer stop()
	unadvertised := func(n status.Node) bool {
		hasMap := groupIn(&n, s.group) != nil || slices.Contains(n.NoteCodes, status.CodeDefinitionsOffline)
		return hasMap && n.ID != s.net.ID() && !slices.Contains(s.advertisers(s.group), n.ID)
	}
	for !s.quorumSeen.Load() && ctx.Err() == nil {
		if s.peerHasCollections() {
			s.historySeen.Store(true)
		}
		if len(s.storageNodes()) <= s.opts.Members/2 {
			chans.Wait(ctx, changed)
			continue
		}
		backoff.Sleep(ctx, syncTimeout) // A node can have the tag before it reports the map in its store.
		nodes := slices.DeleteFunc(s.statusOf(ctx, s.storageNodes()), unadvertised)
		s.quorumSeen.CompareAndSwap(false, len(nodes) > s.opts.Members/2)
	}
}

// statusOf returns the statuses of those nodes that respond.
func (s *Store) statusOf(ctx context.Context, peers []id.PeerID) (all []status.Node) {
	// A call may have to wait for the request of another call before it sends its own.
	ctx, cancel := context.WithTimeout(ctx, 2*(statusTimeout+roundtrip.Allowance(s.net)))
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, peer := range peers {
		wg.Go(func() {
			n, err := s.nodeStatus(ctx, peer)
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				all = append(all, n)
			}
		})
	}
	wg.Wait()
	return all
}

// nodeStatus returns the status of any node. The caller must not modify it.
func (s *Store) nodeStatus(ctx context.Context, peer id.PeerID) (status.Node, error) {
	if peer == s.net.ID() {
		return s.net.Status(), nil
	}
	return s.statuses.get(ctx, peer, s.requestStatus)
}

// requestStatus requests the status of a peer. It repeats a request that the peer is too busy to accept.
func (s *Store) requestStatus(ctx context.Context, peer id.PeerID) (status.Node, error) {
	ctx, cancel := roundtrip.WithTimeout(ctx, s.net, statusTimeout)
	defer cancel()
	for {
		n, err := s.net.StatusOf(ctx, peer)
		if link.CodeOf(err) != link.CodeOverloaded || !backoff.Sleep(ctx, peersInterval) {
			return n, err
		}
	}
}

// groupIn returns a group in the status of a node, or nil.
func groupIn(n *status.Node, group id.ID) *status.Group {
	if i := slices.IndexFunc(n.Groups, func(g status.Group) bool { return g.ID == group }); i >= 0 {
		return &n.Groups[i]
	}
	return nil
}

// hasJoined reports whether a member is online and has its final role. g may be nil.
func hasJoined(g *status.Group) bool { return g != nil && g.Online && g.Role != "learner" }

// awaitPeers waits until all members of the map have applied it up to a version, and until done accepts the status of
// each storage node among them. done may be nil. The wait is best effort: it skips nodes that do not respond, because
// they catch up before they serve again, and it ends after peersTimeout.
func (s *Store) awaitPeers(ctx context.Context, version collections.Version, done func(*status.Node) bool) {
	ctx, cancel := roundtrip.WithTimeout(ctx, s.net, peersTimeout)
	defer cancel()
	storageNodes := s.storageNodes()
	pending := append(s.advertisers(s.group), s.net.ID())
	for round := 1; ; round++ {
		statuses := s.statusOf(ctx, pending)
		pending = nil
		for _, n := range statuses {
			g := groupIn(&n, s.group)
			if g != nil && (!hasJoined(g) || g.Applied < uint64(version) || done != nil && slices.Contains(storageNodes, n.ID) && !done(&n)) {
				pending = append(pending, n.ID)
			}
		}
		if len(pending) == 0 || !backoff.Sleep(ctx, peersBackoff.Delay(round, rand.Float64())) {
			return
		}
	}
}

// groupOf returns the id of a collection's group.
func (s *Store) groupOf(key Key) id.ID {
	access, _ := bridge.Collections.Access(key.Kind, key.Name, s.opts.Access) // Open has checked the options
	return access.Group
}

// replicated returns the collections that storage nodes with the same access options replicate. It waits up to readTimeout
// for a response from a node that knows its collections, and then fails with ErrUnavailable.
func (s *Store) replicated(ctx context.Context) (map[Key]bool, error) {
	ctx, cancel := roundtrip.WithTimeout(ctx, s.net, readTimeout)
	defer cancel()
	statuses := s.statusOf(ctx, s.storageNodes())
	for !slices.ContainsFunc(statuses, knowsDefinitions) {
		if !backoff.Sleep(ctx, probeInterval) {
			return nil, errNoQuorum
		}
		statuses = s.statusOf(ctx, s.storageNodes())
	}
	keys := make(map[Key]bool)
	for _, n := range statuses {
		for _, g := range n.Groups {
			if key := (Key{g.Collection.Kind, g.Collection.Name}); key.Name != "" && g.Role != "observer" && g.ID != s.group && g.ID == s.groupOf(key) {
				keys[key] = true
			}
		}
	}
	return keys, nil
}

// usedByProgram reports whether a peer other than a storage node has a collection open.
func (s *Store) usedByProgram(key Key) bool {
	storageNodes := s.storageNodes()
	return slices.ContainsFunc(s.holders(s.groupOf(key)), func(p id.PeerID) bool { return !slices.Contains(storageNodes, p) })
}

// warnOfOtherAccess logs a warning and returns true if a storage node has the map with other access options. The caller
// has found no node with the same options.
func (s *Store) warnOfOtherAccess() bool {
	for p := range s.net.Discovery().Catalog().Tagged(NodeTag) {
		if slices.ContainsFunc(p.Groups(), func(g id.ID) bool { return g != s.group && p.NameOf(g) == "map "+MapName }) {
			s.log.Warn("a storage node has another collection secret or other ticket validators than this node, "+
				"so its run-time collections and revoked tokens do not apply here", "peer", s.net.Discovery().Describe(p.ID()))
			return true
		}
	}
	return false
}
