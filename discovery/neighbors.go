package discovery

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Timing and limits of gossip links.
const (
	// heartbeatBatchDelay is how long heartbeats are collected before they are sent in one frame.
	heartbeatBatchDelay   = 100 * time.Millisecond
	maxHeartbeatsPerFrame = 256
	// keepAliveInterval is how long a link may be idle before a keepalive is sent. It exceeds the default time between
	// heartbeats, which make keepalives unnecessary. A keepalive can be late by another interval.
	keepAliveInterval = 25 * time.Second
	// linkIdleTimeout is how long a link may receive nothing before it is closed.
	linkIdleTimeout = 60 * time.Second
	// linkBufferBytes is the size of the send queue of each link.
	linkBufferBytes = 1 << 20
	// minSyncGap is the minimum time between syncs with one neighbor.
	minSyncGap = time.Second
	// maxConcurrentSyncs limits the syncs with neighbors that are in progress.
	maxConcurrentSyncs = 4
	// maxConcurrentDials limits the dials to contacts that are in flight.
	maxConcurrentDials = 8
	dialTimeout        = 5 * time.Second
	// linkCloseTimeout is how long a link that is closing gracefully may take to deliver its last frames.
	linkCloseTimeout = 2 * time.Second
)

// neighbor is an established gossip link.
type neighbor struct {
	peer   PeerID
	dialed bool
	stream transport.Stream
	w      *link.Writer
	// done is closed when the link has closed.
	done chan struct{}

	// The remaining fields are guarded by neighborSet.mu.
	needsSync bool // a sync is needed
	syncing   bool
	syncedAt  time.Time // when the last sync finished
	sentAt    time.Time // when the last frame was queued
	closing   bool      // this side is closing the link gracefully
	// theirs and ours are the latest lists of neighbors that were received and sent on this link.
	theirs, ours wire.Neighbors
}

// pendingHeartbeat is a heartbeat that is waiting to be forwarded. It is not sent to the neighbors that already have it; see
// [neighborSet.hasHeartbeat].
type pendingHeartbeat struct {
	wire.Update
	since time.Time
	from  PeerID
}

// neighborSet manages a node's gossip links and the contacts that it is trying to reach.
type neighborSet struct {
	d *Discovery
	// kick wakes run. Its capacity is one.
	kick chan struct{}
	// networkChanged wakes runFormerProbes. Its capacity is one.
	networkChanged chan struct{}
	// networkChanges limits the rate of endAllBackoffs.
	networkChanges *rate.Limiter

	// mu guards all following fields.
	mu         sync.Mutex
	core       *overlay.Core
	contacts   *overlay.Contacts
	addresses  *overlay.Addresses
	links      map[PeerID]*neighbor
	heartbeats map[PeerID]pendingHeartbeat
	// heartbeatsDue is when the pending heartbeats are sent. It is zero if there are none.
	heartbeatsDue time.Time
	nextSync      time.Time
	activeSyncs   int
	closing       bool
}

func newNeighborSet(d *Discovery, rng *rand.Rand) *neighborSet {
	now := time.Now()
	return &neighborSet{
		d:              d,
		kick:           make(chan struct{}, 1),
		networkChanged: make(chan struct{}, 1),
		networkChanges: rate.NewLimiter(rate.Every(networkChangeInterval), networkChangeBurst),
		core: overlay.New(overlay.Config{
			Self:         d.self,
			Outbound:     d.cfg.Neighbours / 2,
			MaxInbound:   d.cfg.Neighbours * 2,
			SwapInterval: d.cfg.SwapInterval,
		}, rng, now),
		contacts:   overlay.NewContacts(d.self, d.cfg.SeekFor, rng),
		addresses:  overlay.NewAddresses(d.self, rng, d.env.Peers),
		links:      make(map[PeerID]*neighbor),
		heartbeats: make(map[PeerID]pendingHeartbeat),
		nextSync:   now.Add(d.cfg.SyncInterval),
	}
}

func (ns *neighborSet) wake() { chans.Signal(ns.kick) }

// addContact adds a peer to the contacts.
func (ns *neighborSet) addContact(a PeerAddr, from overlay.Origin) {
	if a.ID == ns.d.self || a.ID.IsZero() {
		return
	}
	ns.mu.Lock()
	ns.contacts.Add(a, from)
	ns.mu.Unlock()
	ns.wake()
}

// startAttempt adds a contact that the caller dials itself. The caller must then call finishAttempt.
func (ns *neighborSet) startAttempt(a PeerAddr) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if !a.ID.IsZero() {
		ns.contacts.Add(a, overlay.Dialed)
		ns.contacts.StartAttempt(a.ID)
	}
}

// finishAttempt records the result of an attempt to reach a contact.
func (ns *neighborSet) finishAttempt(p PeerID, err error) {
	needsSecret := ns.d.recordUndialed(p, err) // first, so that a status with the contact's error also has the note
	ns.mu.Lock()
	before, _ := ns.contacts.Get(p)
	ns.contacts.Done(p, err, time.Now())
	ns.mu.Unlock()
	ns.wake()
	if err == nil {
		ns.logReconnected(before)
		return
	}
	if !needsSecret {
		ns.logContactFailure(p, err, func(reason string) bool { return ns.contacts.ShouldLog(p, reason, time.Now()) })
	}
}

// run maintains the gossip links and dials the contacts.
func (ns *neighborSet) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ns.d.loopCtx.Done():
			return
		case <-ns.kick:
		case <-timer.C:
		}
		next := ns.step(time.Now())
		ns.logReachedContacts()
		timer.Reset(max(time.Millisecond, time.Until(next)))
	}
}

// step performs all work that is due and returns the time of the next step.
func (ns *neighborSet) step(now time.Time) time.Time {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	next := now.Add(keepAliveInterval)
	sooner := func(t time.Time) { next = backoff.Earlier(next, t) }
	_, alone := ns.core.Alone()
	due, at := ns.contacts.Due(now, ns.d.store.known, alone, maxConcurrentDials)
	sooner(at)
	for _, a := range due {
		ns.d.loops.Go(func() { ns.d.dialContact(a) })
	}
	seeds, at := ns.addresses.Due(now, ns.d.presence, alone, maxConcurrentDials)
	sooner(at)
	for _, a := range seeds {
		ns.d.loops.Go(func() { ns.d.checkSeed(a) })
	}
	unreached := ns.addresses.NumMissing()
	ns.d.metrics.sought.set(ns.contacts.NumMissing() + unreached)
	ns.d.metrics.unreached.set(unreached)
	if ns.d.env.Unlisted {
		return next // an unlisted node has no neighbors
	}
	plan := ns.core.Step(now, ns.d.store.candidates)
	sooner(plan.Next)
	for _, p := range plan.Dial {
		ns.d.loops.Go(func() { ns.d.dialLink(p) })
	}
	for _, p := range plan.Drop {
		ns.closeLink(ns.links[p])
	}
	sooner(ns.stepSyncs(now))
	if !ns.heartbeatsDue.IsZero() && !now.Before(ns.heartbeatsDue) {
		ns.flushHeartbeats(now)
	}
	sooner(ns.heartbeatsDue)
	for _, n := range ns.links {
		if now.Sub(n.sentAt) >= keepAliveInterval {
			ns.send(n, now, wire.KeepAlive{}.Append(nil))
		}
	}
	return next
}

// stepSyncs starts the syncs that are due and returns when the next sync is due.
func (ns *neighborSet) stepSyncs(now time.Time) (next time.Time) {
	if !now.Before(ns.nextSync) {
		ns.nextSync = now.Add(ns.d.cfg.SyncInterval)
		if p, ok := ns.core.Random(); ok {
			ns.links[p].needsSync = true
		}
	}
	next = ns.nextSync
	for _, n := range ns.links {
		if !n.needsSync || n.syncing {
			continue
		}
		if at := n.syncedAt.Add(minSyncGap); now.Before(at) {
			next = backoff.Earlier(next, at)
			continue
		}
		if ns.activeSyncs >= maxConcurrentSyncs {
			continue // a finishing sync wakes the loop
		}
		ns.activeSyncs++
		n.needsSync, n.syncing = false, true
		ns.d.loops.Go(func() { ns.syncNeighbor(n) })
	}
	return next
}

func (ns *neighborSet) syncNeighbor(n *neighbor) {
	err := ns.d.syncs.run(ns.d.loopCtx, n.peer)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.activeSyncs--
	n.syncing = false
	n.syncedAt = time.Now()
	if err != nil && ns.links[n.peer] == n && ns.d.loopCtx.Err() == nil {
		n.needsSync = true
		n.syncedAt = n.syncedAt.Add(4 * minSyncGap)
	}
	ns.wake()
}

// scheduleSyncAll schedules a sync with every neighbor except the given peer.
func (ns *neighborSet) scheduleSyncAll(except PeerID) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	woken := false
	for p, n := range ns.links {
		if p != except && !n.needsSync {
			n.needsSync = true
			woken = true
		}
	}
	if woken {
		ns.wake()
	}
}

// broadcast sends an update to all neighbors except its sender and its subject.
func (ns *neighborSet) broadcast(u wire.Update, from PeerID) {
	body := wire.Updates{u}.Append(nil)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	now := time.Now()
	for p, n := range ns.links {
		if p != from && p != u.Peer() {
			ns.send(n, now, body)
		}
	}
}

// send queues a frame and reports whether it has. If the neighbor's queue is full, send drops the frame and schedules a
// sync instead. The caller holds ns.mu.
func (ns *neighborSet) send(n *neighbor, now time.Time, body []byte) bool {
	if n.closing {
		return false
	}
	if !n.w.TryAppend(func(dst []byte) []byte { return append(dst, body...) }) {
		ns.d.metrics.dropped.Inc()
		n.needsSync = true
		ns.wake()
		return false
	}
	n.sentAt = now
	return true
}

// queueHeartbeat adds a heartbeat to the next batch, replacing any pending heartbeat of the same peer.
func (ns *neighborSet) queueHeartbeat(b wire.Update, from PeerID) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	now := time.Now()
	ns.heartbeats[b.Peer()] = pendingHeartbeat{b, now, from}
	if ns.heartbeatsDue.IsZero() {
		ns.heartbeatsDue = now.Add(heartbeatBatchDelay)
		ns.wake()
	}
}

func (ns *neighborSet) flushHeartbeats(now time.Time) {
	ns.heartbeatsDue = time.Time{}
	if _, own := ns.heartbeats[ns.d.self]; own {
		ns.announceNeighbors(now)
	}
	for p, n := range ns.links {
		frame := make(wire.Updates, 0, min(len(ns.heartbeats), maxHeartbeatsPerFrame))
		for _, k := range ns.heartbeats {
			if ns.hasHeartbeat(p, k) {
				continue
			}
			k.Age += max(0, now.Sub(k.since).Milliseconds()) // the heartbeat may have been queued after now was read
			frame = append(frame, k.Update)
			if len(frame) == maxHeartbeatsPerFrame {
				ns.send(n, now, frame.Append(nil))
				frame = frame[:0]
			}
		}
		if len(frame) > 0 {
			ns.send(n, now, frame.Append(nil))
		}
	}
	clear(ns.heartbeats)
}

// closeLink closes a link gracefully. The neighbor closes its side after reading the remaining frames. The caller holds
// ns.mu.
func (ns *neighborSet) closeLink(n *neighbor) {
	if n == nil || n.closing {
		return
	}
	n.closing = true
	if ns.links[n.peer] == n {
		ns.core.StartClose(n.peer)
	}
	ns.d.streams.background(func() {
		ctx, cancel := context.WithTimeout(context.Background(), linkCloseTimeout)
		defer cancel()
		n.w.Close(ctx)
		if !chans.Wait(ctx, n.done) {
			n.stream.Abort(link.CodeSuccess)
		}
	})
}

// isNeighbor reports whether the node has a gossip link to a peer.
func (ns *neighborSet) isNeighbor(p PeerID) bool {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.links[p] != nil
}

// alone reports whether the node has no neighbors.
func (ns *neighborSet) alone() bool {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	_, alone := ns.core.Alone()
	return alone
}
