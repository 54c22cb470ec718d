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
	beatPack     = 100 * time.Millisecond
	beatsInFrame = 256
	// keepAliveInterval is how long a link may be idle before a keepalive is sent.
	aliveEvery = 20 * time.Second
	// linkIdleTimeout is how long a link may receive nothing before it is closed.
	linkIdle = 60 * time.Second
	// linkBufferBytes is the size of the send queue of each link.
	linkBuffer = 1 << 20
	// minSyncGap is the minimum time between syncs with one neighbor.
	compareGap = time.Second
	// maxConcurrentSyncs limits the syncs with neighbors that are in progress.
	maxCompares = 4
	// maxConcurrentDials limits the dials to contacts that are in flight.
	maxContacts = 8
	dialTimeout = 5 * time.Second
	// linkCloseTimeout is how long a link that is closing gracefully may take to deliver its last frames.
	retireGrace = 2 * time.Second
)

// neighbor is an established gossip link.
type neighbour struct {
	peer    PeerID
	dialled bool
	stream  transport.Stream
	w       *link.Writer
	// done is closed when the link has closed.
	done chan struct{}

	// The remaining fields are guarded by neighborSet.mu.
	compare   bool // a sync is needed
	comparing bool
	compared  time.Time // when the last sync finished
	said      time.Time // when the last frame was queued
	retired   bool      // this side is closing the link gracefully
}

// pendingHeartbeat is a heartbeat that is waiting to be forwarded. It is not sent back to the neighbor that it came
// from.
type packed struct {
	wire.Update
	since time.Time
	from  PeerID
}

// neighborSet manages a node's gossip links and the contacts that it is trying to reach.
type neighbours struct {
	d *Discovery
	// kick wakes runNeighbors. Its capacity is one.
	kick chan struct{}

	// mu guards all following fields.
	mu        sync.Mutex
	core      *overlay.Core
	contacts  *overlay.Contacts
	addresses *overlay.Addresses
	links     map[PeerID]*neighbour
	beats     map[PeerID]packed
	// heartbeatsDue is when the pending heartbeats are sent. It is zero if there are none.
	beatsDue    time.Time
	nextCompare time.Time
	compares    int
	closing     bool
}

func newNeighbours(d *Discovery, rng *rand.Rand) *neighbours {
	now := time.Now()
	return &neighbours{
		d:    d,
		kick: make(chan struct{}, 1),
		core: overlay.New(overlay.Config{
			Self:   d.self,
			Dial:   d.cfg.Neighbours / 2,
			Accept: d.cfg.Neighbours * 2,
			Swap:   d.cfg.SwapInterval,
		}, rng, now),
		contacts:    overlay.NewContacts(d.self, d.cfg.SeekFor, rng),
		addresses:   overlay.NewAddresses(d.self, rng, d.env.Peers),
		links:       make(map[PeerID]*neighbour),
		beats:       make(map[PeerID]packed),
		nextCompare: now.Add(d.cfg.SyncInterval),
	}
}

func (h *neighbours) wake() {
	select {
	case h.kick <- struct{}{}:
	default:
	}
}

// addContact adds a peer to the contacts.
func (h *neighbours) addContact(a PeerAddr, from overlay.Origin) {
	if a.ID == h.d.self || a.ID.IsZero() {
		return
	}
	h.mu.Lock()
	h.contacts.Add(a, from)
	h.mu.Unlock()
	h.wake()
}

// startAttempt adds a contact that the caller dials itself. The caller must then call finishAttempt.
func (h *neighbours) claim(a PeerAddr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !a.ID.IsZero() {
		h.contacts.Add(a, overlay.Dialled)
		h.contacts.Claim(a.ID)
	}
}

// finishAttempt records the result of an attempt to reach a contact.
func (h *neighbours) reached(p PeerID, err error) {
	h.mu.Lock()
	before, _ := h.contacts.Get(p)
	h.contacts.Done(p, err, time.Now())
	h.mu.Unlock()
	h.wake()
	if err == nil {
		h.reachedAgain(before)
		return
	}
	h.missed(p, err, func(reason string) bool { return h.contacts.Tell(p, reason, time.Now()) })
}

// resetBackoff clears the backoff of a peer that was just reached, and wakes the loop, which may choose the peer as a
// neighbor.
func (h *neighbours) hurry(p PeerID) {
	h.mu.Lock()
	h.contacts.Hurry(p)
	h.mu.Unlock()
	h.wake()
}

// runNeighbors maintains the gossip links and dials the contacts.
func (d *Discovery) runHood() {
	h := d.neighbours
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
		h.greetMet()
		timer.Reset(max(time.Millisecond, time.Until(next)))
	}
}

// step performs all work that is due and returns the time of the next step.
func (h *neighbours) step(now time.Time) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := now.Add(aliveEvery)
	sooner := func(t time.Time) {
		if !t.IsZero() && t.Before(next) {
			next = t
		}
	}
	_, alone := h.core.Alone()
	due, at := h.contacts.Due(now, h.d.store.known, alone, maxContacts)
	sooner(at)
	for _, a := range due {
		h.d.loops.Go(func() { h.d.reachOut(a) })
	}
	places, at := h.addresses.Due(now, h.d.presence, alone, maxContacts)
	sooner(at)
	for _, a := range places {
		h.d.loops.Go(func() { h.d.lookAt(a) })
	}
	unreached := h.addresses.Sought()
	h.d.count.sought.set(h.contacts.Sought() + unreached)
	h.d.count.unreached.set(unreached)
	if h.d.env.Unlisted {
		return next // an unlisted node has no neighbors
	}
	plan := h.core.Step(now, h.d.store.candidates)
	sooner(plan.Next)
	for _, p := range plan.Dial {
		h.d.loops.Go(func() { h.d.dialLink(p) })
	}
	for _, p := range plan.Drop {
		h.retire(h.links[p])
	}
	sooner(h.stepCompare(now))
	if !h.beatsDue.IsZero() && !now.Before(h.beatsDue) {
		h.sendBeats(now)
	}
	sooner(h.beatsDue)
	for _, n := range h.links {
		if now.Sub(n.said) >= aliveEvery {
			h.send(n, now, wire.Alive{}.Append(nil))
		}
	}
	return next
}

// stepSyncs starts the syncs that are due and returns when the next sync is due.
func (h *neighbours) stepCompare(now time.Time) (next time.Time) {
	if !now.Before(h.nextCompare) {
		h.nextCompare = now.Add(h.d.cfg.SyncInterval)
		if p, ok := h.core.Random(); ok {
			h.links[p].compare = true
		}
	}
	next = h.nextCompare
	for _, n := range h.links {
		if !n.compare || n.comparing {
			continue
		}
		if at := n.compared.Add(compareGap); now.Before(at) {
			if at.Before(next) {
				next = at
			}
			continue
		}
		if h.compares >= maxCompares {
			continue // a finishing sync wakes the loop
		}
		h.compares++
		n.compare, n.comparing = false, true
		h.d.loops.Go(func() { h.compare(n) })
	}
	return next
}

func (h *neighbours) compare(n *neighbour) {
	err := h.d.compareWith(h.d.loopCtx, n.peer)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.compares--
	n.comparing = false
	n.compared = time.Now()
	if err != nil && h.links[n.peer] == n && h.d.loopCtx.Err() == nil {
		n.compare = true
		n.compared = n.compared.Add(4 * compareGap)
	}
	h.wake()
}

// scheduleSyncAll schedules a sync with every neighbor except the given peer.
func (h *neighbours) compareAll(except PeerID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	woken := false
	for p, n := range h.links {
		if p != except && !n.compare {
			n.compare = true
			woken = true
		}
	}
	if woken {
		h.wake()
	}
}

// broadcast sends an update to all neighbors except its sender and its subject.
func (h *neighbours) tell(u wire.Update, from PeerID) {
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
func (h *neighbours) send(n *neighbour, now time.Time, body []byte) {
	if n.retired {
		return
	}
	if !n.w.TryAppend(func(dst []byte) []byte { return append(dst, body...) }) {
		h.d.count.dropped.Inc()
		n.compare = true
		h.wake()
		return
	}
	n.said = now
}

// queueHeartbeat adds a heartbeat to the next batch, replacing any pending heartbeat of the same peer.
func (h *neighbours) tellBeat(b wire.Update, from PeerID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	h.beats[b.Peer()] = packed{b, now, from}
	if h.beatsDue.IsZero() {
		h.beatsDue = now.Add(beatPack)
		h.wake()
	}
}

func (h *neighbours) sendBeats(now time.Time) {
	h.beatsDue = time.Time{}
	for p, n := range h.links {
		frame := make(wire.Updates, 0, min(len(h.beats), beatsInFrame))
		for _, k := range h.beats {
			if k.from == p || k.Peer() == p {
				continue
			}
			k.Age += max(0, now.Sub(k.since).Milliseconds()) // the heartbeat may have been queued after now was read
			frame = append(frame, k.Update)
			if len(frame) == beatsInFrame {
				h.send(n, now, frame.Append(nil))
				frame = frame[:0]
			}
		}
		if len(frame) > 0 {
			h.send(n, now, frame.Append(nil))
		}
	}
	clear(h.beats)
}

// closeLink closes a link gracefully. The neighbor closes its side after reading the remaining frames. The caller holds
// h.mu.
func (h *neighbours) retire(n *neighbour) {
	if n == nil || n.retired {
		return
	}
	n.retired = true
	if h.links[n.peer] == n {
		h.core.Leave(n.peer)
	}
	h.d.background(n.stream, func() {
		ctx, cancel := context.WithTimeout(context.Background(), retireGrace)
		defer cancel()
		n.w.Close(ctx)
		select {
		case <-n.done:
		case <-ctx.Done():
			n.stream.Abort(link.CodeSuccess)
		}
	})
}
