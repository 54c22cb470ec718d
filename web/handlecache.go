package web

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/bridge"
)

// collectionKey identifies a collection.
type collectionKey struct{ kind, name string }

// handleCache holds the collections that clients have requested. All requests for a collection share one client.
type handleCache struct {
	refCache[collectionKey, *cachedCollection]
	server *server
}

// cachedCollection is a collection that is open or being opened.
type cachedCollection struct {
	refCount[collectionKey]

	ready chan struct{} // closed once Conn and err are set
	*jsoncollection.Conn
	err error
	// allowance returns the time to add to a timeout for the round trips to the members.
	allowance func() time.Duration

	period        atomic.Pointer[context.Context]    // see reachable
	listeners     atomic.Int64                       // requests that need to learn of an outage quickly
	wasOnline     atomic.Bool                        // the collection has been online since it was opened
	declaredTypes atomic.Pointer[collections.Status] // cached by heldCollection.loadTypes; nil until the types are declared
	filters       atomic.Int32                       // running watches with a filter; see maxFilteredWatches
}

const (
	// handleIdleTimeout is how long an unused collection or producer stays open.
	handleIdleTimeout = 5 * time.Minute
	// connectTimeout is how long a collection may be offline after it was opened, and electionTimeout how long it may be
	// offline later on, before its quorum counts as unreachable.
	connectTimeout  = 3 * time.Second
	electionTimeout = 1500 * time.Millisecond
	// probeInterval is the interval at which the quorum is checked for listeners, and probeTimeout limits a read that does so.
	probeInterval = 500 * time.Millisecond
	probeTimeout  = 2 * time.Second
	// maxQuorumSilence is the age up to which the local replica's contact with the quorum replaces that read.
	maxQuorumSilence = probeInterval * 3 / 2
	// reconnectDelay is the delay after members have rejected this node.
	reconnectDelay = 200 * time.Millisecond
)

func (c *cachedCollection) close() {
	<-c.ready
	if c.err == nil {
		c.Close()
	}
}

// reachable returns a context that is canceled once the quorum counts as unreachable. After the outage, it returns a new
// context.
func (c *cachedCollection) reachable() context.Context { return *c.period.Load() }

// onOutage calls end once the quorum counts as unreachable, and checks the quorum until then. The caller must call stop,
// which returns false if end was called.
func (c *cachedCollection) onOutage(end func()) (stop func() bool) {
	c.listeners.Add(1)
	var stopWatching func() bool
	if reachable := c.reachable(); reachable.Err() == nil || !c.Connection().Online {
		stopWatching = context.AfterFunc(reachable, end)
	} else { // Either reachable lags behind the end of an outage, or the member has not noticed the outage yet.
		stopWatching = watchAfter(probeTimeout+c.allowance(), func() func() bool { return context.AfterFunc(c.reachable(), end) })
	}
	return func() bool {
		c.listeners.Add(-1)
		return stopWatching()
	}
}

// onOutageAfter is like onOutage, but starts at the given time.
func (c *cachedCollection) onOutageAfter(start time.Time, end func()) (stop func() bool) {
	return watchAfter(time.Until(start), func() func() bool { return c.onOutage(end) })
}

// onOfflineAfter calls end if the collection is offline at the given time, or its quorum becomes unreachable later. It sends
// no probes, because they could wait behind a transfer.
func (c *cachedCollection) onOfflineAfter(start time.Time, end func()) (stop func() bool) {
	return watchAfter(time.Until(start), func() func() bool {
		if c.Connection().Online {
			return context.AfterFunc(c.reachable(), end)
		}
		end()
		return func() bool { return false }
	})
}

// watchAfter calls watch after a delay. stop prevents that call, or calls its result. It must be called at most once.
func watchAfter(delay time.Duration, watch func() (stop func() bool)) (stop func() bool) {
	started := make(chan func() bool, 1)
	timer := time.AfterFunc(delay, func() { started <- watch() })
	return func() bool { return timer.Stop() || (<-started)() }
}

// startPeriod replaces the result of reachable, and returns the function that cancels it.
func (c *cachedCollection) startPeriod(ctx context.Context) context.CancelFunc {
	period, end := context.WithCancel(ctx)
	c.period.Store(&period)
	return end
}

// monitor maintains the result of reachable until the collection is closed. endPeriod ends the current period.
func (c *cachedCollection) monitor(ctx context.Context, endPeriod context.CancelFunc) {
	defer func() { endPeriod() }()
	for timeout := connectTimeout; ctx.Err() == nil; timeout = electionTimeout {
		outage := time.AfterFunc(timeout+c.allowance(), endPeriod)
		online := c.awaitOnline(ctx)
		if !outage.Stop() && online {
			endPeriod() // The period must end before wasOnline is set, and the timer may not have ended it yet.
			endPeriod = c.startPeriod(ctx)
		}
		if !online {
			return
		}
		c.wasOnline.Store(true)
		c.probeWhileOnline(ctx, func() {
			endPeriod()
			endPeriod = c.startPeriod(ctx)
		})
	}
}

// probeWhileOnline checks the quorum for listeners, and calls failed after each check that fails. It returns when the collection
// has been offline or is closed, or ctx is done.
func (c *cachedCollection) probeWhileOnline(ctx context.Context, failed func()) {
	offline := make(chan struct{})
	go func() {
		defer close(offline)
		_ = c.When().Offline(ctx)
	}()
	timer := time.NewTimer(probeInterval)
	defer timer.Stop()
	for contact := (time.Time{}); ; {
		timer.Reset(backoff.UntilMultiple(probeInterval))
		select {
		case <-offline:
			return
		case <-timer.C:
		}
		previous := contact
		contact = time.Time{}
		if c.listeners.Load() == 0 {
			continue
		}
		contact = c.recentContact()
		if contact.IsZero() && !c.responds(ctx, previous) {
			failed()
		}
	}
}

// recentContact returns when the local replica was last in contact with the quorum, or zero if that is unknown or longer ago
// than maxQuorumSilence. Unlike a read, it lets an idle group stay quiescent.
func (c *cachedCollection) recentContact() time.Time {
	silence, known := jsoncollection.BackendOf(c.Client).QuorumSilence()
	if !known || silence > maxQuorumSilence {
		return time.Time{}
	}
	return time.Now().Add(-silence)
}

// responds reports whether a linearizable read succeeds within probeTimeout, not counting the time behind a transfer that
// advances. It detects an outage sooner than an idle group or an idle connection does.
//
// contact is the result of recentContact at the previous check. Unless it is zero, the read ends as if the previous check had
// been a read at that time, so that the outage is detected no later. It still gets half of its timeout, in case this process was paused.
func (c *cachedCollection) responds(ctx context.Context, contact time.Time) bool {
	timeout := probeTimeout
	if !contact.IsZero() {
		timeout = max(time.Until(contact.Add(probeInterval+probeTimeout)), probeTimeout/2)
	}
	ctx, cancel := jsoncollection.BackendOf(c.Client).WithProgressTimeout(ctx, timeout+c.allowance())
	defer cancel()
	_, err := c.Len(ctx)
	return err == nil
}

// awaitOnline waits until the collection is online. It returns false if ctx is done or the collection is closed.
func (c *cachedCollection) awaitOnline(ctx context.Context) bool {
	for {
		if err := c.Online(ctx); err == nil || errors.Is(err, collections.ErrClosed) {
			return err == nil
		}
		if !backoff.Sleep(ctx, reconnectDelay) {
			return false
		}
	}
}

// get returns a collection, opening it if necessary. The caller must pass it to put when it is done.
func (hc *handleCache) get(ctx context.Context, k *kind, name string) (*cachedCollection, error) {
	key := collectionKey{k.Name, input.Text(name)}
	cached, ok := hc.lookup(key)
	if !ok {
		if err := hc.server.checkExists(ctx, k, key); err != nil {
			return nil, err
		}
		fresh := &cachedCollection{ready: make(chan struct{}), allowance: func() time.Duration {
			return roundtrip.AllowanceAmong(hc.server.net, func(p discovery.PeerInfo) bool { return slices.Contains(k.namesAt(p), key.name) })
		}}
		cached, _ = hc.acquire(key, func() (*cachedCollection, error) { return fresh, nil })
		if cached == fresh { // Opening can block, so it happens outside the cache's lock.
			s := hc.server
			if cached.Conn, cached.err = k.Connect(s.net, key.name, append(s.optionsFor(key), bridge.Collections.Gateway().(collections.Option))...); cached.err != nil {
				hc.retire(cached) // The next request tries again.
			} else {
				endPeriod := fresh.startPeriod(s.baseCtx)
				s.spawn(func() { fresh.monitor(s.baseCtx, endPeriod) })
			}
			close(cached.ready)
		}
	}
	if !chans.Wait(ctx, cached.ready) {
		hc.put(cached)
		return nil, context.Cause(ctx)
	}
	if cached.err != nil {
		hc.put(cached)
		return nil, cached.err
	}
	return cached, nil
}

// put releases a collection after get or retain. It does not block.
func (hc *handleCache) put(cached *cachedCollection) {
	if hc.release(cached) {
		hc.server.spawn(cached.close)
	}
}

// drop removes the collections that match from the cache. Each closes with its last user.
func (hc *handleCache) drop(match func(collectionKey) bool) {
	hc.mu.Lock()
	keys := slices.Collect(maps.Keys(hc.entries))
	hc.mu.Unlock()
	for _, key := range slices.DeleteFunc(keys, func(key collectionKey) bool { return !match(key) }) {
		if cached, ok := hc.lookup(key); ok {
			hc.retire(cached)
			hc.put(cached)
		}
	}
}

// checkExists returns an error if no node has the collection, so that a mistyped name does not create a new collection.
// Collections configured with [Collection] are exempt. If no node has any collection, the server cannot distinguish a wrong
// name from an outage, and reports the outage. It does the same until it has read the definitions of run-time collections.
func (s *server) checkExists(ctx context.Context, k *kind, key collectionKey) error {
	if s.options.collections[key] != nil || s.isRuntime(key) {
		return nil
	}
	missing := s.awaitDiscovery(ctx, func() error {
		what, names := strings.TrimSuffix(k.path, "s"), s.advertised(k.namesAt)
		switch {
		case slices.Contains(names, key.name):
			return nil
		case !s.seesGroups():
			return errorf(functions.Unavailable, "cannot find the %s %.80q: no node that stores collections is reachable", what, key.name)
		}
		return unknownName(what, key.name, names)
	})
	if missing == nil {
		return nil
	}
	defined, err := s.definedNames(ctx, k)
	switch {
	case err != nil || slices.Contains(defined, key.name):
		return err
	case slices.Contains(s.unopenedNames(k), key.name):
		return errorf(functions.Unavailable, "the %s %.80q is in the store of this node, but no program has opened it", k.Name, key.name)
	}
	return missing
}
