package metastore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
)

// This file implements the rows for "mosaik node" of the table in docs/internals/membership.md. Each group decides its
// own readiness.

// NodeReady returns why a rolling restart or a load balancer should wait for this node, or nil. flagged holds the collections
// that the node's flags name.
func (k *Keeper) NodeReady(flagged []jsoncollection.Handle) error {
	if node.Of(k.store.net).Draining() {
		return errors.New("the node is shutting down")
	}
	if err := context.Cause(k.store.Admitted()); err != nil {
		return err
	}
	for _, h := range flagged {
		if err := k.store.groupReady(h); err != nil {
			return err
		}
	}
	return k.Ready()
}

// Ready is the part of NodeReady that concerns the run-time collections. A collection that is created while the node is running
// counts only after the node has joined it, so that a creation does not take all nodes out of service.
//
// A node of a new network is ready without a quorum, because an orchestrator may start the next node only after that.
func (k *Keeper) Ready() error {
	if err := k.store.Ready(); err != nil {
		return err
	}
	if k.store.searching() && !k.store.looksNew() {
		return errors.New(searchingReason)
	}
	// A node that expects other members but has no flags exists for the run-time collections, and may not know them yet.
	if k.store.opts.Members > 1 && len(k.config.Flagged) == 0 && !k.store.discovered() && !k.store.bootstrapping.Load() {
		return errors.New(searchingReason)
	}
	k.mu.Lock()
	started, workers := k.started, slices.Collect(maps.Values(k.workers))
	k.mu.Unlock()
	if !started && k.store.view.Load().synced {
		return errors.New("the run-time collections are not open yet")
	}
	for _, w := range workers {
		if err := w.ready(); err != nil {
			return err
		}
	}
	k.store.wasReady.Store(true)
	return nil
}

// ready returns why an active collection is not ready on this node, or nil.
func (w *worker) ready() error {
	w.keeper.mu.Lock()
	replica, joined := w.replica, w.joined
	w.keeper.mu.Unlock()
	if r, _ := w.records.Get(w.key.mapKey()); !joined || r.State != stateActive {
		return nil
	}
	if replica == nil {
		return fmt.Errorf("%s %s: not open yet", w.key.Kind, w.key.Name)
	}
	return w.keeper.store.groupReady(replica)
}

// groupReady returns why the group of a collection is not ready, or nil. A node that has been ready does not wait for a vote, because
// each new collection would take it out of service.
func (s *Store) groupReady(h jsoncollection.Handle) error {
	c := h.Status()
	g := &c.Group
	lacksOnlyVote := g.Online && !g.Lagging && len(g.Conflicts) == 0 && g.Role == groups.Learner
	if g.Ready || (lacksOnlyVote && s.wasReady.Load()) {
		return nil
	}
	if g.Failed != nil { // The cause may quote stored data, and /ready needs no token.
		return fmt.Errorf("%s %s has failed on this node; the log has the cause", c.Kind, c.Name)
	}
	return fmt.Errorf("%s %s: %s", c.Kind, c.Name, cmp.Or(g.Reason, g.Note, "waiting for a vote"))
}

// Ready returns why a rolling restart should wait for this node's replica of the map, or nil. A map that no node has
// bootstrapped does not count.
func (s *Store) Ready() error {
	switch v := s.view.Load(); {
	case v.absent, s.bootstrapping.Load():
		return nil
	case v.current() && v.records.Status().Group.Online:
		return s.groupReady(v.records)
	default:
		return s.unavailable()
	}
}

// looksNew reports whether the search for peers has ended without any sign of an existing history. A storage node that
// advertises the map is such a sign until its status has been checked.
func (s *Store) looksNew() bool {
	checked, storageNodes := s.view.Load().checked, s.storageNodes()
	unchecked := func(p id.PeerID) bool { return slices.Contains(storageNodes, p) && !slices.Contains(checked, p) }
	var e bootstrap.Evidence
	if s.remainingDiscovery() >= 0 {
		e.Obstacles = append(e.Obstacles, bootstrap.Obstacle{Kind: bootstrap.Discovery})
	}
	e.Known = s.historySeen.Load() || s.peerHasCollections() || slices.ContainsFunc(s.advertisers(s.group), unchecked)
	return bootstrap.Judge(e).New
}

// peerHasCollections reports whether another storage node advertises a group other than the map.
func (s *Store) peerHasCollections() bool {
	for p := range s.net.Discovery().Catalog().Tagged(NodeTag) {
		if p.ID() != s.net.ID() && slices.ContainsFunc(p.Groups(), func(g id.ID) bool { return g != s.group }) {
			return true
		}
	}
	return false
}
