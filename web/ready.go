package web

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/node"
)

const (
	// readyTimeout limits a readiness check.
	readyTimeout = 1500 * time.Millisecond
	// maxReadyProbes is the number of collections that a readiness check reads.
	maxReadyProbes = 3
)

// Ready reports whether a handler that [Handler] has returned can serve requests, for the readiness check of a load
// balancer. It returns nil if a linearizable read of some collection succeeds within 1.5 s, plus eight round trips if peers
// are distant, or if the node has never seen a collection. So one collection that has lost its quorum does not take all
// servers out of service. With [RuntimeCollections], Ready also fails while the handler knows that definitions exist but
// has not read them, and while the node's ticket is rejected. It also fails if [ScopedTokens] has no source of
// revocations, and as [RequireRevocations] describes.
func Ready(ctx context.Context, handler http.Handler) error {
	s, ok := handler.(*server)
	if !ok {
		return errors.New("web: the handler has an invalid option, or is not from web.Handler")
	}
	if err := s.start(); err != nil {
		return err
	}
	if node.Of(s.net).Draining() {
		return errShuttingDown
	}
	if err := context.Cause(s.ticketGate.admitted()); err != nil {
		return err
	}
	if s.lacksRevocationSource() {
		return errNoRevocationSource
	}
	if s.options.requireRevocations && !s.meta.Settled() {
		return errRevocationsUnknown
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout+s.allowance())
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	_, err := s.definedNames(ctx, mapKind)
	if err != nil {
		return err
	}
	targets := s.readyTargets()
	results := make(chan error, len(targets))
	for key, k := range targets {
		probes.Go(func() { results <- s.probe(ctx, k, key) })
	}
	for range targets {
		err = <-results
		if err == nil {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("no quorum is reachable: %w", err)
	}
	return nil
}

// readyTargets returns some of the collections that nodes advertise. If there are none, it returns the previous result,
// without deleted collections, because a node that is partitioned eventually forgets its peers.
func (s *server) readyTargets() map[collectionKey]*kind {
	all := make(map[collectionKey]*kind)
	for _, k := range kinds {
		for _, name := range s.advertised(k.namesAt) {
			all[collectionKey{k.Name, name}] = k
		}
	}
	maps.DeleteFunc(all, func(collectionKey, *kind) bool { return len(all) > maxReadyProbes })
	if len(all) > 0 {
		s.lastReadyTargets.Store(&all)
	} else if last := s.lastReadyTargets.Load(); last != nil {
		all = maps.Clone(*last)
		maps.DeleteFunc(all, func(key collectionKey, _ *kind) bool {
			return s.isHidden(metastore.Key{Kind: key.kind, Name: key.name})
		})
	}
	return all
}

// probe performs a linearizable read of a collection. Members that do not serve this node count as reachable, because
// another server would fare no better.
func (s *server) probe(ctx context.Context, k *kind, key collectionKey) error {
	client, err := k.Client(s.net, key.name, s.optionsFor(key)...)
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err = client.Len(ctx); errors.Is(err, collections.ErrAccessDenied) {
		return nil
	}
	return err
}
