package discovery

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/antientropy"
	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/rtt"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Delays before changes appear in the snapshot. Building a snapshot takes time proportional to the number of peers, so
// large catalogs batch changes, while small catalogs publish them almost immediately.
const (
	flushDelayPerPeer = 10 * time.Microsecond
	maxFlushDelay     = 50 * time.Millisecond
	// lazyFlushDelay applies to changes that no caller waits for, such as heartbeats and refined round-trip times.
	lazyFlushDelay = time.Second
	// maxPendingEvents is the number of unpublished events that forces a flush.
	maxPendingEvents = 4096
)

// Rate limit for changes to one peer's entry: a burst of contentBurst, then one per contentRefill.
const (
	contentBurst  = 10
	contentRefill = 1000 // milliseconds
)

// store owns the catalog. It guards the pure core, publishes snapshots to readers, and ensures that a snapshot is
// visible before its events.
type store struct {
	// epoch is the base of the store's clock, in Unix milliseconds.
	epoch int64
	// elapsed is agent.Env.Elapsed.
	elapsed func() time.Duration
	maxRTT  time.Duration
	bus     *eventBus
	metrics *metrics
	current atomic.Pointer[snapshot]
	// kick signals that a deadline has moved earlier. Its capacity is one.
	kick chan struct{}

	// mu guards all following fields.
	mu   sync.Mutex
	core *catalog.Core
	rtt  rtt.Table
	// groupLists holds the complete groups of the nodes whose entries are full, including this node.
	groupLists map[id.PeerID]*groupList
	// events holds the events that have not been published yet.
	events []Event
	// dirty is true if the snapshot is out of date.
	dirty bool
	// notify is true if the next flush must signal the watchers.
	notify  bool
	flushed time.Time
	// flushDue is the deadline of the next flush. It is zero if no flush is pending.
	flushDue time.Time

	// The remaining fields hold diagnostics for Status and the log.
	rejected        map[string]uint64
	rejectedByPeers map[string]uint64
	drift           *DriftStatus
	duplicate       *DuplicateStatus
	// warnedAt holds the time of the last warning of each kind.
	warnedAt map[string]time.Time
}

func newStore(d *Discovery, first *wire.Signed) *store {
	s := &store{
		epoch:   time.Now().Add(-d.env.Elapsed()).UnixMilli(),
		elapsed: d.env.Elapsed,
		maxRTT:  d.cfg.MaxRTT,
		bus:     d.bus,
		metrics: d.metrics,
		kick:    make(chan struct{}, 1),
		core: catalog.New(catalog.Config{
			Self:       d.self,
			Network:    d.env.Network,
			PurgeAfter: d.cfg.PurgeAfter.Milliseconds(),
			MaxPeers:   d.cfg.MaxPeers,
			Burst:      contentBurst,
			Refill:     contentRefill,
		}),
		rtt:             make(rtt.Table),
		groupLists:      make(map[id.PeerID]*groupList),
		rejected:        make(map[string]uint64),
		rejectedByPeers: make(map[string]uint64),
		warnedAt:        make(map[string]time.Time),
	}
	s.core.SetLocal(&catalog.Record{Entry: first.Entry, Signed: first, LastSeen: s.now()})
	s.flushLocked()
	return s
}

// now returns the catalog's clock in Unix milliseconds. The clock starts at the wall time and then advances
// monotonically, so setting the wall clock does not age peers. It does advance while the system is suspended; otherwise
// this node would resurrect peers that left in the meantime.
func (s *store) now() int64 { return s.epoch + s.elapsed().Milliseconds() }

// Catalog returns a snapshot of the catalog. It never blocks. Changes to this node's entry appear immediately, and
// received changes appear within 50 ms.
func (d *Discovery) Catalog() Catalog { return Catalog{d.store.current.Load()} }

// change runs fn on the core with the mutex held. The result of fn determines how soon the change is published.
func (s *store) change(fn func(c *catalog.Core, now int64) urgency) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.core.NextDeadline()
	s.scheduleFlushLocked(fn(s.core, s.now()))
	if s.core.NextDeadline() < before {
		s.wakeLocked()
	}
}

// urgency determines how soon a change is published.
type urgency uint8

const (
	flushNone urgency = iota // nothing changed
	flushLazy                // within lazyFlushDelay
	flushSoon                // within maxFlushDelay, and watchers are signaled
	flushNow                 // before the call returns, and watchers are signaled
)

func (s *store) scheduleFlushLocked(n urgency) {
	if n == flushNone {
		return
	}
	s.dirty = true
	s.notify = s.notify || n >= flushSoon
	at := time.Now()
	due := at.Add(lazyFlushDelay)
	if n >= flushSoon {
		due = s.flushed.Add(min(maxFlushDelay, time.Duration(s.core.Len())*flushDelayPerPeer))
	}
	if n == flushNow || !due.After(at) || len(s.events) >= maxPendingEvents {
		s.flushLocked()
	} else if s.flushDue.IsZero() || due.Before(s.flushDue) {
		s.flushDue = due
		s.wakeLocked()
	}
}

func (s *store) wakeLocked() { chans.Signal(s.kick) }

// flush publishes all pending changes.
func (s *store) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dirty {
		s.flushLocked()
	}
}

// flushLocked publishes a new snapshot, then its events, and then signals the watchers.
func (s *store) flushLocked() {
	estimates := make(map[id.PeerID]time.Duration, len(s.rtt))
	for p, e := range s.rtt {
		estimates[p] = e.Smoothed
	}
	snap := newSnapshot(s.core, estimates, s.maxRTT, s.mergeGroupListsLocked(), s.current.Load())
	s.current.Store(snap)
	s.metrics.catalogSize.set(len(snap.peers))
	s.metrics.lost.set(len(snap.lost))
	s.bus.publish(s.events, s.notify)
	clear(s.events)
	s.events = s.events[:0]
	s.dirty, s.notify = false, false
	s.flushed, s.flushDue = time.Now(), time.Time{}
}

// runStore flushes changes and expires peers when their deadlines pass.
func (d *Discovery) runStore() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-d.loopCtx.Done():
			return
		case <-d.store.kick:
		case <-timer.C:
		}
		d.expire()
		timer.Reset(d.store.flushIfDue())
	}
}

// flushIfDue flushes if a flush is due, and returns the time until the next deadline.
func (s *store) flushIfDue() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.flushDue.IsZero() && !s.flushDue.After(time.Now()) {
		s.flushLocked()
	}
	wait := time.Minute // bounded because timers stop while the system is suspended
	if next := s.core.NextDeadline() - s.now(); next < wait.Milliseconds() {
		wait = time.Duration(next) * time.Millisecond
	}
	if !s.flushDue.IsZero() {
		wait = min(wait, time.Until(s.flushDue))
	}
	return max(wait, time.Millisecond)
}

// expire purges the peers that have been silent for too long, and applies rate-limited updates that are due.
func (d *Discovery) expire() {
	var released []catalog.Outcome
	var expired []catalog.Expired
	var forgotten []PeerID
	before := d.store.current.Load()
	d.store.change(func(c *catalog.Core, now int64) urgency {
		n := flushNone
		expired, forgotten = c.Expire(now)
		for _, x := range expired {
			if x.WasLost {
				d.store.rtt.Remove(x.Entry.Peer) // the Departed event was emitted when the peer was lost
			} else {
				d.store.departedLocked(x.Record, Silent)
			}
			n = flushSoon
		}
		released = c.Release(now)
		for _, out := range released {
			n = max(n, d.store.recordOutcomeLocked(out))
		}
		return n
	})
	for _, x := range expired {
		d.env.Names.MarkDeparted(x.Entry.Peer)
	}
	d.registry.onExpired(expired, before)
	d.neighbors.remember(expired) // modifies expired
	for _, p := range forgotten {
		d.host.Forget(p)
	}
	for _, out := range released {
		d.propagate(out, PeerID{}, nil)
	}
}

// recordOutcomeLocked queues the events for an applied update and returns how soon to publish them.
func (s *store) recordOutcomeLocked(out catalog.Outcome) urgency {
	switch out.Verdict {
	case catalog.Added:
		s.discoveredLocked(out.After)
		return flushSoon
	case catalog.Updated, catalog.Refreshed:
		switch {
		case out.Lost:
			return flushLazy // lost peers are hidden
		case out.WasLost:
			s.discoveredLocked(out.After)
			return flushSoon
		case out.Verdict == catalog.Refreshed:
			return flushLazy
		}
		s.events = append(s.events, Event{Kind: Updated, Peer: out.After.Entry.Peer, Entry: PeerEntry{out.After.Entry}})
		s.metrics.updated.Inc()
		return flushSoon
	case catalog.Departed:
		switch {
		case out.Before == nil:
			return flushNone
		case out.WasLost:
			s.rtt.Remove(out.Before.Entry.Peer)
			return flushSoon
		}
		s.departedLocked(out.Before, Left)
		return flushSoon
	}
	return flushNone
}

func (s *store) discoveredLocked(r *catalog.Record) {
	s.events = append(s.events, Event{Kind: Discovered, Peer: r.Entry.Peer, Entry: PeerEntry{r.Entry}})
	s.metrics.discovered.Inc()
}

func (s *store) departedLocked(r *catalog.Record, reason DepartReason) {
	p := r.Entry.Peer
	s.rtt.Remove(p)
	s.events = append(s.events, Event{Kind: Departed, Peer: p, Entry: PeerEntry{r.Entry}, Reason: reason})
	s.metrics.departed.Inc()
}

// items returns the catalog's contents in the form used for anti-entropy.
func (s *store) items() []antientropy.Item {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]antientropy.Item, 0, s.core.Len()+s.core.NumTombstones()+1)
	s.core.Each(s.now(), func(u wire.Update) { out = append(out, antientropy.ItemOf(u)) })
	return out
}

// lookup returns the update to gossip for a peer.
func (s *store) lookup(p PeerID) (wire.Update, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Lookup(p, s.now())
}

// local returns the update to gossip for this node.
func (s *store) local() wire.Update {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.LocalUpdate()
}

// candidates returns the peers that could become neighbors. It includes lost peers, so that they are redialed.
func (s *store) candidates() []PeerID {
	s.mu.Lock()
	records := s.core.Records()
	s.mu.Unlock()
	out := make([]PeerID, len(records))
	for i, r := range records {
		out[i] = r.Entry.Peer
	}
	return out
}

// known reports whether the peer is in the catalog and is not lost.
func (s *store) known(p PeerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Get(p) != nil && s.core.LostSince(p) == 0
}

// record returns a peer's record, even if the peer is lost. It returns nil if there is none.
func (s *store) record(p PeerID) *catalog.Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Get(p)
}

// silence returns the time since a peer's latest heartbeat, or zero if the peer is not in the catalog.
func (s *store) silence(p PeerID) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.core.Get(p)
	if r == nil {
		return 0
	}
	return time.Duration(s.now()-r.LastSeen) * time.Millisecond
}

// markLost marks a peer as lost, unless the catalog has a later incarnation than the given incarnation. Zero matches
// any incarnation.
func (s *store) markLost(p PeerID, incarnation transport.Incarnation) (lost bool) {
	s.change(func(c *catalog.Core, now int64) urgency {
		if r := c.Get(p); r != nil && incarnation != 0 && r.Entry.Start > int64(incarnation) {
			return flushNone
		}
		r := c.MarkLost(p, now)
		lost = r != nil
		if !lost {
			return flushNone
		}
		s.events = append(s.events, Event{Kind: Departed, Peer: p, Entry: PeerEntry{r.Entry}, Reason: Lost})
		s.metrics.departed.Inc()
		return flushSoon
	})
	return lost
}

// markExited records that the process of an instance has exited.
func (s *store) markExited(l peerInstance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.core.MarkExited(l.peer, int64(l.incarnation))
}

// isLost reports whether the instance is the peer's latest known incarnation and is lost.
func (s *store) isLost(l peerInstance) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.core.Get(l.peer)
	return r != nil && r.Entry.Start == int64(l.incarnation) && s.core.LostSince(l.peer) != 0
}

// markReachable clears a peer's lost state and reports whether the peer was lost.
func (s *store) markReachable(p PeerID) (found bool) {
	s.change(func(c *catalog.Core, now int64) urgency {
		r := c.MarkReachable(p)
		found = r != nil
		if !found {
			return flushNone
		}
		s.discoveredLocked(r)
		return flushSoon
	})
	return found
}

// size returns the number of peers.
func (s *store) size() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Len()
}
