package dht

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/agent"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
)

// worker searches the DHT of one address family and announces the node there. Its goroutine owns all fields unless
// noted otherwise.
type side struct {
	s      *Source
	begins begins
	kick   chan struct{}  // capacity one; signals that the node's addresses changed
	first  sync.WaitGroup // waits for the first round and its dials

	// The following three fields are guarded by source.mu.
	fails int   // consecutive failed refreshes
	err   error // error of the last refresh
	works bool  // whether the last refresh succeeded

	starting  bool             // whether the first round is in progress
	own       netip.Addr       // this host's address as the DHT sees it; invalid if unknown
	ports     []uint16         // ports that the node announces
	listed    []netip.AddrPort // the most credible addresses from the last refresh
	announced map[announcement]receipt
	words     map[krpc.ID]receipt // published relay records, by rendezvous target
}

// Limits of the first round.
const (
	maxFirstVisits = 4
	maxFails       = 3 // consecutive failed refreshes after which the DHT counts as unusable
	firstRetry     = time.Second
)

// Timing of relay record lookups. They are expensive, because each slot needs a separate lookup.
const (
	wordsAfter       = 3 * time.Second // time for dials to announced nodes, whose success makes the lookup unnecessary
	minWordsInterval = 10 * time.Second
	maxWordsInterval = 2 * time.Minute
)

var (
	// offlineBackoff is the backoff after failed refreshes.
	offline = backoff.Exponential(2*time.Second, 8*time.Second)
	// unusedFamilyBackoff replaces offlineBackoff while the other family works, as on a host without IPv6.
	unused = backoff.Exponential(5*time.Second, 5*time.Minute)
)

// firstRound searches for the network until the result is reliable or the DHT proves unusable. It returns the error of
// its last refresh.
//
// It refreshes at least twice, and the last refresh follows the node's announcement. If two nodes start simultaneously,
// at least one of them therefore finds the other.
func (d *side) firstRound(ctx context.Context, node agent.Node) error {
	d.starting = true
	defer func() { d.starting = false }()
	if !sleep(ctx, visitTick) || !node.Alone() && !chosen(node.NumPeers()) {
		return nil
	}
	var dialed time.Time // when the first dials started
	for visits, fails, again := 0, 0, true; visits < 2 || again && visits < maxFirstVisits; {
		var err error
		again, err = d.visit(ctx, node)
		if ctx.Err() != nil {
			return nil
		}
		d.s.report(node, d, err)
		if err == nil {
			if visits++; visits == 1 {
				dialed = time.Now()
			}
		} else if fails++; fails == maxFails || d.s.otherWorks(d) || !sleep(ctx, firstRetry) {
			return err
		}
	}
	for self := node.Self().ID; d.met(node) == 0 && d.connecting(self) && time.Since(dialed) < wordsAfter; {
		if !sleep(ctx, dialGap) {
			return nil
		}
	}
	if d.met(node) > 0 {
		return nil
	}
	return d.readWords(ctx, node)
}

// run performs the first round and then refreshes on schedule until ctx is canceled.
func (d *side) run(ctx context.Context, node agent.Node) {
	since := time.Now() // time of the last event that makes new nodes in the DHT likely
	err := d.firstRound(ctx, node)
	d.first.Done()

	var failures backoff.State
	var last time.Time // when the last refresh finished
	var vary float64
	finish := func(err error) {
		last, vary = time.Now(), 2./3+rand.Float64()*2/3
		switch {
		case err == nil:
			failures = backoff.State{}
		case d.s.otherWorks(d):
			failures.RecordFailure(unused, last)
		default:
			failures.RecordFailure(offline, last)
		}
	}
	finish(err)
	read, checked := last, last // times of the last relay record lookup and the last address check
	alone, lost := node.Alone(), node.NumLost()
	moved := false // whether the node's entries in the DHT may be out of date
	tick := time.NewTicker(visitTick)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.kick:
			failures.NextAttempt, since = time.Time{}, time.Now()
			moved = len(d.announced)+len(d.words) > 0
			continue // the next tick is soon enough
		case <-tick.C:
		}
		now := time.Now()
		wasAlone, hadLost := alone, lost
		if alone, lost = node.Alone(), node.NumLost(); alone != wasAlone || lost > hadLost {
			since = now
		}
		interval := pause(alone, now.Sub(since))
		if d.met(node) == 0 {
			interval = min(interval, searchPause(node.NumPeers()))
			d.redial(ctx, node)
		}
		if len(d.announced) > 0 && failures.Failures == 0 && min(now.Sub(checked), now.Sub(last)) >= addressEvery {
			checked, moved = now, moved || d.addressChanged(ctx)
		}
		due := last.Add(time.Duration(vary * float64(interval)))
		switch {
		case failures.Failures > 0:
			due = failures.NextAttempt
		case moved:
			due = last
		}
		if now.Before(due) || now.Sub(last) < minPause {
			continue
		}
		if !alone && !moved && failures.Failures == 0 && !chosen(node.NumPeers()) {
			finish(nil)
			continue
		}
		moved = false
		_, err := d.visit(ctx, node)
		d.redial(ctx, node)
		wordsDue := now.Sub(since) >= wordsAfter && now.Sub(read) >= min(max(now.Sub(since)/2, minWordsInterval), maxWordsInterval)
		if (err == nil || err == errNotAccepted) && wordsDue && node.Alone() {
			read = now
			err = cmp.Or(d.readWords(ctx, node), err)
		}
		if ctx.Err() != nil {
			return
		}
		d.s.report(node, d, err)
		finish(err)
	}
}

// errNoResponse reports that no DHT node responded.
var errAllSilent = errors.New("no DHT node responds")

// refresh looks up other nodes, renews this node's announcement if necessary, and dials new addresses. It fails if it
// reaches no storage node or if no storage node has the announcement. again reports that an immediate second refresh
// may find more peers.
func (d *side) visit(run context.Context, node agent.Node) (again bool, err error) {
	ctx, cancel := context.WithTimeout(run, visitWithin)
	defer cancel()
	if err := d.begins.resolve(ctx); err != nil {
		return false, err
	}
	c, err := d.begins.open()
	if err != nil {
		return false, err
	}
	defer c.close()
	self := node.Self()
	d.ports = nil
	if !node.Unlisted() {
		d.ports = portsOf(self.Addrs, c.family, c.scope)
	}
	for i, r := range d.s.places {
		c.brief = d.begins.warm() && len(d.s.places) == 1
		seen, search := c.peers(ctx, r.target, d.begins.nodes())
		d.begins.learn(search)
		if len(search.keepers()) == 0 { // routers may have responded, but they store nothing
			return false, errAllSilent
		}
		d.own = search.seenAt()
		node.ObservePublicIP(d.own)
		added, refused := d.announce(ctx, c, search)
		if len(d.ports) == 0 && !node.Unlisted() {
			refused = d.leaveWord(ctx, c, &r, self)
		}
		if i == 0 {
			d.listed = nil
		}
		more := d.dialNew(run, node, r.target, seen)
		again, err = again || added || more || search.sparse(), cmp.Or(err, refused)
	}
	return again, err
}

// readRelayRecords looks up nodes that are reachable only through relays. It must follow a refresh.
func (d *side) readWords(ctx context.Context, node agent.Node) error {
	ctx, cancel := context.WithTimeout(ctx, visitWithin)
	defer cancel()
	c, err := d.begins.open()
	if err != nil {
		return err
	}
	defer c.close()
	for _, r := range d.s.places {
		for _, w := range c.words(ctx, &r, &d.begins) {
			if !w.ID.IsZero() && w.ID != node.Self().ID && !node.Knows(w.ID) {
				node.Found(w.PeerAddr)
			}
		}
	}
	return nil
}
