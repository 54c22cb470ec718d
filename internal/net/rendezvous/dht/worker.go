package dht

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
)

// worker searches the DHT of one address family and announces the node there. Its goroutine owns all fields unless
// noted otherwise.
type worker struct {
	source       *Source
	bootstrap    bootstrapper
	addrsChanged chan struct{}  // capacity one; signals that the node's addresses changed
	first        sync.WaitGroup // waits for the first round and its dials

	// The following three fields are guarded by source.mu.
	fails int   // consecutive failed refreshes
	err   error // error of the last refresh
	works bool  // whether the last refresh succeeded

	starting     bool                     // whether the first round is in progress
	publicIP     netip.Addr               // this host's address as the DHT sees it; invalid if unknown
	ports        []uint16                 // ports that the node announces
	listed       []netip.AddrPort         // the most credible addresses from the last refresh
	announced    map[announcement]receipt // announcements that storage nodes have accepted
	relayRecords map[krpc.ID]receipt      // published relay records, by rendezvous target
}

// Limits of the first round.
const (
	maxFirstRefreshes = 4
	maxFailures       = 3 // consecutive failed refreshes after which the DHT counts as unusable
	firstRetryDelay   = time.Second
)

// Timing of relay record lookups. They are expensive, because each slot needs a separate lookup.
const (
	relayLookupDelay       = 3 * time.Second // time for dials to announced nodes, whose success makes the lookup unnecessary
	minRelayLookupInterval = 10 * time.Second
	maxRelayLookupInterval = 2 * time.Minute
)

var (
	// offlineBackoff is the backoff after failed refreshes.
	offlineBackoff = backoff.Exponential(2*time.Second, 8*time.Second)
	// unusedFamilyBackoff replaces offlineBackoff while the other family works, as on a host without IPv6.
	unusedFamilyBackoff = backoff.Exponential(5*time.Second, 5*time.Minute)
)

// firstRound searches for the network until the result is reliable or the DHT proves unusable. It returns the error of
// its last refresh.
//
// It refreshes at least twice, and the last refresh follows the node's announcement. If two nodes start simultaneously,
// at least one of them therefore finds the other.
func (w *worker) firstRound(ctx context.Context, node agent.Node) error {
	w.starting = true
	defer func() { w.starting = false }()
	if !backoff.Sleep(ctx, tickInterval) || !node.Alone() && !sampled(node.NumPeers()) {
		return nil
	}
	var dialed time.Time // when the first dials started
	for refreshes, fails, again := 0, 0, true; refreshes < 2 || again && refreshes < maxFirstRefreshes; {
		var err error
		again, err = w.refresh(ctx, node)
		if ctx.Err() != nil {
			return nil
		}
		w.source.report(node, w, err)
		if err == nil {
			refreshes++
			if refreshes == 1 {
				dialed = time.Now()
			}
		} else {
			fails++
			if fails == maxFailures || w.source.otherWorks(w) || !backoff.Sleep(ctx, firstRetryDelay) {
				return err
			}
		}
	}
	for self := node.Self().ID; w.numMet(node) == 0 && w.connecting(self) && time.Since(dialed) < relayLookupDelay; {
		if !backoff.Sleep(ctx, dialInterval) {
			return nil
		}
	}
	if w.numMet(node) > 0 {
		return nil
	}
	return w.readRelayRecords(ctx, node)
}

// run performs the first round and then refreshes on schedule until ctx is canceled.
func (w *worker) run(ctx context.Context, node agent.Node) {
	since := time.Now() // time of the last event that makes new nodes in the DHT likely
	err := w.firstRound(ctx, node)
	w.first.Done()

	var failures backoff.State
	var last time.Time // when the last refresh finished
	var jitter float64
	finish := func(err error) {
		last, jitter = time.Now(), 2./3+rand.Float64()*2/3
		switch {
		case err == nil:
			failures = backoff.State{}
		case w.source.otherWorks(w):
			failures.RecordFailure(unusedFamilyBackoff, last)
		default:
			failures.RecordFailure(offlineBackoff, last)
		}
	}
	finish(err)
	relaysRead, checked := last, last // times of the last relay record lookup and the last address check
	alone, lost := node.Alone(), node.NumLost()
	stale := false // whether the node's entries in the DHT may be out of date
	tick := time.NewTicker(tickInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.addrsChanged:
			failures.NextAttempt, since = time.Time{}, time.Now()
			stale = len(w.announced)+len(w.relayRecords) > 0
			continue // the next tick is soon enough
		case <-tick.C:
		}
		now := time.Now()
		wasAlone, hadLost := alone, lost
		alone, lost = node.Alone(), node.NumLost()
		if alone != wasAlone || lost > hadLost {
			since = now
		}
		interval := refreshInterval(alone, now.Sub(since))
		if w.numMet(node) == 0 {
			interval = min(interval, maxSearchInterval(node.NumPeers()))
			w.redial(ctx, node)
		}
		if len(w.announced) > 0 && failures.Failures == 0 && min(now.Sub(checked), now.Sub(last)) >= addressCheckInterval {
			checked, stale = now, stale || w.addressChanged(ctx)
		}
		due := last.Add(time.Duration(jitter * float64(interval)))
		switch {
		case failures.Failures > 0:
			due = failures.NextAttempt
		case stale:
			due = last
		}
		if now.Before(due) || now.Sub(last) < minRefreshInterval {
			continue
		}
		if !alone && !stale && failures.Failures == 0 && !sampled(node.NumPeers()) {
			finish(nil)
			continue
		}
		stale = false
		_, err := w.refresh(ctx, node)
		w.redial(ctx, node)
		relayLookupDue := now.Sub(since) >= relayLookupDelay && now.Sub(relaysRead) >= min(max(now.Sub(since)/2, minRelayLookupInterval), maxRelayLookupInterval)
		if (err == nil || err == errNotAccepted) && relayLookupDue && node.Alone() {
			relaysRead = now
			err = cmp.Or(w.readRelayRecords(ctx, node), err)
		}
		if ctx.Err() != nil {
			return
		}
		w.source.report(node, w, err)
		finish(err)
	}
}

// errNoResponse reports that no DHT node responded.
var errNoResponse = errors.New("no DHT node responds")

// refresh looks up other nodes, renews this node's announcement if necessary, and dials new addresses. It fails if it
// reaches no storage node or if no storage node has the announcement. again reports that an immediate second refresh
// may find more peers.
func (w *worker) refresh(runCtx context.Context, node agent.Node) (again bool, err error) {
	ctx, cancel := context.WithTimeout(runCtx, refreshTimeout)
	defer cancel()
	if err := w.bootstrap.resolve(ctx); err != nil {
		return false, err
	}
	c, err := w.bootstrap.open()
	if err != nil {
		return false, err
	}
	defer c.close()
	self := node.Self()
	w.ports = nil
	if !node.Unlisted() {
		w.ports = portsOf(self.Addrs, c.family, c.scope)
	}
	for i, r := range w.source.rendezvous {
		c.nearTarget = w.bootstrap.warm() && len(w.source.rendezvous) == 1
		seen, search := c.lookupPeers(ctx, r.target, w.bootstrap.seeds())
		w.bootstrap.learn(search)
		if len(search.storageNodes()) == 0 { // routers may have responded, but they store nothing
			return false, errNoResponse
		}
		w.publicIP = search.seenAt()
		node.ObservePublicIP(w.publicIP)
		added, storeErr := w.announce(ctx, c, search)
		if len(w.ports) == 0 && !node.Unlisted() {
			storeErr = w.publishRelayRecord(ctx, c, &r, self)
		}
		if i == 0 {
			w.listed = nil
		}
		more := w.dialNew(runCtx, node, r.target, seen)
		again, err = again || added || more || search.sparse(), cmp.Or(err, storeErr)
	}
	return again, err
}

// readRelayRecords looks up nodes that are reachable only through relays. It must follow a refresh.
func (w *worker) readRelayRecords(ctx context.Context, node agent.Node) error {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	c, err := w.bootstrap.open()
	if err != nil {
		return err
	}
	defer c.close()
	for _, r := range w.source.rendezvous {
		for _, rec := range c.lookupRelayRecords(ctx, &r, &w.bootstrap) {
			if !rec.ID.IsZero() && rec.ID != node.Self().ID && !node.Knows(rec.ID) {
				node.Found(rec.PeerAddr)
			}
		}
	}
	return nil
}
