package discovery

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// Timing and limits of gossip links.
const (
	// heartbeatBatchDelay is how long heartbeats are collected before they are sent in one frame.
	heartbeatBatchDelay   = 100 * time.Millisecond
	maxHeartbeatsPerFrame = 256
	// keepAliveInterval is how long a link may be idle before a keepalive is sent.
	keepAliveInterval = 20 * time.Second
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
}

// pendingHeartbeat is a heartbeat that is waiting to be forwarded. It is not sent back to the neighbor that it came
// from.
type pendingHeartbeat struct {
	wire.Update
	since time.Time
	from  PeerID
}

// neighborSet manages a node's gossip links and the contacts that it is trying to reach.
type neighborSet struct {
	d *Discovery
	// kick wakes runNeighbors. Its capacity is one.
	kick chan struct{}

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
		d:    d,
		kick: make(chan struct{}, 1),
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

func (h *neighborSet) wake() {
	select {
	case h.kick <- struct{}{}:
	default:
	}
}

// addContact adds a peer to the contacts.
func (h *neighborSet) addContact(a PeerAddr, from overlay.Origin) {
	if a.ID == h.d.self || a.ID.IsZero() {
		return
	}
	h.mu.Lock()
	h.contacts.Add(a, from)
	h.mu.Unlock()
	h.wake()
}

// startAttempt adds a contact that the caller dials itself. The caller must then call finishAttempt.
func (h *neighborSet) startAttempt(a PeerAddr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !a.ID.IsZero() {
		h.contacts.Add(a, overlay.Dialed)
		h.contacts.StartAttempt(a.ID)
	}
}

// finishAttempt records the result of an attempt to reach a contact.
func (h *neighborSet) finishAttempt(p PeerID, err error) {
	h.mu.Lock()
	before, _ := h.contacts.Get(p)
	h.contacts.Done(p, err, time.Now())
	h.mu.Unlock()
	h.wake()
	if err == nil {
		h.logReconnected(before)
		return
	}
	h.logContactFailure(p, err, func(reason string) bool { return h.contacts.ShouldLog(p, reason, time.Now()) })
}

// resetBackoff clears the backoff of a peer that was just reached, and wakes the loop, which may choose the peer as a
// neighbor.
func (h *neighborSet) resetBackoff(p PeerID) {
	h.mu.Lock()
	h.contacts.ResetBackoff(p)
	h.mu.Unlock()
	h.wake()
}

// runNeighbors maintains the gossip links and dials the contacts.
func (d *Discovery) runNeighbors() {
	h := d.neighbors
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-d.loopCtx.Done():
			return
		case <-h.kick:
		case <-timer.C:
		}
		next := h.step(time.Now())
		h.logReachedContacts()
		timer.Reset(max(time.Millisecond, time.Until(next)))
	}
}

// step performs all work that is due and returns the time of the next step.
func (h *neighborSet) step(now time.Time) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := now.Add(keepAliveInterval)
	sooner := func(t time.Time) {
		if !t.IsZero() && t.Before(next) {
			next = t
		}
	}
	_, alone := h.core.Alone()
	due, at := h.contacts.Due(now, h.d.store.known, alone, maxConcurrentDials)
	sooner(at)
	for _, a := range due {
		h.d.loops.Go(func() { h.d.dialContact(a) })
	}
	addrList, at := h.addresses.Due(now, h.d.presence, alone, maxConcurrentDials)
	sooner(at)
	for _, a := range addrList {
		h.d.loops.Go(func() { h.d.checkSeed(a) })
	}
	unreached := h.addresses.NumMissing()
	h.d.metrics.sought.set(h.contacts.NumMissing() + unreached)
	h.d.metrics.unreached.set(unreached)
	if h.d.env.Unlisted {
		return next // an unlisted node has no neighbors
	}
	plan := h.core.Step(now, h.d.store.candidates)
	sooner(plan.Next)
	for _, p := range plan.Dial {
		h.d.loops.Go(func() { h.d.dialLink(p) })
	}
	for _, p := range plan.Drop {
		h.closeLink(h.links[p])
	}
	sooner(h.stepSyncs(now))
	if !h.heartbeatsDue.IsZero() && !now.Before(h.heartbeatsDue) {
		h.flushHeartbeats(now)
	}
	sooner(h.heartbeatsDue)
	for _, n := range h.links {
		if now.Sub(n.sentAt) >= keepAliveInterval {
			h.send(n, now, wire.KeepAlive{}.Append(nil))
		}
	}
	return next
}

// stepSyncs starts the syncs that are due and returns when the next sync is due.
func (h *neighborSet) stepSyncs(now time.Time) (next time.Time) {
	if !now.Before(h.nextSync) {
		h.nextSync = now.Add(h.d.cfg.SyncInterval)
		if p, ok := h.core.Random(); ok {
			h.links[p].needsSync = true
		}
	}
	next = h.nextSync
	for _, n := range h.links {
		if !n.needsSync || n.syncing {
			continue
		}
		if at := n.syncedAt.Add(minSyncGap); now.Before(at) {
			if at.Before(next) {
				next = at
			}
			continue
		}
		if h.activeSyncs >= maxConcurrentSyncs {
			continue // a finishing sync wakes the loop
		}
		h.activeSyncs++
		n.needsSync, n.syncing = false, true
		h.d.loops.Go(func() { h.syncNeighbor(n) })
	}
	return next
}

func (h *neighborSet) syncNeighbor(n *neighbor) {
	err := h.d.runSync(h.d.loopCtx, n.peer)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.activeSyncs--
	n.syncing = false
	n.syncedAt = time.Now()
	if err != nil && h.links[n.peer] == n && h.d.loopCtx.Err() == nil {
		n.needsSync = true
		n.syncedAt = n.syncedAt.Add(4 * minSyncGap)
	}
	h.wake()
}

// scheduleSyncAll schedules a sync with every neighbor except the given peer.
func (h *neighborSet) scheduleSyncAll(except PeerID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	woken := false
	for p, n := range h.links {
		if p != except && !n.needsSync {
			n.needsSync = true
			woken = true
		}
	}
	if woken {
		h.wake()
	}
}

// broadcast sends an update to all neighbors except its sender and its subject.
func (h *neighborSet) broadcast(u wire.Update, from PeerID) {
	body := wire.Updates{u}.Append(nil)
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	for p, n := range h.links {
		if p != from && p != u.Peer() {
			h.send(n, now, body)
		}
	}
}

// send queues a frame. If the neighbor's queue is full, send drops the frame and schedules a sync instead. The caller
// holds h.mu.
func (h *neighborSet) send(n *neighbor, now time.Time, body []byte) {
	if n.closing {
		return
	}
	if !n.w.TryAppend(func(dst []byte) []byte { return append(dst, body...) }) {
		h.d.metrics.dropped.Inc()
		n.needsSync = true
		h.wake()
		return
	}
	n.sentAt = now
}

// queueHeartbeat adds a heartbeat to the next batch, replacing any pending heartbeat of the same peer.
func (h *neighborSet) queueHeartbeat(b wire.Update, from PeerID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	h.heartbeats[b.Peer()] = pendingHeartbeat{b, now, from}
	if h.heartbeatsDue.IsZero() {
		h.heartbeatsDue = now.Add(heartbeatBatchDelay)
		h.wake()
	}
}

func (h *neighborSet) flushHeartbeats(now time.Time) {
	h.heartbeatsDue = time.Time{}
	for p, n := range h.links {
		frame := make(wire.Updates, 0, min(len(h.heartbeats), maxHeartbeatsPerFrame))
		for _, k := range h.heartbeats {
			if k.from == p || k.Peer() == p {
				continue
			}
			k.Age += max(0, now.Sub(k.since).Milliseconds()) // the heartbeat may have been queued after now was read
			frame = append(frame, k.Update)
			if len(frame) == maxHeartbeatsPerFrame {
				h.send(n, now, frame.Append(nil))
				frame = frame[:0]
			}
		}
		if len(frame) > 0 {
			h.send(n, now, frame.Append(nil))
		}
	}
	clear(h.heartbeats)
}

// closeLink closes a link gracefully. The neighbor closes its side after reading the remaining frames. The caller holds
// h.mu.
func (h *neighborSet) closeLink(n *neighbor) {
	if n == nil || n.closing {
		return
	}
	n.closing = true
	if h.links[n.peer] == n {
		h.core.StartClose(n.peer)
	}
	h.d.background(n.stream, func() {
		ctx, cancel := context.WithTimeout(context.Background(), linkCloseTimeout)
		defer cancel()
		n.w.Close(ctx)
		select {
		case <-n.done:
		case <-ctx.Done():
			n.stream.Abort(link.CodeSuccess)
		}
	})
}
